# Puts the hosts that have a bundle into the group oxkeeper_members. They keep their variables from an inventory.
- name: Find the members
  hosts: "{{ 'localhost' if ansible_limit is undefined else undef(hint='These playbooks need all members. Omit --limit.') }}"
  connection: local
  gather_facts: false
  any_errors_fatal: true
  vars:
    ansible_become: false
  tasks:
    - name: Refuse a dry run
      ansible.builtin.fail:
        msg: These playbooks have no dry run. Omit --check.
      when: ansible_check_mode

    - name: Refuse other options of the installation
      ansible.builtin.fail:
        msg: install_options takes only --force and --replace.
      when: install_options | default('') | split is not subset(['--force', '--replace'])

    - name: Locate the setup directory
      ansible.builtin.set_fact:
        oxkeeper_dir: "{{ ensemble_dir | default('ensemble') | expanduser | realpath }}"
        oxkeeper_parts: "{{ playbook_dir }}"

    - name: List the bundles
      ansible.builtin.find:
        paths: "{{ oxkeeper_dir }}/hosts"
        patterns: bundle.json
        recurse: true
        depth: 2
      register: oxkeeper_manifests

    - name: Stop without bundles
      ansible.builtin.fail:
        msg: "{{ oxkeeper_dir }}/hosts has no bundles. Run the playbook beside the directory ensemble, or name it with -e ensemble_dir=PATH."
      when: oxkeeper_manifests.matched == 0

    - name: Add their hosts
      ansible.builtin.add_host:
        name: "{{ item | basename }}"
        groups: oxkeeper_members
        oxkeeper_bundle: "{{ item }}"
        oxkeeper_id: "{{ lookup('ansible.builtin.file', item ~ '/myid') | int }}"
        oxkeeper_stage: "{{ (lookup('ansible.builtin.file', item ~ '/bundle.json') | from_json).adopted.stage | default(none) }}"
      loop: "{{ oxkeeper_manifests.files | map(attribute='path') | map('dirname') | sort }}"
      changed_when: false

- name: Reach all members before any is changed
  hosts: oxkeeper_members
  gather_facts: false
  become: "{{ oxkeeper_becomes | default(false) }}"
  any_errors_fatal: true
  tasks:
    # A host that lets root log in may have no sudo.
    - name: Ask for the user
      ansible.builtin.raw: echo "uid=$(id -u)"
      register: oxkeeper_user
      changed_when: false

    - name: Decide whether to become root
      ansible.builtin.set_fact:
        oxkeeper_becomes: "{{ ansible_become | default(false) | bool or 'uid=0' not in oxkeeper_user.stdout }}"

    - name: Find the server
      ansible.builtin.import_tasks: tasks/inspect.yml

    - name: Stop beside a Java server whose unit is unknown
      ansible.builtin.fail:
        msg: >-
          Apache ZooKeeper runs on {{ inventory_hostname }}{{ ', and the unit ' ~ java_unit ~ ' is not active' if java_unit is defined else '' }}.
          Nothing was changed. To replace it with Oxkeeper, name its systemd unit, as in -e java_unit=zookeeper.
      when: oxkeeper_server.running == 'java' and not oxkeeper_server.is_java_unit_active
