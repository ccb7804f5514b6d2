#!/usr/bin/env bash
# flow.sh FILE: a master, two region servers and a writer, all with Kerberos, on the ensemble at ZK_CONNECT until FILE exists.
# HBaseFlow.java describes the checks. HBASE_PRINCIPAL, HBASE_KEYTAB, HBASE_JAAS and KRB5_CONFIG give HBase its identity.
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
begin hbase-flow 1200
JVM+=("-Djava.security.auth.login.config=$HBASE_JAAS" "-Djava.security.krb5.conf=$KRB5_CONFIG")
export SESSION_MS=90000 # HBase's default
# Without the snapshot procedure, the master and the region servers coordinate a snapshot through znodes.
# A new session that tries a frozen member first waits for a third of SESSION_MS. By default, the registry gives up after 10 s.
export HBASE_PROPERTIES="hbase.snapshot.procedure.enabled false
zookeeper.registry.async.get.timeout 60000
hadoop.security.authentication kerberos
hbase.security.authentication kerberos
hbase.master.kerberos.principal $HBASE_PRINCIPAL
hbase.master.keytab.file $HBASE_KEYTAB
hbase.regionserver.kerberos.principal $HBASE_PRINCIPAL
hbase.regionserver.keytab.file $HBASE_KEYTAB
hbase.client.keytab.principal $HBASE_PRINCIPAL
hbase.client.keytab.file $HBASE_KEYTAB"
. "$COMPAT/systems/hbase/cluster.sh"

declare -A DAEMONS=()
cleanup() { kill -9 "${DAEMONS[@]}"; wait "${DAEMONS[@]}"; }
# Hadoop's login reads core-site.xml only.
for name in client m1 r1 r2; do
    mkdir "$WORK/$name"
    ln -s hbase-site.xml "$WORK/$name/core-site.xml"
done
configure "$WORK/client" "$PORT" $((PORT + 10))
master m1 "$PORT" $((PORT + 10)); DAEMONS[m1]=$SPAWNED
region_server r1 "$PORT" $((PORT + 11)); DAEMONS[r1]=$SPAWNED
region_server r2 "$PORT" $((PORT + 12)); DAEMONS[r2]=$SPAWNED
until grep -qs 'Master has completed initialization' "$WORK/m1.log"; do
    for name in m1 r1 r2; do
        running "${DAEMONS[$name]}" || give_up "$name did not start: $(tail -n 20 "$WORK/$name.log")"
    done
    sleep 1
done
step flow 1000 flow "$1"
for name in m1 r1 r2; do
    running "${DAEMONS[$name]}" || give_up "the process of $name has exited"
    grep -q 'will use GSSAPI as SASL mechanism' "$WORK/$name.log" || give_up "$name did not use GSSAPI"
    if errors="$(grep -aE -m 3 'has expired|Session expired|AuthFailed|AUTH_FAILED|NoAuth|without SASL' "$WORK/$name.log")"; then
        give_up "$name: $errors"
    fi
    pass "hbase-flow/$name"
done
