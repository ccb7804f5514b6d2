# Brings the bundles of `oxkeeper setup` to the members, and restarts those that need it. See docs/deploy/ansible.md.
- name: Find the members
  ansible.builtin.import_playbook: parts/members.yml

- name: Install the bundles
  ansible.builtin.import_playbook: parts/install.yml

- name: Restart the members that need it
  ansible.builtin.import_playbook: parts/restart.yml

- name: Apply the bundles
  ansible.builtin.import_playbook: parts/apply.yml
