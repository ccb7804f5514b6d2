"""Ensembles of three on loopback, of Oxkeepers or mixed with Apache's server: who leads, who dies, and what must be left."""

import re
import signal
import subprocess
import threading
import time

import pytest
from harness import programs
from harness.client import Client, ZkError, word
from harness.ensemble import IDLE_MS, JAVA3, JAVA_LEADS, OX3, OX_LEADS, Ensemble
from harness.faults import freeze
from harness.load import Load, check_everything
from harness.scenarios import MORE_JAVA, OTHER_JAVA, scenarios
from harness.server import wait_for
from lib.free_ports import free_ports


def through_every_member(ensemble):
    """Clients of each member write and read, a sync shows everything, a session moves and its ephemeral stays."""
    clients = {id: Client(ensemble.client(id)) for id in ensemble.kinds}
    configurations = {client.get("/zookeeper/config") for client in clients.values()}
    expected = [f"server.{n}=127.0.0.1:{p[1]}:{p[2]}:participant" for n, p in ensemble.ports.items()] + ["version=0"]
    assert configurations == {"\n".join(expected).encode()}, configurations
    base = f"/base-{time.time_ns()}"
    next(iter(clients.values())).create(base)
    for id, client in clients.items():
        client.sync()
        client.create(f"{base}/from-{id}", str(id).encode())
        client.set(f"{base}/from-{id}", b"set")
        assert client.get(f"{base}/from-{id}") == b"set"
        try:
            client.create(f"{base}/from-{id}")
            raise AssertionError("it exists, and was made again")
        except ZkError as error:
            assert error.code == -110, error.code
        if set(ensemble.kinds.values()) == {"ox"}:
            try:
                client.call(5, b"\0\0\0")
                raise AssertionError("that was no setData")
            except ZkError as error:
                assert error.code == -5, error.code
    for client in clients.values():
        client.sync()
        assert client.children(base) == sorted(f"from-{id}" for id in clients)
    ids = list(clients)
    for one, other in zip(ids, ids[1:] + ids[:1]):
        first = Client(ensemble.client(one), timeout_ms=6000)
        assert first.session >> 56 == one, f"session {first.session:x} of member {one}"
        first.create(f"{base}/ephemeral-{one}", b"", 1)
        second = Client(ensemble.client(other), session=first.session, password=first.password)
        assert second.session == first.session
        try:
            first.create(f"{base}/moved-{one}")
            raise AssertionError("the session has moved, and its old connection still writes")
        except ConnectionError:
            pass  # an answer, though true, would leave client and leader in disagreement
        second.sync()
        assert second.exists(f"{base}/ephemeral-{one}")
        second.end()
        clients[other].sync()
        assert clients[other].exists(f"{base}/ephemeral-{one}") is None
    lost = Client(ensemble.client(ids[0]), timeout_ms=2000)
    lost.create(f"{base}/expires", b"", 1)
    lost.drop()
    kept = Client(ensemble.client(ids[1]), timeout_ms=2000)
    kept.create(f"{base}/kept", b"", 1)
    for _ in range(12):
        time.sleep(0.5)
        kept.ping()
    clients[ids[0]].sync()
    assert clients[ids[0]].exists(f"{base}/expires") is None, "a session without a client did not expire"
    assert clients[ids[0]].exists(f"{base}/kept"), "a session that was heard has expired"
    kept.end()
    for client in clients.values():
        client.end()


def members_and_sessions(kinds):
    """With empty folders, the larger of the two that come first leads: the third."""
    ensemble = Ensemble(kinds)
    try:
        ensemble.start(3)
        end = time.time() + 20
        while not word(ensemble.client(3), "srvr") and time.time() < end:
            time.sleep(0.1)
        ensemble.start(2)
        assert ensemble.leader() == 3, ensemble.modes()
        ensemble.start(1)
        leader = ensemble.leader()
        through_every_member(ensemble)
        ensemble.trees()
        for id, role in ensemble.modes().items():
            assert f"zk_server_state\t{role}" in word(ensemble.client(id), "mntr")
        return f"member {leader}, {ensemble.kinds[leader]}, leads"
    finally:
        ensemble.end()


