# Restarts the members that need it, or all with restart_all=true. Installs no bundle. See docs/deploy/ansible.md.
- name: Find the members
  ansible.builtin.import_playbook: parts/members.yml

- name: Restart the members
  ansible.builtin.import_playbook: parts/restart.yml
  vars:
    oxkeeper_restarts_all: "{{ restart_all | default(false) | bool }}"

- name: Report
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Say why nothing was restarted
      ansible.builtin.debug:
        msg: No running member needs a restart. To restart them anyway, add -e restart_all=true.
      when: oxkeeper_order | length == 0
