- name: Install the bundles
  hosts: oxkeeper_members
  serial: 1
  gather_facts: false
  become: "{{ oxkeeper_becomes }}"
  any_errors_fatal: true
  tasks:
    - name: Install the bundle
      ansible.builtin.import_tasks: tasks/install.yml
