- name: Look up the Java server's unit
  ansible.builtin.command:
    argv: [systemctl, show, --property=LoadState, --property=FragmentPath, "{{ java_unit }}"]
  register: oxkeeper_unit
  changed_when: false

- name: Retire a unit that exists and is not masked
  when: "'LoadState=loaded' in oxkeeper_unit.stdout_lines"
  vars:
    unit_file: "{{ oxkeeper_unit.stdout_lines | select('match', 'FragmentPath=') | first | replace('FragmentPath=', '') }}"
  block:
    # Before the mask, because systemd forgets how to stop and disable a masked unit.
    - name: Stop and disable the Java server
      ansible.builtin.systemd_service:
        name: "{{ java_unit }}"
        enabled: false
        state: stopped

    # The mask is a link in /etc/systemd/system. After `systemctl unmask`, systemd finds the unit in its new place.
    - name: Move its unit file out of the way of the mask
      ansible.builtin.shell:
        cmd: mkdir -p /usr/local/lib/systemd/system && mv {{ unit_file | quote }} /usr/local/lib/systemd/system/
        removes: "{{ unit_file }}"
      when: unit_file | dirname == '/etc/systemd/system'

    - name: Mask the Java server
      ansible.builtin.systemd_service:
        name: "{{ java_unit }}"
        masked: true