def leader_dies(kinds, times=3):
    """kill -9 of the leader under load; it comes back each time."""
    ensemble = Ensemble(kinds)
    try:
        ensemble.start()
        ensemble.leader()
        loads = [Load(ensemble, f"load{n}") for n in range(3)]
        for load in loads:
            load.start()
        waits = []
        for _ in range(times):
            time.sleep(2)
            leader = ensemble.leader()
            ensemble.kill(leader)
            started = time.time()
            ensemble.leader()
            waits.append(time.time() - started)
            time.sleep(1)
            ensemble.start(leader)
            ensemble.leader()
        acknowledged = [path for load in loads for path in load.finish()]
        assert len(acknowledged) > 100, f"only {len(acknowledged)} writes"
        nodes = check_everything(ensemble, acknowledged)
        return f"{len(acknowledged)} acknowledged, {nodes} nodes, led again after {max(waits):.1f} s at most"
    finally:
        ensemble.end()


def leader_stops(kinds):
    """The leader is asked to stop while a write waits for its quorum: its client gets the answer, and others lead on."""
    # It waits for one tick.
    ensemble = Ensemble(kinds, extra=["tickTime=2000"])
    try:
        leader = ensemble.start_led_by_3()
        others = [process for id, process in ensemble.processes.items() if id != leader]
        client = Client(ensemble.client(leader), timeout_ms=20000)
        session, password = client.session, client.password
        client.create("/before", b"", 1)
        for process in others:
            freeze(process)
        answers = []
        writer = threading.Thread(target=lambda: answers.append(client.create("/waits", b"", 1)))
        writer.start()
        wait_for(lambda: ensemble.has_logged(leader, "/waits"))
        time.sleep(0.1)
        assert not answers, "without a quorum nothing is acknowledged"
        ensemble.processes[leader].send_signal(signal.SIGTERM)
        time.sleep(0.2)
        for process in others:
            process.send_signal(signal.SIGCONT)
        writer.join(5)
        assert answers == ["/waits"], "the leader has ended without an answer"
        ensemble.kill(leader, signal.SIGTERM)
        stopped = time.time()
        second = ensemble.leader()
        waited = time.time() - stopped
        again = Client(ensemble.client(second), timeout_ms=20000, session=session, password=password)
        again.sync()
        assert again.exists("/before") and again.exists("/waits"), "an acknowledged write or the session is lost"
        ensemble.start(leader)
        ensemble.leader()
        ensemble.trees()
        again.end()
        return f"led again after {waited:.1f} s, the session goes on"
    finally:
        for process in ensemble.processes.values():
            process.send_signal(signal.SIGCONT)
        ensemble.end()


def everybody_dies(kinds):
    ensemble = Ensemble(kinds)
    try:
        ensemble.start()
        ensemble.leader()
        load = Load(ensemble, "load")
        load.start()
        time.sleep(3)
        for id in list(ensemble.processes):
            ensemble.kill(id)
        acknowledged = load.finish()
        ensemble.start()
        ensemble.leader()
        nodes = check_everything(ensemble, acknowledged)
        return f"{len(acknowledged)} acknowledged, {nodes} nodes"
    finally:
        ensemble.end()


def empty_member_joins(kinds):
    """A member that lost its disk, or comes late, copies everything; another one catches up from memory."""
    ensemble = Ensemble(kinds)
    ids = list(kinds)
    try:
        ensemble.start(*ids[1:])
        ensemble.leader()
        load = Load(ensemble, "load")
        load.start()
        time.sleep(3)
        ensemble.start(ids[0])
        ensemble.leader()
        time.sleep(1)
        ensemble.kill(ids[0])
        time.sleep(0.3)
        ensemble.start(ids[0])
        ensemble.leader()
        nodes = check_everything(ensemble, load.finish())
        return f"{nodes} nodes"
    finally:
        ensemble.end()


