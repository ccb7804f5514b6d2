- name: Wait until all members are synced
  ansible.builtin.command:
    cmd: oxkeeper status --wait --timeout {{ wait_seconds | default(300) | int }}
  register: oxkeeper_result
  changed_when: false
  failed_when: false

- name: Show a failure
  ansible.builtin.import_tasks: stop.yml
  vars:
    oxkeeper_failure: the ensemble has not become healthy. See journalctl -u oxkeeper.
