# Sets oxkeeper_server to the output of inspect.sh, and oxkeeper_reasons to the reasons for a restart.
- name: Inspect the server
  ansible.builtin.command:
    argv: [bash, -s, "{{ java_unit | default('') }}", "{{ oxkeeper_compares | default(false) | ternary('true', 'false') }}"]
    stdin: "{{ lookup('ansible.builtin.file', hostvars.localhost.oxkeeper_parts ~ '/inspect.sh') }}"
  register: oxkeeper_result
  changed_when: false
  failed_when: false

- name: Show a failure
  ansible.builtin.import_tasks: stop.yml
  vars:
    oxkeeper_failure: the server or its files cannot be inspected.

- name: Note the state of the server
  ansible.builtin.set_fact:
    oxkeeper_server: "{{ server }}"
    oxkeeper_reasons: "{{ [server.reason] | select | list + changes | map(attribute='key') | map('regex_replace', '$', ' has changed') | list }}"
  vars:
    server: "{{ oxkeeper_result.stdout | from_json }}"
    changes: "{{ server.reload.servers[0].needs_restart | default([]) }}"