def member_was_away(kinds):
    """A member misses more than a leader remembers, and gets it from the log files: nothing is copied as a whole."""
    ensemble = Ensemble(kinds)
    ids = list(kinds)
    try:
        ensemble.start_led_by_3()
        # A member without any transaction gets a copy.
        Client(ensemble.client(ids[0])).create("/first", b"")
        ensemble.kill(ids[0])
        ensemble.leader()
        load = Load(ensemble, "load")
        load.start()
        while len(load.acknowledged) < 2000:
            time.sleep(0.1)
        begun = time.time()
        ensemble.start(ids[0])
        leader = ensemble.leader()
        took = time.time() - begun
        nodes = check_everything(ensemble, load.finish())
        if kinds[leader] == "ox":
            text = open(f"{ensemble.folder}/{leader}/log").read()
            assert f"DIFF sync: sending transactions from the transaction log member={ids[0]}" in text, ensemble.tail(leader)
        return f"{nodes} nodes, back after {took:.1f} s"
    finally:
        ensemble.end()


def rolling_migration(kinds):
    """Java to Oxkeeper and back, one member at a time, with a load and a session that must live through it."""
    ensemble = Ensemble(kinds, extra=[f"maxSessionTimeout={IDLE_MS}"])
    try:
        ensemble.start()
        ensemble.leader()
        load = Load(ensemble, "load")
        load.start()
        ids = list(kinds)
        session = Client(ensemble.client(ids[0]), timeout_ms=IDLE_MS)
        session.create("/ephemeral", b"", 1)
        for kind in ("ox", kinds[ids[0]]):
            for id in ids:
                ensemble.leader()
                ensemble.kill(id, signal.SIGTERM)
                ensemble.kinds[id] = kind
                ensemble.start(id)
                ensemble.leader()
                other = next(one for one in ids if one != id)
                session = Client(ensemble.client(other), IDLE_MS, session.session, session.password)
        assert session.exists("/ephemeral"), "the session is lost"
        nodes = check_everything(ensemble, load.finish())
        return f"{len(load.acknowledged)} acknowledged, {nodes} nodes"
    finally:
        ensemble.end()


def folder_is_held(kinds):
    """Nobody but the Java server writes to its folder while it runs, also not on other ports; once it has ended, Oxkeeper goes on there."""
    ensemble = Ensemble(kinds)
    try:
        ensemble.start()
        leader = ensemble.leader()
        Client(ensemble.client(leader)).create("/node", b"x")
        home = f"{ensemble.folder}/1"
        with open(f"{home}/zoo.cfg") as file, open(f"{home}/other.cfg", "w") as other:
            other.write(re.sub("clientPort=.*", f"clientPort={free_ports(1)[0]}", file.read()))
        second = subprocess.run([*programs.under_test().command, f"{home}/other.cfg"], capture_output=True, text=True, timeout=30)
        assert second.returncode == 2 and "runs Apache's server" in second.stderr, f"{second.returncode}: {second.stderr}"
        ensemble.kill(1)
        ensemble.kinds[1] = "ox"
        ensemble.start(1)
        ensemble.leader()
        return f"{check_everything(ensemble, set())} nodes"
    finally:
        ensemble.end()


def several_addresses(kinds):
    """Each member has two addresses. Everybody dies once, so that all connections are made again."""
    ensemble = Ensemble(kinds, hosts=("127.0.0.1", "127.0.0.2"))
    try:
        leader = ensemble.start_led_by_3()
        load = Load(ensemble, "load")
        load.start()
        for id in kinds:
            time.sleep(1)
            ensemble.kill(id)
            ensemble.start(id)
            leader = ensemble.leader()
        nodes = check_everything(ensemble, load.finish())
        line = [line for line in Client(ensemble.client(leader)).get("/zookeeper/config").decode().splitlines() if "|" in line]
        assert len(line) == len(kinds), line
        return f"{len(load.acknowledged)} acknowledged, {nodes} nodes"
    finally:
        ensemble.end()


