"""Sessions of ensembles of three, of Oxkeepers or of Apache's servers: local ones, reading without a leader, a handshake that comes too
late, an end that takes much along. The same steps, the same answers.
"""

import itertools
import select
import signal
import socket
import struct
import time

import pytest
from harness.client import OPEN_ACL, Client, ZkError, mode, text, word
from harness.ensemble import IDLE_MS, Ensemble
from harness.faults import freeze
from harness.scenarios import MORE_JAVA, ONLY_JAVA, OTHER_JAVA, scenarios
from harness.server import wait_for
from harness.wire import hello

SESSION_EXPIRED, NOT_READ_ONLY, EPHEMERAL_ON_LOCAL = -112, -119, -120


def error_of(act):
    try:
        act()
        return 0
    except ZkError as error:
        return error.code


def zxid(client):
    client.exists("/")
    return client.zxid & 0xffffffff


def ephemeral_multi(path):
    part = struct.pack(">ibi", 1, 0, -1) + text(path) + text(b"") + OPEN_ACL + struct.pack(">i", 1)
    return part + struct.pack(">ibi", -1, 1, -1)


def local_sessions(kinds, upgrading):
    ensemble = Ensemble(kinds, extra=["localSessionsEnabled=true", f"localSessionsUpgradingEnabled={str(upgrading).lower()}"])
    try:
        leader = ensemble.start_led_by_3()
        follower = next(id for id in kinds if id != leader)
        for id in (leader, follower):
            client = Client(ensemble.client(id), timeout_ms=8000)
            client.sync()
            before = zxid(client)
            extra = Client(ensemble.client(id), timeout_ms=8000)
            extra.end()
            client.sync()
            assert zxid(client) == before, "a local session took a transaction"
            client.create(f"/persistent-{id}")
            client.set(f"/persistent-{id}", b"1")
            assert zxid(client) == before + 2
            code = error_of(lambda: client.create(f"/ephemeral-{id}", b"", 1))
            multi = Client(ensemble.client(id), timeout_ms=8000)
            answer = multi.call(14, ephemeral_multi(f"/multi-{id}"))
            client.sync()
            if upgrading:
                assert code == 0, code
                assert zxid(client) == before + 6, zxid(client) - before
                other = leader if id == follower else follower
                moved = Client(ensemble.client(other), session=client.session, password=client.password)
                moved.sync()
                assert moved.exists(f"/ephemeral-{id}") and moved.exists(f"/multi-{id}")
                moved.end()
                again = Client(ensemble.client(id))
                again.sync()
                assert again.exists(f"/ephemeral-{id}") is None, "its session has ended"
            else:
                assert code == EPHEMERAL_ON_LOCAL, code
                assert zxid(client) == before + 4, zxid(client) - before
                expected = EPHEMERAL_ON_LOCAL if id == leader else SESSION_EXPIRED
                assert struct.pack(">i", expected) in answer, answer.hex()
                other = leader if id == follower else follower
                code = error_of(lambda: Client(ensemble.client(other), session=client.session, password=client.password))
                assert code == SESSION_EXPIRED, "a local session is known where it was made"
                back = Client(ensemble.client(id), session=client.session, password=client.password)
                assert back.session == client.session
                back.end()
        idle = Client(ensemble.client(follower), timeout_ms=1000)
        time.sleep(3)
        assert error_of(lambda: Client(ensemble.client(follower), session=idle.session, password=idle.password)) == SESSION_EXPIRED
        return f"leader {leader}"
    finally:
        ensemble.end()


def connect_raw(port, session, password, read_only):
    """The bytes of the answer to a ConnectRequest; none when it was closed."""
    with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
        connection.sendall(hello(8000, session, password, read_only=read_only))
        try:
            return connection.recv(4096)
        except ConnectionResetError:
            return b""


class ReadOnlyClient(Client):
    """A client that can do with reads."""

    def __init__(self, port, session=0, password=b"\0" * 16):
        super().__init__(port, 8000, session, password, read_only=True)


