# Starts the members that do not run. Then restarts those that need it, or all with oxkeeper_restarts_all.
# It decides by the state of the hosts alone, so a second run goes on where an interrupted one has stopped.
- name: Start stopped members, and plan the restarts
  hosts: oxkeeper_members
  gather_facts: false
  become: "{{ oxkeeper_becomes }}"
  any_errors_fatal: true
  vars:
    members: "{{ groups.oxkeeper_members | map('extract', hostvars) }}"
  tasks:
    - name: Stop if no member can lead
      ansible.builtin.fail:
        msg: >-
          No member has data, so none was started. For a new ensemble, run deploy.yml.
          Otherwise see docs/emergency/all-hosts-lost.md.
      when: members | map(attribute='oxkeeper_data', default='kept') | unique == ['from the leader']

    - name: Compare the server with its files
      ansible.builtin.import_tasks: tasks/inspect.yml
      vars:
        oxkeeper_compares: "{{ not oxkeeper_restarts_all | default(false) }}"

    # All at once, because one alone may find no quorum.
    - name: Start a stopped member
      ansible.builtin.include_tasks: tasks/start.yml
      when: oxkeeper_server.running == 'nothing'

    - name: Decide whether to restart
      ansible.builtin.set_fact:
        oxkeeper_is_due: >-
          {{ oxkeeper_server.running != 'nothing' and (oxkeeper_restarts_all | default(false) or oxkeeper_reasons | length > 0) }}

    - name: Find the member's role
      ansible.builtin.include_tasks: tasks/role.yml
      when: oxkeeper_is_due

    - name: Order the members
      ansible.builtin.import_tasks: tasks/order.yml
      vars:
        oxkeeper_chosen: "{{ members | selectattr('oxkeeper_is_due') }}"

- name: Restart one member
  # An empty list of hosts would be an error.
  hosts: "{{ hostvars.localhost.oxkeeper_order | default('!all', true) }}"
  serial: 1
  gather_facts: false
  become: "{{ oxkeeper_becomes }}"
  any_errors_fatal: true
  tasks:
    - name: Say why
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }} restarts, because {{ oxkeeper_reasons | join(', and ') or 'all members do' }}"

    - name: Make sure that it can restart
      ansible.builtin.import_tasks: tasks/approve.yml

    - name: Retire the Java server
      ansible.builtin.include_tasks: tasks/retire-java.yml
      when: oxkeeper_server.running == 'java'

    - name: Restart Oxkeeper
      ansible.builtin.systemd_service:
        name: oxkeeper
        enabled: "{{ true if oxkeeper_server.running == 'java' else omit }}"
        state: restarted

    - name: Wait until it has rejoined
      ansible.builtin.import_tasks: tasks/wait.yml
