#!/usr/bin/env bash
# Generated certificates and stores against Oxkeeper and against Apache ZooKeeper's TLS classes: on the client port, and in
# both directions between members. matrix.py lists the rows and the intended differences.
# scenario: needs=oxkeeper,java:bouncy-castle,openssl minutes=10 slow="generates keys and starts servers for every row"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
begin tls-matrix 900
for pom in zookeeper bouncy-castle; do resolve $pom || give_up "Maven cannot resolve $pom"; done
HERE="$COMPAT/features/tls-matrix"
verdicts tls-matrix timeout -k 5 850 python3 "$HERE/matrix.py" "$WORK" \
    java "${JVM[@]}" -cp "$(classpath zookeeper):$(classpath bouncy-castle)" "$HERE/Peer.java"
