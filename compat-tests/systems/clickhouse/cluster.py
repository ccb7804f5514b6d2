#!/usr/bin/env python3
"""ClickHouse servers with replicated tables on the server under test: cluster.py FOLDER CLICKHOUSE-SERVER FIRST-PORT ZOOKEEPERS

Each step prints "PASS name why" or "FAIL name why"; the first that fails ends it. ZK_RESTART_CMD restarts the server under test."""
import os
import signal
import subprocess
import sys
import time

from replica import Replica, eventually

FOLDER, PROGRAM, FIRST, ZOOKEEPERS = sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[4].split(",")


def equal(got, wanted):
    if got != wanted:
        raise AssertionError(f"{got!r} instead of {wanted!r}")


def both(query, wanted, **settings):
    for replica in replicas:
        eventually(lambda: replica(query, **settings), wanted)


def on_cluster(query):
    answer = replicas[0](query)
    equal([line.split("\t")[2:4] for line in answer.splitlines()], [["0", ""], ["0", ""]])


def writable():
    both("SELECT is_readonly, is_session_expired, active_replicas FROM system.replicas WHERE table = 't'", "0\t0\t2")


def start():
    for replica in replicas:
        replica.start()


def ddl():
    on_cluster("CREATE DATABASE d ON CLUSTER all")
    on_cluster("CREATE TABLE d.t ON CLUSTER all (day Date, id UInt64, v String) "
               "ENGINE = ReplicatedMergeTree('/clickhouse/t', '{replica}') PARTITION BY day ORDER BY id")
    writable()
    equal(replicas[1]("SELECT name FROM system.zookeeper WHERE path = '/clickhouse/t/replicas' ORDER BY name"), "r0\nr1")
    equal(replicas[0]("SELECT version, numChildren, ephemeralOwner != 0 FROM system.zookeeper "
                      "WHERE path = '/clickhouse/t/replicas/r0' AND name = 'is_active'"), "0\t0\t1")


def rows():
    block = "INSERT INTO d.t SELECT toDate('2026-01-01') + number % 4, number, toString(number) FROM numbers(1000)"
    equal(replicas[0](block), "")
    equal(replicas[1](block), "")  # the same block on another replica is not written twice
    for i in range(40):
        equal(replicas[i % 2](f"INSERT INTO d.t VALUES ('2026-01-05', {10000 + i}, 'x')"), "")
    equal(replicas[0]("INSERT INTO d.t VALUES ('2026-01-06', 1, 'quorum')", insert_quorum=2), "")
    both("SELECT count(), sum(id) FROM d.t", f"1041\t{499500 + 400780 + 1}")
    equal(replicas[1]("OPTIMIZE TABLE d.t PARTITION '2026-01-05' FINAL", replication_alter_partitions_sync=2), "")
    both("SELECT count() FROM system.parts WHERE table = 't' AND active AND partition = '2026-01-05'", "1")


def alters():
    on_cluster("ALTER TABLE d.t ON CLUSTER all ADD COLUMN w UInt8 DEFAULT 7")
    equal(replicas[1]("ALTER TABLE d.t UPDATE v = 'new' WHERE id BETWEEN 2 AND 9"), "")
    equal(replicas[0]("ALTER TABLE d.t DELETE WHERE id >= 900 AND id < 1000"), "")
    both("SELECT count(), countIf(v = 'new'), sum(w) FROM d.t", f"941\t8\t{941 * 7}")
    equal(replicas[0]("ALTER TABLE d.t DROP PARTITION '2026-01-06'"), "")
    both("SELECT count() FROM d.t", "940")


def crash():
    leader = [r for r in replicas if r("SELECT is_leader FROM system.replicas WHERE table = 't'") == "1"][0]
    other = replicas[1 - leader.number]
    leader.kill()
    eventually(lambda: other("SELECT is_leader, active_replicas FROM system.replicas WHERE table = 't'"), "1\t1")
    equal(other("INSERT INTO d.t VALUES ('2026-01-07', 1, 'alone', 0)"), "")
    leader.start()
    writable()
    both("SELECT count() FROM d.t", "941")


def restart():
    subprocess.run(os.environ.get("ZK_RESTART_CMD", "true"), shell=True, check=True)
    writable()
    for replica in replicas:
        eventually(lambda: replica(f"INSERT INTO d.t VALUES ('2026-01-08', {replica.number}, 'after', 0)"), "")
    both("SELECT count() FROM d.t", "943")


def expiry():
    sleeper, other = replicas
    sleeper.process.send_signal(signal.SIGSTOP)
    try:
        eventually(lambda: other("SELECT active_replicas FROM system.replicas WHERE table = 't'"), "1")
        equal(other("INSERT INTO d.t VALUES ('2026-01-09', 1, 'awake', 0)"), "")
    finally:
        sleeper.process.send_signal(signal.SIGCONT)
    writable()
    both("SELECT count() FROM d.t", "944")


def drop():
    on_cluster("DROP TABLE d.t ON CLUSTER all")
    equal(replicas[0]("SELECT name FROM system.zookeeper WHERE path = '/clickhouse' ORDER BY name"), "ddl")


signal.signal(signal.SIGTERM, lambda *_: sys.exit("over its time"))  # so that the servers end too
replicas = [Replica(number, FOLDER, PROGRAM, FIRST, ZOOKEEPERS) for number in (0, 1)]
try:
    for step in (start, ddl, rows, alters, crash, restart, expiry, drop):
        begun = time.time()
        step()
        print(f"PASS {step.__name__} {time.time() - begun:.1f} s", flush=True)
except AssertionError as error:
    print(f"FAIL {step.__name__} {error}", flush=True)
finally:
    for replica in replicas:
        replica.kill()
