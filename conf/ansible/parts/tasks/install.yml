# Sets oxkeeper_data to "kept", "new" or "from the leader".
# The bundle travels as one archive, which is several times faster than a copy of each file. The shell deletes it in every case.
- name: Copy and install the bundle
  ansible.builtin.shell:
    cmd: |
      set -e -o pipefail
      copy="$(mktemp -d)"
      trap 'rm -rf "$copy"' EXIT
      mkdir "$copy/bundle"
      base64 -d | tar -x -z -m --no-same-owner -C "$copy/bundle"
      oxkeeper setup install "$copy/bundle" --json {{ install_options | default('') | split | map('quote') | join(' ') }} {{ oxkeeper_options | default('') }}
    executable: /bin/bash
    stdin: "{{ lookup('ansible.builtin.pipe', 'tar -c -z -f - -C ' ~ oxkeeper_bundle | quote ~ ' . | base64') }}"
  register: oxkeeper_result
  changed_when: oxkeeper_result.rc | default(-1) == 0 and (oxkeeper_result.stdout | from_json).changed | length > 0
  failed_when: false
  # The input has the secrets. The output has none, and the next tasks show it.
  no_log: true

- name: Show a failure
  ansible.builtin.import_tasks: stop.yml
  vars:
    oxkeeper_failure: oxkeeper setup install has failed.

- name: Note whether the member has data
  ansible.builtin.set_fact:
    oxkeeper_data: "{{ (oxkeeper_result.stdout | from_json).data }}"

- name: Show what the installation has done
  ansible.builtin.debug:
    msg: "{{ lines }}"
  vars:
    report: "{{ oxkeeper_result.stdout | from_json }}"
    lines: >-
      {{ report.changed | map('regex_replace', '^', 'wrote ') | list
         + report.kept | map('regex_replace', '^', 'kept the local change of ') | list
         + report.warnings | map('regex_replace', '^', 'warning: ') | list }}
  when: lines | length > 0
