# oxkeeper_program is the new program, and oxkeeper_installation the command that installs its package.
- name: Make sure that the member can restart with the new program
  ansible.builtin.import_tasks: approve.yml

- name: Install the package
  ansible.builtin.command:
    cmd: "{{ oxkeeper_installation }}"
  changed_when: true

- name: Compare the server with its files
  ansible.builtin.import_tasks: inspect.yml
  vars:
    oxkeeper_compares: true

- name: Restart Oxkeeper, unless the package has done so
  ansible.builtin.systemd_service:
    name: oxkeeper
    state: restarted
  when: oxkeeper_server.running == 'nothing' or oxkeeper_reasons | length > 0

- name: Wait until it has rejoined
  ansible.builtin.import_tasks: wait.yml
