- name: Check the member's files
  ansible.builtin.import_tasks: check.yml

# An interrupted run may have stopped the Java server.
- name: Retire the Java server
  ansible.builtin.include_tasks: retire-java.yml
  when: java_unit is defined

- name: Enable the backups of a new host
  ansible.builtin.systemd_service:
    name: oxkeeper-backup.timer
    enabled: true
    state: started
  when: oxkeeper_stage is none and oxkeeper_data | default('kept') == 'from the leader'

# A service that waits for its next attempt counts as started.
- name: Start Oxkeeper
  ansible.builtin.systemd_service:
    name: oxkeeper
    enabled: true
    state: restarted

- name: Wait until it has joined
  ansible.builtin.import_tasks: wait.yml
