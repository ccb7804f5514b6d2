# One step of the rotation, oxkeeper_step, and the update that follows it.
- name: Write the bundles of the next step
  hosts: localhost
  connection: local
  gather_facts: false
  any_errors_fatal: true
  vars:
    ansible_become: false
  tasks:
    - name: Run oxkeeper setup rotate {{ oxkeeper_step }}
      ansible.builtin.command:
        argv: [oxkeeper, setup, rotate, "{{ oxkeeper_step | string }}", --dir, "{{ oxkeeper_dir }}"]
      register: oxkeeper_result
      changed_when: "'wrote ' in oxkeeper_result.stdout"
      failed_when: false

    - name: Show a failure
      ansible.builtin.import_tasks: tasks/stop.yml
      vars:
        oxkeeper_failure: oxkeeper setup rotate has failed.

- name: Install the bundles
  ansible.builtin.import_playbook: install.yml

- name: Restart the members that need it
  ansible.builtin.import_playbook: restart.yml

- name: Apply the bundles
  ansible.builtin.import_playbook: apply.yml
