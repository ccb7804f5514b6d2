# Fails unless the member would start again, and the ensemble can spare it.
- name: Check the member's files
  ansible.builtin.import_tasks: check.yml

- name: Find the member's present role
  ansible.builtin.import_tasks: role.yml

- name: Ask the ensemble
  when: oxkeeper_must_ask
  block:
    - name: Wait until the member can stop
      ansible.builtin.command:
        cmd: >-
          {{ oxkeeper_program | default('oxkeeper') }} status --wait --can-stop {{ oxkeeper_id }}
          --timeout {{ wait_seconds | default(300) | int }}
          {{ '--ignore-digests' if ignore_digests | default(false) | bool else '' }}
      register: oxkeeper_result
      changed_when: false
      failed_when: false

    - name: Show a failure
      ansible.builtin.import_tasks: stop.yml
      vars:
        oxkeeper_failure: the ensemble cannot spare this member, so it keeps running.
