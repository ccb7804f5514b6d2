#!/usr/bin/env bash
# HBase 2.6 (its client is ZooKeeper 3.8.4) against the server under test: two masters and two region servers on the local
# file system, fail-over of both kinds. The steps are in HBaseSteps.java.
# scenario: needs=java:hbase minutes=6 slow="runs four HBase servers, whose JVMs need the whole machine"
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
begin hbase 600
. "$COMPAT/systems/hbase/cluster.sh"

configure "$WORK/client" "$PORT" $((PORT + 10))
master m1 "$PORT" $((PORT + 10)); M1=$SPAWNED
region_server r1 "$PORT" $((PORT + 11)); R1=$SPAWNED
region_server r2 "$PORT" $((PORT + 12)); R2=$SPAWNED
step cluster 200 up 2 0
master m2 $((PORT + 1)) $((PORT + 13)); M2=$SPAWNED
step backup-master 150 up 2 1
step tables 150 fill
note "kill -9 of the active master"
kill -9 "$M1"; wait "$M1" 2>/dev/null
step master-killed 180 afterMaster "$PORT"
note "kill -9 of the region server that has the table"
on="$(sed -n 's/.*regions moved to localhost,\([0-9]*\),.*/\1/p' "$WORK/tables.log" | tail -n 1)"
victim=$R2; [ "$on" = $((PORT + 11)) ] && victim=$R1
kill -9 "$victim"; wait "$victim" 2>/dev/null
step region-server-killed 240 afterRs
master m3 $((PORT + 2)) $((PORT + 14))
step third-master 150 up 1 1
kill -TERM "$M2"
step master-stopped 150 up 1 0
step rows 100 check 1200
step table-dropped 100 drop
