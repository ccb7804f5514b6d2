- name: Check that Oxkeeper would start
  ansible.builtin.command:
    argv: ["{{ oxkeeper_program | default('oxkeeper') }}", check, /etc/zookeeper/zoo.cfg]
  register: oxkeeper_result
  changed_when: false
  failed_when: false

- name: Show a failure
  ansible.builtin.import_tasks: stop.yml
  vars:
    oxkeeper_accepted: "{{ [0, 1] if accept_warnings | default(false) | bool else [0] }}"
    oxkeeper_failure: >-
      oxkeeper check has {{ 'warnings. Resolve them, or add -e accept_warnings=true' if oxkeeper_result.rc | default(-1) == 1 else 'failed' }}.