def read_only(kinds):
    """A member that has lost the others serves readers, and stops when a leader is back."""
    ensemble = Ensemble(kinds, extra=["localSessionsEnabled=true"])
    ensemble.environment["JVMFLAGS"] = "-Dreadonlymode.enabled=true"
    try:
        ensemble.start()
        ensemble.leader()
        one, *others = kinds
        client = Client(ensemble.client(one), timeout_ms=8000)
        client.create("/there", b"kept")
        full = ReadOnlyClient(ensemble.client(one))
        assert full.read_only == 0, "there is a leader"
        owner = Client(ensemble.client(one), timeout_ms=20000)
        for id in others:
            ensemble.kill(id)
        end = time.time() + 30
        while word(ensemble.client(one), "isro") != "ro":
            assert time.time() < end, f"no read-only mode: {word(ensemble.client(one), 'srvr')!r} {ensemble.tail(one)}"
            time.sleep(0.1)
        port = ensemble.client(one)
        assert mode(port) == "read-only", mode(port)
        assert connect_raw(port, 0, b"\0" * 16, 0) == b"", "a client that writes was served"
        reader = ReadOnlyClient(port)
        assert reader.read_only == 1 and reader.get("/there") == b"kept"
        codes = [error_of(lambda: reader.create("/no")), error_of(lambda: reader.set("/there", b"x")),
                 error_of(lambda: reader.delete("/there")), error_of(reader.sync),
                 error_of(lambda: reader.call(14, ephemeral_multi("/no")))]
        assert codes == [NOT_READ_ONLY] * 5, codes
        reader.ping()
        again = ReadOnlyClient(port, reader.session, reader.password)
        assert again.session == reader.session
        again.end()
        last = ReadOnlyClient(port)
        ensemble.start(*others)
        ensemble.leader()
        try:
            last.ping()
            last.ping()
            raise AssertionError("a reader was kept when the leader came back")
        except OSError:
            pass
        fresh = Client(port, timeout_ms=8000)
        fresh.create("/again")
        assert word(port, "isro") == "rw"
        return "served readers and stopped"
    finally:
        ensemble.end()


def late_handshake(kinds):
    """A client is where it is, and then the leader hears of its earlier attempt elsewhere (ZOOKEEPER-710). It must not go on there with
    every write refused."""
    ensemble = Ensemble(kinds)
    try:
        ensemble.start()
        leader = ensemble.leader()
        follower, other = [id for id in kinds if id != leader]
        for at in (follower, leader):
            client = Client(ensemble.client(at), timeout_ms=10000)
            client.create(f"/ephemeral-{at}", b"", 1)
            Client(ensemble.client(other), session=client.session, password=client.password, timeout_ms=10000).drop()
            try:
                client.create(f"/refused-{at}")
                raise AssertionError("the leader should think that the client is elsewhere")
            except ConnectionError:
                pass
            again = Client(ensemble.client(at), session=client.session, password=client.password, timeout_ms=10000)
            again.create(f"/written-{at}")
            assert again.exists(f"/ephemeral-{at}")
        return "it comes again and writes"
    finally:
        ensemble.end()


def long_farewell(kinds):
    """A session ends with more ephemeral nodes than a transaction can name, and everybody stays (ZOOKEEPER-4306)."""
    ensemble = Ensemble(kinds)
    try:
        ensemble.start()
        leader = ensemble.leader()
        client = Client(ensemble.client(1), timeout_ms=20000)
        for batch in range(70):
            names = [f"/{'n' * 330}{batch:04}{number:03}" for number in range(100)]
            parts = [struct.pack(">ibi", 1, 0, -1) + text(name) + text(b"") + OPEN_ACL + struct.pack(">i", 1) for name in names]
            client.call(14, b"".join(parts) + struct.pack(">ibi", -1, 1, -1))
        client.end()
        for id in kinds:
            Client(ensemble.client(id), timeout_ms=10000).create(f"/after-{id}")
        assert ensemble.leader() == leader, "the leader has changed"
        nodes = ensemble.trees().splitlines()
        assert len(nodes) < 20, f"{len(nodes)} nodes are left"
        return "7,000 nodes with 2.4 MB of names"
    finally:
        ensemble.end()


def unsure_leader(kinds):
    """A leader whose quorum does not answer may have been deposed, however short a time ago it was heard: it calls no session expired,
    and gives back those that it knows (D13)."""
    ensemble = Ensemble(kinds, extra=["tickTime=2000", "syncLimit=30", "maxSessionTimeout=60000"])

    def asks(id):
        asking = socket.create_connection(("127.0.0.1", ensemble.client(id)), timeout=20)
        asking.sendall(hello(8000, ended.session, ended.password))
        return asking

    def is_told(asking):
        answer = asking.recv(20, socket.MSG_WAITALL)
        assert answer[8:] == bytes(12), f"it is not told that its session has expired: {answer.hex()}"

    try:
        ensemble.start(5, 4, 3)
        assert ensemble.leader() == 5, ensemble.modes()
        ensemble.start(2, 1)
        ensemble.leader()
        left, *silent = 1, 2, 3, 4
        living, ended = (Client(ensemble.client(left), timeout_ms=60000) for _ in range(2))
        living.drop()
        ended.end()
        try:
            for id in silent:
                freeze(ensemble.processes[id])
            Client(ensemble.client(left), session=living.session, password=living.password, timeout_ms=60000)
            asking = asks(left)
            assert asks(5).recv(4096) == b"", "a leader without a quorum does not send its client elsewhere"
            assert not select.select([asking], [], [], 0)[0], "a follower has an answer of a leader without a quorum"
        finally:
            for id in silent:
                ensemble.processes[id].send_signal(signal.SIGCONT)
        is_told(asking)
        is_told(asks(5))
        return "the word comes when a quorum has answered"
    finally:
        ensemble.end()


