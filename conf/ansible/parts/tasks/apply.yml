- name: Run oxkeeper setup apply
  ansible.builtin.command:
    cmd: oxkeeper setup apply --timeout {{ wait_seconds | default(300) | int }}
  register: oxkeeper_result
  vars:
    change: 'reconfigured |protected |created |extended |closed |applications can now |server[.][0-9]+: (changed|reloaded) '
  changed_when: oxkeeper_result.stdout_lines | default([]) | select('match', change) | length > 0
  failed_when: false

- name: Show a failure
  ansible.builtin.import_tasks: stop.yml
  vars:
    oxkeeper_failure: oxkeeper setup apply has failed.

- name: Show what it has done
  ansible.builtin.debug:
    msg: "{{ oxkeeper_result.stdout_lines }}"

- name: Wait until the ensemble is healthy
  ansible.builtin.import_tasks: wait.yml
