# Sets oxkeeper_rank, the member's place in the order of restarts, and oxkeeper_must_ask.
- name: Ask for the status of the ensemble
  ansible.builtin.command:
    argv: ["{{ oxkeeper_program | default('oxkeeper') }}", status, --json]
  register: oxkeeper_result
  changed_when: false
  failed_when: false

# Without an answer, the member counts as a serving voter of a large ensemble.
- name: Note the member's role
  ansible.builtin.set_fact:
    oxkeeper_rank: "{{ 2 if state == 'leader' else 1 if serves else 0 }}"
    oxkeeper_must_ask: "{{ own is undefined or (serves and own.voter and listed | selectattr('voter') | length >= 3) }}"
  vars:
    listed: "{{ (oxkeeper_result.stdout | from_json).members | default([]) if oxkeeper_result.stdout | default('') is match('{') else [] }}"
    own: "{{ listed | selectattr('id', 'in', [oxkeeper_id, 0]) | first }}"
    state: "{{ own.state | default('unknown') }}"
    serves: "{{ state in ['leader', 'follower', 'observer', 'standalone', 'unknown'] }}"
