#!/usr/bin/env bash
# The playbooks pass ansible-lint's strictest profile, and use only the modules of ansible-core.
# scenario: name=ansible-lint needs=ansible_lint load=1 minutes=1 slow="installs ansible-lint, and starts Ansible for each playbook"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
# shellcheck source=/dev/null
. "$ROOT/scripts/tools.sh"
begin ansible-lint 600
bin="$(ansible_lint)" || give_up "cannot install ansible-lint"

# The program writes a cache beside the playbooks.
cp -R "$ROOT/conf/ansible" "$WORK" && cd "$WORK/ansible" || exit 1
PATH="$bin:$PATH" ANSIBLE_HOME="$WORK/home" limited 500 ansible-lint --offline --strict --profile production --enable-list only-builtins >"$WORK/log" 2>&1 ||
    give_up "$(cat "$WORK/log")"
pass ansible-lint