OX_SMALLEST = {1: "ox", 2: "java", 3: "java"}
test = scenarios([
    ("ox-members", members_and_sessions, OX3, pytest.mark.smoke),
    ("ox-leader-dies", leader_dies, OX3),
    ("ox-leader-stops", leader_stops, OX3, pytest.mark.smoke),
    ("mixed-leader-stops", leader_stops, OX_LEADS, MORE_JAVA),
    ("ox-everybody-dies", everybody_dies, OX3, pytest.mark.smoke),
    ("ox-empty-member", empty_member_joins, OX3, pytest.mark.smoke),
    ("ox-was-away", member_was_away, OX3),
    ("java-leads", members_and_sessions, JAVA_LEADS),
    ("ox-leads", members_and_sessions, OX_LEADS),
    ("ox-joins-java", members_and_sessions, OX_SMALLEST, MORE_JAVA),
    ("ox-empty-joins-java", empty_member_joins, OX_SMALLEST, MORE_JAVA),
    ("ox-survives-java-leader", leader_dies, OX_SMALLEST, MORE_JAVA),
    ("mixed-leader-dies", leader_dies, {1: "ox", 2: "java", 3: "ox"}, MORE_JAVA),
    ("mixed-leader-dies-java", leader_dies, OX_LEADS, MORE_JAVA),
    ("mixed-empty-member", empty_member_joins, JAVA_LEADS, MORE_JAVA),
    ("mixed-empty-java-member", empty_member_joins, OX_LEADS, MORE_JAVA),
    ("mixed-was-away", member_was_away, JAVA_LEADS, MORE_JAVA),
    ("mixed-java-was-away", member_was_away, OX_LEADS, MORE_JAVA),
    ("ox-addresses", several_addresses, OX3),
    ("mixed-addresses", several_addresses, OX_LEADS, MORE_JAVA),
    ("java-addresses", several_addresses, JAVA_LEADS, MORE_JAVA),
    ("rolling-migration", rolling_migration, JAVA3, MORE_JAVA),
    ("java-holds-its-folder", folder_is_held, {1: "java", 2: "ox", 3: "ox"}),
    # With servers of the line before, 3.8.
    ("java38-leads", members_and_sessions, {1: "ox", 2: "java", 3: "java38"}, OTHER_JAVA),
    ("ox-leads-java38", members_and_sessions, {1: "java38", 2: "java", 3: "ox"}, OTHER_JAVA),
    ("mixed-leader-dies-java38", leader_dies, {1: "java38", 2: "ox", 3: "java"}, OTHER_JAVA),
    ("java38-empty-member", empty_member_joins, {1: "java38", 2: "ox", 3: "ox"}, OTHER_JAVA),
    ("ox-empty-joins-java38", empty_member_joins, {1: "ox", 2: "java38", 3: "java38"}, OTHER_JAVA),
    ("rolling-migration-java38", rolling_migration, {1: "java38", 2: "java38", 3: "java38"}, OTHER_JAVA),
    # With servers of 3.10, which needs Java 17.
    ("java310-leads", members_and_sessions, {1: "ox", 2: "ox", 3: "java310"}, OTHER_JAVA),
    ("ox-leads-java310", members_and_sessions, {1: "java310", 2: "ox", 3: "ox"}, OTHER_JAVA),
    ("mixed-leader-dies-java310", leader_dies, {1: "java310", 2: "ox", 3: "java310"}, OTHER_JAVA),
    ("rolling-migration-java310", rolling_migration, {1: "java310", 2: "java310", 3: "java310"}, OTHER_JAVA),
])