def lone_writer(kinds):
    """One client writes without a pause: every member gets the last write without a further request, and writes continue
    while a follower is stopped."""
    ensemble = Ensemble(kinds, extra=["tickTime=2000", "syncLimit=150", f"maxSessionTimeout={IDLE_MS}"])
    try:
        ensemble.start_led_by_3()
        clients = {id: Client(ensemble.client(id), timeout_ms=IDLE_MS) for id in kinds}
        clients[3].create("/node")
        values = (b"%d" % number for number in itertools.count())

        def writes(id):
            for value in itertools.islice(values, 1000):
                clients[id].set("/node", value)
            return value

        for writer, stands in ((3, 1), (3, 2), (1, 2)):
            last = writes(writer)
            for reader in clients.values():
                wait_for(lambda: reader.get("/node") == last)
            writes(writer)
            # Without a wait for its threads: the writes continue at once.
            ensemble.processes[stands].send_signal(signal.SIGSTOP)
            try:
                last = writes(writer)
            finally:
                ensemble.processes[stands].send_signal(signal.SIGCONT)
            clients[stands].sync()
            assert clients[stands].get("/node") == last
        return "all have the last write"
    finally:
        ensemble.end()


def quiet_term(kinds):
    """Before anybody has written, a new leader tells the zxid at which its epoch begins. A follower of the original refuses who has seen
    that; an Oxkeeper takes the client, and tells it no zxid before that one (D14)."""
    ensemble = Ensemble(kinds, extra=["maxSessionTimeout=120000"])
    try:
        ensemble.start_led_by_3()
        first = Client(ensemble.client(3), timeout_ms=120000)
        first.create("/node")
        for id in (1, 2):
            wait_for(lambda: ensemble.has_logged(id, "/node"))
        ensemble.kill(3)
        wait_for(lambda: f"Zxid: {2 << 32:#x}" in word(ensemble.client(2), "srvr"))
        assert ensemble.leader() == 2

        def moves_to(id, seen):
            return Client(ensemble.client(id), 120000, first.session, first.password, seen=seen)
        client = moves_to(2, first.zxid)
        client.get("/node")
        assert client.zxid == 2 << 32, hex(client.zxid)
        if kinds[1] == "java":
            try:
                moves_to(1, client.zxid)
            except ConnectionError:
                return "it is refused"
            raise AssertionError("the original takes it")
        client = moves_to(1, client.zxid)
        for ask in (client.get, client.sync, lambda path: client.exists(f"{path}/none"), lambda _: client.ping()):
            ask("/node")
            assert client.zxid == 2 << 32, hex(client.zxid)
        client.set("/node", b"x")
        assert client.zxid == (2 << 32) + 1, hex(client.zxid)
        return "it is taken, and does not go back"
    finally:
        ensemble.end()


OX3, JAVA3 = {id: "ox" for id in (1, 2, 3)}, {id: "java" for id in (1, 2, 3)}
LONE = pytest.mark.slow(reason="waits for thousands of writes, one at a time", minutes=0.5)
test = scenarios([
    ("ox-local-upgrading", lambda kinds: local_sessions(kinds, True), OX3),
    ("ox-local-refusing", lambda kinds: local_sessions(kinds, False), OX3),
    ("ox-read-only", read_only, OX3),
    ("ox-unsure-leader", unsure_leader, dict.fromkeys(range(1, 6), "ox")),
    ("mixed-unsure-leader", unsure_leader, {1: "java", 2: "java", 3: "java", 4: "java", 5: "ox"}, MORE_JAVA),
    ("java38-unsure-leader", unsure_leader, {1: "ox", 2: "java38", 3: "java38", 4: "java38", 5: "ox"}, OTHER_JAVA),
    ("ox-lone-writer", lone_writer, OX3, LONE),
    ("mixed-lone-writer", lone_writer, {1: "ox", 2: "java", 3: "ox"}, MORE_JAVA),
    ("ox-quiet-term", quiet_term, OX3),
    ("mixed-quiet-term", quiet_term, {1: "ox", 2: "java", 3: "java"}, MORE_JAVA),
    ("java-quiet-term", quiet_term, JAVA3, ONLY_JAVA),
    ("java-local-upgrading", lambda kinds: local_sessions(kinds, True), JAVA3, ONLY_JAVA),
    ("java-local-refusing", lambda kinds: local_sessions(kinds, False), JAVA3, ONLY_JAVA),
    ("java-read-only", read_only, JAVA3, ONLY_JAVA),
    *[(f"{who}-{name}", run, kinds, *marks) for name, run in (("late-handshake", late_handshake), ("long-farewell", long_farewell))
      for who, kinds, *marks in (("ox", OX3), ("ox-leads", {1: "java", 2: "java", 3: "ox"}), ("java", JAVA3, ONLY_JAVA))
      if (who, name) != ("java", "long-farewell")],  # whose servers all end
    ("mixed-local-upgrading", lambda kinds: local_sessions(kinds, True), {1: "ox", 2: "ox", 3: "java"}, MORE_JAVA),
    ("mixed-local-refusing", lambda kinds: local_sessions(kinds, False), {1: "java", 2: "java", 3: "ox"}, MORE_JAVA),
])
