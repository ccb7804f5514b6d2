#!/usr/bin/env bash
# ClickHouse 18.16, which has a client of its own for ZooKeeper, in C++, against the server under test: two servers with a
# replicated table, and DDL on the cluster. The steps are in cluster.py. The program is Debian's; where it cannot be had, it is skipped.
# scenario: minutes=3 slow="downloads ClickHouse, and runs two of its servers"
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
begin clickhouse 240
. "$COMPAT/systems/clickhouse/install.sh"
start_server
verdicts clickhouse timeout -k 5 200 python3 "$COMPAT/systems/clickhouse/cluster.py" "$WORK/clickhouse" "$PROGRAM" "$(free_ports 6)" "$ZK_CONNECT"
