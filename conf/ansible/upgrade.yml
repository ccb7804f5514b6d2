# Installs the Debian package or RPM in package_file on one member at a time. See docs/deploy/ansible.md.
- name: Find the members
  ansible.builtin.import_playbook: parts/members.yml

- name: Plan the upgrade
  hosts: oxkeeper_members
  gather_facts: false
  become: "{{ oxkeeper_becomes }}"
  any_errors_fatal: true
  tasks:
    - name: Stop without a package
      ansible.builtin.fail:
        msg: Name a .deb or .rpm file on this machine, as in -e package_file=oxkeeper.deb. Nothing was changed.
      when: package_file | default('') is not search('[.](deb|rpm)$') or package_file | expanduser | realpath is not file

    - name: Stop beside a Java server
      ansible.builtin.fail:
        msg: Apache ZooKeeper runs on {{ inventory_hostname }}, so nothing was changed. Run update.yml first.
      when: oxkeeper_server.running == 'java'

    - name: Find the member's role
      ansible.builtin.import_tasks: parts/tasks/role.yml

    - name: Order the members
      ansible.builtin.import_tasks: parts/tasks/order.yml
      vars:
        oxkeeper_chosen: "{{ groups.oxkeeper_members | map('extract', hostvars) }}"

- name: Upgrade one member
  hosts: "{{ hostvars.localhost.oxkeeper_order | default('!all') }}"
  serial: 1
  gather_facts: false
  become: "{{ oxkeeper_becomes }}"
  any_errors_fatal: true
  vars:
    is_deb: "{{ package_file is search('[.]deb$') }}"
    # Not in /tmp, which may forbid running the new program.
    scratch: /var/lib/oxkeeper-upgrade
    copy: "{{ scratch }}/oxkeeper.{{ 'deb' if is_deb else 'rpm' }}"
  tasks:
    - name: Upgrade the member
      block:
        - name: Create a directory for the package
          ansible.builtin.file:
            path: "{{ scratch }}"
            state: directory
            mode: "0755"
          changed_when: false

        - name: Copy the package
          ansible.builtin.copy:
            src: "{{ package_file | expanduser | realpath }}"
            dest: "{{ copy }}"
            mode: "0600"
          changed_when: false

        - name: Compare its program with the one that runs
          ansible.builtin.shell:
            cmd: |
              set -e -o pipefail
              {{ 'dpkg-deb -x oxkeeper.deb .' if is_deb else 'rpm2archive - <oxkeeper.rpm | tar -x -z' }}
              running="/proc/$(systemctl show --property=MainPID --value oxkeeper)/exe"
              [ -e "$running" ] && [ "$(sha256sum <usr/bin/oxkeeper)" = "$(sha256sum <"$running")" ] || echo differs
            chdir: "{{ scratch }}"
            executable: /bin/bash
          register: oxkeeper_comparison
          changed_when: false

        - name: Replace the program
          ansible.builtin.include_tasks: parts/tasks/upgrade.yml
          vars:
            oxkeeper_program: "{{ scratch }}/usr/bin/oxkeeper"
            oxkeeper_installation: "{{ 'dpkg --force-confold --install' if is_deb else 'rpm --upgrade --force' }} {{ copy }}"
          when: oxkeeper_comparison.stdout == 'differs'
      always:
        - name: Delete the package
          ansible.builtin.file:
            path: "{{ scratch }}"
            state: absent
          changed_when: false
