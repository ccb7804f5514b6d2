# Starts a new ensemble from the bundles of `oxkeeper setup`. See docs/deploy/ansible.md.
- name: Find the members
  ansible.builtin.import_playbook: parts/members.yml

- name: Refuse an adopted ensemble
  hosts: oxkeeper_members
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Stop if the ensemble is not new
      ansible.builtin.fail:
        msg: This directory has adopted an existing ensemble, so nothing was changed. Run update.yml.
      when: oxkeeper_stage is not none

# Without --new-ensemble, so that every host has reported its data before any may begin a tree.
- name: Install the bundles
  ansible.builtin.import_playbook: parts/install.yml

- name: Begin a tree
  hosts: oxkeeper_members
  gather_facts: false
  become: "{{ oxkeeper_becomes }}"
  any_errors_fatal: true
  vars:
    members: "{{ groups.oxkeeper_members | map('extract', hostvars) }}"
  tasks:
    - name: Let the members begin an empty tree, unless one has data or has run
      when:
        - members | selectattr('oxkeeper_data', 'eq', 'kept') | length == 0
        - members | selectattr('oxkeeper_server.has_run') | length == 0
      ansible.builtin.import_tasks: parts/tasks/install.yml
      vars:
        oxkeeper_options: --new-ensemble

- name: Start the members
  ansible.builtin.import_playbook: parts/restart.yml

- name: Protect the root
  ansible.builtin.import_playbook: parts/apply.yml
  vars:
    oxkeeper_deploys: true
