# Rotates the session secret. A step that is done has no effect, so a second run finishes an interrupted one.
# See docs/deploy/ansible.md.
- name: Find the members
  ansible.builtin.import_playbook: parts/members.yml

- name: Add a new secret
  ansible.builtin.import_playbook: parts/rotate.yml
  vars:
    oxkeeper_step: 1

- name: Use the new secret
  ansible.builtin.import_playbook: parts/rotate.yml
  vars:
    oxkeeper_step: 2

- name: Have every client reconnect and get a new password
  ansible.builtin.import_playbook: parts/restart.yml
  vars:
    oxkeeper_restarts_all: true

- name: Wait for clients that are between two connections
  hosts: localhost
  gather_facts: false
  vars:
    timeouts_ms: "{{ groups.oxkeeper_members | map('extract', hostvars, ['oxkeeper_server', 'session_timeout_ms']) }}"
  tasks:
    - name: Wait for maxSessionTimeout
      ansible.builtin.pause:
        seconds: "{{ (timeouts_ms | max + 999) // 1000 }}"

- name: Drop the old secret
  ansible.builtin.import_playbook: parts/rotate.yml
  vars:
    oxkeeper_step: 3
