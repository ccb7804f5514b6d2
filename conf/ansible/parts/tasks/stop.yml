# Follows a command that has registered oxkeeper_result. Ansible's own report would bury the message in JSON.
- name: Stop after a failure
  ansible.builtin.fail:
    msg: |-
      {{ inventory_hostname }}: {{ oxkeeper_failure }}
      {{ oxkeeper_result.stdout | default('') }}
      {{ oxkeeper_result.stderr | default('') or ('' if oxkeeper_result.stdout | default('') else oxkeeper_result.msg | default('')) }}
  when: oxkeeper_result.rc | default(-1) not in oxkeeper_accepted | default([0])
