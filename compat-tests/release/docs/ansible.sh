#!/usr/bin/env bash
# ansible.sh NAME...: follows the pages for the playbooks, the adoption, an outside CA and people's logins. See ansible_check.py.
# scenario: name=ansible-deploy args=deploy needs=oxkeeper,root,java,ip,openssl,ansible load=1
# scenario: name=ansible-adopt args=adopt needs=oxkeeper,root,java,ip,openssl,ansible load=1.5
# scenario: name=ansible-logins args="own-ca people" needs=oxkeeper,root,java,ip,openssl,curl,ansible
# scenario: name=ansible-own-ca-later args=own-ca-later needs=oxkeeper,root,java,ip,openssl,curl,ansible minutes=1 slow="repeats the outside CA on a running ensemble"
# scenario: name=ansible-go-back args=go-back needs=oxkeeper,root,java,ip,openssl,ansible load=1.5 minutes=6 slow="repeats the adoption, and then undoes each stage"
# scenario: name=ansible-kafka args=kafka needs=oxkeeper,root,java:kafka:curator,ip,openssl,ansible load=all minutes=4 slow="runs two Kafka brokers"
# scenario: name=ansible-pages args=pages needs=oxkeeper,root,java,ip,openssl,ansible load=1 minutes=6 slow="restarts the members four times, without Ansible's pipelining"
# scenario: name=ansible-guards args=guards needs=oxkeeper,root,java,ip,openssl,ansible load=1 minutes=5 slow="runs twenty playbooks"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
# shellcheck source=/dev/null
. "$ROOT/scripts/tools.sh"
{ choose_server && resolve zookeeper && ANSIBLE_VENV="$(ansible_programs)" && OPENSSH="$(openssh_programs)"; } || exit 1
[[ " $* " != *" kafka "* ]] || { resolve kafka && resolve curator; } || exit 1
export ANSIBLE_VENV OPENSSH
exec python3 -B "$COMPAT/release/docs/ansible_check.py" "$(command -v "${SERVER_CMD% server}")" "$CACHE/zookeeper/lib" "$@"
