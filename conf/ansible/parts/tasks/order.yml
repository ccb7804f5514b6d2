# Sets oxkeeper_order of localhost to the names of the hosts in oxkeeper_chosen. They must have run role.yml.
- name: Put members that do not serve first, and the leader last
  ansible.builtin.set_fact:
    oxkeeper_order: "{{ oxkeeper_chosen | sort(attribute='oxkeeper_rank') | map(attribute='inventory_hostname') }}"
  delegate_to: localhost
  delegate_facts: true
  when: inventory_hostname == ansible_play_hosts[0]
