- name: Apply the bundles
  hosts: oxkeeper_members
  gather_facts: false
  become: "{{ oxkeeper_becomes }}"
  any_errors_fatal: true
  vars:
    # A host with a higher id may still wait for `oxkeeper member add`.
    oldest: "{{ (groups.oxkeeper_members | map('extract', hostvars) | min(attribute='oxkeeper_id')).inventory_hostname }}"
  tasks:
    - name: Change the tree, and reload all members
      ansible.builtin.include_tasks: tasks/apply.yml
      when: inventory_hostname == oldest

    # Until stage 3, an adopted ensemble keeps the backups that it had.
    - name: Enable the backups
      ansible.builtin.systemd_service:
        name: oxkeeper-backup.timer
        enabled: true
        state: started
      when: oxkeeper_deploys | default(false) or oxkeeper_stage == 3
