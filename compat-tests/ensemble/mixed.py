"""What members of different kinds must do for each other: cut a log, copy everything, keep a session's watches, count
quotas, reap what is due, and agree on what a quorum is when members have groups and weights, or are two with an oracle.

Scenarios of Java alone show that the steps and answers are the original's.
"""

import signal
import socket
import struct
import time

from harness.client import NODE_EXISTS, OPEN_ACL, Client, ZkError, text, word
from harness.ensemble import IDLE_MS, JAVA3, JAVA_LEADS, OX3, OX_LEADS, Ensemble
from harness.load import Load, check_everything
from harness.scenarios import MORE_JAVA, ONLY_JAVA, OTHER_JAVA, scenarios
from lib.free_ports import free_ports

from .sessions import error_of

CREATE, GET_DATA, SET_DATA, SYNC, CREATE_CONTAINER, CREATE_TTL, SET_WATCHES2, ADD_WATCH = 1, 4, 5, 9, 19, 21, 105, 106
CREATED, DATA_CHANGED, CHILDREN_CHANGED = 1, 3, 4
QUOTA_EXCEEDED = -125


def taken_back(kinds, after):
    """A leader dies with writes in its log that nobody else has, and is told to take them back when it comes again: by
    TRUNC, or by a copy of everything when the others have written meanwhile (`after`), for then their next transaction is
    of another epoch."""
    for _ in range(4):
        # The expiry of the session would be a write of the others.
        ensemble = Ensemble(kinds, extra=[f"maxSessionTimeout={IDLE_MS}"])
        try:
            ensemble.start_led_by_3()
            client = Client(ensemble.client(3), timeout_ms=IDLE_MS)
            for number in range(20):
                client.create(f"/kept-{number}", b"x" * number)
            ensemble.trees()
            for id in (1, 2):
                ensemble.kill(id)
            try:
                for number in range(20):
                    client.send(CREATE, text(f"/cut-{number}") + text(b"y") + OPEN_ACL + struct.pack(">i", 0), 1000 + number)
            except OSError:
                pass  # it has seen that it is alone, and hung up; what it took before is in its log
            time.sleep(0.15)
            ensemble.kill(3)
            if not ensemble.has_logged(3, "/cut-3"):
                continue  # it had seen already that it is alone, and took nothing
            ensemble.start(1, 2)
            leader = ensemble.leader()
            for number in range(after):
                Client(ensemble.client(leader)).create(f"/after-{number}")
            ensemble.start(3)
            ensemble.leader()
            tree = ensemble.trees()
            assert "/kept-19" in tree and tree.count("/after-") == after and "/cut-" not in tree, tree
            assert after or not ensemble.has_logged(3, "/cut-"), "the log still has what was cut"
            # From its own files.
            ensemble.kill(3, signal.SIGTERM)
            ensemble.start(3)
            ensemble.leader()
            assert ensemble.trees() == tree
            return f"{kinds[leader]} had {kinds[3]} take them back"
        finally:
            ensemble.end()
    raise AssertionError("the leader never had a write of its own in its log")


def gauge(ensemble, id, name):
    lines = [line.split("\t") for line in word(ensemble.client(id), "mntr").splitlines() if "\t" in line]
    return sum(int(float(value)) for key, value in lines if key == name)


def everything_is_copied(kinds):
    """A member was away for more than the leader keeps, and the leader may not use its log files."""
    ensemble = Ensemble(kinds, extra=["snapshotSizeFactor=-1"])
    try:
        ensemble.start_led_by_3()
        Client(ensemble.client(3)).create("/first")
        ensemble.trees()
        ensemble.kill(1)
        load = Load(ensemble, "load")
        load.start()
        while len(load.acknowledged) < 800:
            time.sleep(0.1)
        before = gauge(ensemble, 3, "zk_snap_count")
        ensemble.start(1)
        assert ensemble.leader() == 3
        sent = gauge(ensemble, 3, "zk_snap_count") - before
        assert sent == 1, f"{sent} snapshots were sent"
        acknowledged = load.finish()
        nodes = check_everything(ensemble, acknowledged)
        # From its own files, which begin with what was sent; where there are both kinds, the other server goes on with them.
        ensemble.kill(1)
        ensemble.kinds = {**kinds, 1: kinds[3]}
        ensemble.start(1)
        ensemble.leader()
        assert check_everything(ensemble, acknowledged) == nodes
        return f"{nodes} nodes from {kinds[3]} to {kinds[1]}"
    finally:
        ensemble.end()


def paths(*all):
    return struct.pack(">i", len(all)) + b"".join(text(path) for path in all)


def watches_move(kinds):
    """A session moves to another member, in turn to each: its ephemeral stays, what it missed is told, its watches go on."""
    ensemble = Ensemble(kinds)
    try:
        ensemble.start_led_by_3()
        ids = list(kinds)
        for one, other in zip(ids, ids[1:] + ids[:1]):
            writer = Client(ensemble.client(next(id for id in ids if id not in (one, other))), timeout_ms=20000)
            base = f"/from-{one}-to-{other}"
            for path in ("", "/data", "/kids", "/always", "/below", "/untouched"):
                writer.create(base + path)
            first = Client(ensemble.client(one), timeout_ms=20000)
            first.sync()
            first.create(f"{base}/ephemeral", b"", 1)
            for path in (f"{base}/data", f"{base}/untouched"):
                first.call(4, text(path) + b"\1")
            error_of(lambda: first.call(3, text(f"{base}/absent") + b"\1"))
            first.call(8, text(f"{base}/kids") + b"\1")
            first.call(ADD_WATCH, text(f"{base}/always") + struct.pack(">i", 0))
            first.call(ADD_WATCH, text(f"{base}/below") + struct.pack(">i", 1))
            seen = first.zxid
            first.drop()
            writer.set(f"{base}/data", b"1")
            writer.create(f"{base}/absent")
            writer.create(f"{base}/kids/one")
            second = Client(ensemble.client(other), session=first.session, password=first.password, timeout_ms=20000)
            assert second.session == first.session
            second.sync()
            lists = (paths(f"{base}/data", f"{base}/untouched"), paths(f"{base}/absent"), paths(f"{base}/kids"),
                     paths(f"{base}/always"), paths(f"{base}/below"))
            second.call(SET_WATCHES2, struct.pack(">q", seen) + b"".join(lists), xid=-8)
            missed = [(DATA_CHANGED, "/data"), (CREATED, "/absent"), (CHILDREN_CHANGED, "/kids")]
            assert sorted(second.events) == sorted((kind, base + path) for kind, path in missed), second.events
            second.events.clear()
            for path in ("/data", "/untouched", "/untouched", "/always", "/always"):
                writer.set(base + path, b"2")
            writer.create(f"{base}/below/deep")
            writer.create(f"{base}/kids/two")
            second.sync()
            told = [(DATA_CHANGED, "/untouched"), (DATA_CHANGED, "/always"), (DATA_CHANGED, "/always"),
                    (CREATED, "/below/deep")]
            assert second.events == [(kind, base + path) for kind, path in told], second.events
            assert second.exists(f"{base}/ephemeral")
            second.end()
            writer.sync()
            assert writer.exists(f"{base}/ephemeral") is None
            writer.end()
        ensemble.trees()
        return f"{len(ids)} moves"
    finally:
        ensemble.end()


def quotas_and_reaping(kinds):
    """Quotas are counted and refused, TTL nodes and containers reaped, whoever leads and whoever is asked."""
    ensemble = Ensemble(kinds, extra=["extendedTypesEnabled=true", "enforceQuota=true"])
    ensemble.environment["JVMFLAGS"] = "-Dznode.container.checkIntervalMs=300"
    try:
        ensemble.start_led_by_3()
        clients = {id: Client(ensemble.client(id), timeout_ms=20000) for id in kinds}
        for id, client in clients.items():
            client.sync()
            top, quota = f"/q{id}", f"/zookeeper/quota/q{id}"
            client.create(top)
            client.create(quota)
            client.create(f"{quota}/zookeeper_limits", b"count=2,bytes=-1=;byteHardLimit=10;countHardLimit=3")
            client.create(f"{quota}/zookeeper_stats", b"count=0,bytes=0")
            client.create(f"{top}/a", b"1234")
            client.create(f"{top}/b", b"")
            # The leader judges by its own tree, and one of Java may apply later than the member that has answered.
            while not clients[3].exists(f"{top}/b"):
                time.sleep(0.01)
            assert error_of(lambda: client.create(f"{top}/c")) == QUOTA_EXCEEDED
            assert error_of(lambda: client.set(f"{top}/b", b"1234567")) == QUOTA_EXCEEDED
            client.set(f"{top}/b", b"123456")
        counted = set()
        for client in clients.values():
            client.sync()
            counted |= {client.get(f"/zookeeper/quota/q{id}/zookeeper_stats") for id in kinds}
        assert len(counted) == 1 and counted.pop().startswith(b"count=3,bytes=10"), counted
        for id, client in clients.items():
            client.call(CREATE_CONTAINER, text(f"/container{id}") + text(b"") + OPEN_ACL + struct.pack(">i", 4))
            client.create(f"/container{id}/child")
            client.delete(f"/container{id}/child")
            client.call(CREATE_TTL, text(f"/short{id}") + text(b"") + OPEN_ACL + struct.pack(">iq", 5, 300))
            client.call(CREATE_TTL, text(f"/long{id}") + text(b"") + OPEN_ACL + struct.pack(">iq", 5, 600_000))
            assert client.exists(f"/short{id}") or client.exists(f"/long{id}")
        end = time.time() + 15
        left = sorted(["zookeeper"] + [f"{kind}{id}" for id in kinds for kind in ("long", "q")])
        while any(client.children("/") != left for client in clients.values()):
            assert time.time() < end, f"{[client.children('/') for client in clients.values()]}"
            time.sleep(0.2)
        ensemble.trees()
        return f"{ensemble.kinds[ensemble.leader()]} led"
    finally:
        ensemble.end()


def groups_and_weights(kinds):
    """Five members in three groups, the third member without weight. Two whole groups are a quorum with three members alive
    and one group is none with as many; who weighs nothing never leads."""
    lines = ["group.1=1:2:3", "group.2=4", "group.3=5"] + [f"weight.{id}={0 if id == 3 else 1}" for id in kinds]
    ensemble = Ensemble(kinds, extra=lines)
    try:
        ensemble.start()
        leaders = [ensemble.leader()]
        Client(ensemble.client(1)).create("/all")
        for id in (1, 2):
            ensemble.kill(id)
        leaders.append(ensemble.leader())
        Client(ensemble.client(3)).create("/two-groups")
        ensemble.start(1, 2)
        leaders.append(ensemble.leader())
        for id in (4, 5):
            ensemble.kill(id)
        time.sleep(4)
        end = time.time() + 4
        while time.time() < end:
            assert set(ensemble.modes().values()) == {""}, f"one group of three serves: {ensemble.modes()}"
            time.sleep(0.2)
        ensemble.start(4)
        leaders.append(ensemble.leader())
        Client(ensemble.client(2)).create("/again")
        ensemble.start(5)
        leaders.append(ensemble.leader())
        tree = ensemble.trees()
        assert all(path in tree for path in ("/all", "/two-groups", "/again")), tree
        assert 3 not in leaders, f"a member without weight has led: {leaders}"
        return f"led by {leaders}"
    finally:
        ensemble.end()


def written_alone(ensemble, id, path, seconds):
    """Whether the only member that runs acknowledges a write within this time."""
    end = time.time() + seconds
    while time.time() < end:
        try:
            Client(ensemble.client(id), wait=2).create(path)
            return True
        except ZkError as error:
            if error.code == NODE_EXISTS:
                return True  # by an attempt whose answer was lost
        except OSError:
            pass
        time.sleep(0.1)
    return False


def two_with_an_oracle(kinds):
    """Of two members one dies, and comes back. The other one goes on alone when its oracle says 1, and never when it says 0,
    whether it led or followed."""
    ensemble = Ensemble(kinds)

    def oracles_say(*words):
        for id, word_ in zip(kinds, words):
            with open(f"{ensemble.folder}/{id}/oracle", "w") as file:
                file.write(word_)
    try:
        for id in kinds:
            with open(f"{ensemble.folder}/{id}/zoo.cfg", "a") as file:
                file.write(f"oraclePath={ensemble.folder}/{id}/oracle\n")
        oracles_say("0", "0")
        ensemble.start()
        leader, acknowledged, story = ensemble.leader(), [], []
        for words, dies in [("10", 2), ("10", 2), ("01", 2), ("01", 1), ("01", 2)]:
            left = 3 - dies
            may, path = words[left - 1] == "1", f"/alone-{len(story)}"
            oracles_say(*words)
            story.append(f"{'leads' if left == leader else 'follows'} and {'goes on' if may else 'waits'}")
            ensemble.kill(dies)
            # To notice takes the leader half a tick, and a follower an election.
            assert written_alone(ensemble, left, path, 30 if may else 6) == may, f"step {len(story)}, oracles {words}: member {left} " \
                f"{story[-1]}, and does not. {ensemble.modes()} {ensemble.tail(left)}"
            acknowledged += [path] if may else []
            ensemble.start(dies)
            leader = ensemble.leader()
            check_everything(ensemble, acknowledged)
        return f"who is left {', '.join(story)}"
    finally:
        ensemble.end()


class Observed(Ensemble):
    """Three voters with an address each, since all of them serve observers on one port number, and a fourth member that
    observes."""

    def __init__(self, kinds):
        super().__init__(kinds, extra=[f"maxSessionTimeout={IDLE_MS}"])
        port = free_ports(1)[0]
        for id in kinds:
            with open(f"{self.folder}/{id}/zoo.cfg") as file:
                config = file.read()
            for n, p in self.ports.items():
                config = config.replace(f"server.{n}=127.0.0.1:{p[1]}", f"server.{n}=127.0.0.{n}:{p[1]}")
            last = f"127.0.0.4:{self.ports[4][1]}:{self.ports[4][2]}"
            config = config.replace(f"{last}:participant", f"{last}:observer")
            config += f"observerMasterPort={port}\nobserver.election.DelayMs=0\n" + ("peerType=observer\n" if id == 4 else "")
            with open(f"{self.folder}/{id}/zoo.cfg", "w") as file:
                file.write(config)

    def observed(self, patience=40):
        """Waits until the observer serves, and returns by whom it learns: the voters say how many observers they have."""
        end, found, roles = time.time() + patience, {}, {}
        while time.time() < end:
            roles = self.modes()
            found = {id: gauge(self, id, "zk_synced_observers") for id in roles if id != 4}
            if all(roles.values()) and roles[4] == "observer" and sorted(found.values())[-1:] == [1]:
                return next(id for id, count in found.items() if count == 1)
            time.sleep(0.1)
        raise AssertionError(f"{roles} {found}\n" + "\n".join(self.tail(id) for id in self.kinds))


def strangers_knock(ensemble, master):
    """What is no observer's greeting is sent away by a follower; an observer that nobody has configured is let in."""
    with open(f"{ensemble.folder}/{master}/zoo.cfg") as file:
        port = next(int(line.split("=")[1]) for line in file if line.startswith("observerMasterPort="))

    def packet(kind, data):
        return struct.pack(">iqi", kind, 0, len(data)) + data + struct.pack(">i", -1)

    def answer(data):
        with socket.create_connection((f"127.0.0.{master}", port), timeout=5) as knocking:
            knocking.sendall(data)
            try:
                return knocking.recv(4096)
            except ConnectionResetError:
                return b""
    info = struct.pack(">qiq", 77, 0x10000, 0)
    for data in (packet(11, info), packet(18, b"\0\0\0\1"), packet(16, info[:12] + struct.pack(">q", 1 << 40)),
                 b"GET / HTTP/1.1\r\n\r\n"):
        assert answer(data) == b"", f"{data!r} got an answer"
    assert answer(packet(16, info))[:4] == struct.pack(">i", 17), "an observer of a new id got no LEADERINFO"


def late_words(ensemble, master, turn):
    """A client has gone from the observer to the follower that it learns from, and a write comes late by its old connection. The leader
    takes both for clients of that follower, so the follower has to refuse it. One of the original lets it pass."""
    old = Client(ensemble.client(4), timeout_ms=8000)
    new = Client(ensemble.client(master), timeout_ms=8000, session=old.session, password=old.password)
    try:
        old.create(f"/late-{turn}")
        answer = "taken"
    except (ConnectionError, ZkError) as error:
        answer = repr(error)
    new.sync()
    if ensemble.kinds[master] == "ox":
        assert answer != "taken" and not new.exists(f"/late-{turn}"), answer
    new.end()


def observer_master(kinds):
    """An observer learns from a follower, its clients write, sync, move there and back; then that follower is killed."""
    ensemble = Observed(kinds)
    try:
        ensemble.start(3, 2)
        assert ensemble.leader() == 3
        Client(ensemble.client(3)).create("/before", b"1")
        ensemble.start(1)
        ensemble.leader()
        ensemble.start(4)
        masters = []
        client = None
        for turn in range(3):
            master = ensemble.observed()
            assert master != 3, "the observer learns from the leader"
            strangers_knock(ensemble, master)
            late_words(ensemble, master, turn)
            masters.append(master)
            if client is None:
                client = Client(ensemble.client(4), timeout_ms=IDLE_MS)
                session, password = client.session, client.password
                client.create("/ephemeral", b"", 1)
            else:
                client = Client(ensemble.client(4), timeout_ms=IDLE_MS, session=session, password=password)
                assert client.session == session, "the session was not revalidated by way of the follower"
            direct = Client(ensemble.client(3), timeout_ms=IDLE_MS)
            for number in range(20):
                direct.create(f"/direct-{turn}-{number}", b"y" * number)
                client.sync()
                assert client.exists(f"/direct-{turn}-{number}"), "a sync by way of a follower did not show the latest"
                client.create(f"/observed-{turn}-{number}", b"x" * number)
                assert client.get(f"/observed-{turn}-{number}") == b"x" * number
            assert direct.exists("/ephemeral")
            # Pings alone must keep the session: they travel by the follower.
            if turn == 0:
                pinging = Client(ensemble.client(4), timeout_ms=8000)
                pinging.create("/pinging", b"", 1)
                for _ in range(20):
                    time.sleep(0.5)
                    pinging.ping()
                assert direct.exists("/pinging"), "a session whose client pings has expired"
                pinging.end()
            ensemble.trees()
            if turn < 2:
                moved = Client(ensemble.client(3), timeout_ms=IDLE_MS, session=session, password=password)
                moved.sync()
                assert moved.exists("/ephemeral")
                moved.drop()
                ensemble.kill(master)
                time.sleep(1)
                ensemble.start(master)
                direct.end()
                ensemble.observed()
        # Away for a while: it gets in step from the follower.
        ensemble.kill(4)
        for number in range(30):
            direct.create(f"/away-{number}")
        ensemble.start(4)
        master = ensemble.observed()
        ensemble.trees()
        return f"{kinds[4]} observed by way of {[kinds[master] for master in masters + [master]]}, {kinds[3]} led"
    finally:
        ensemble.end()


def syncs_between_writes(kinds):
    """Requests of a client that does not wait, through a follower: many are committed at once, and the answers to syncs come
    from the leader by themselves. They keep the order of the requests, and each read shows the write in front of it."""
    ensemble = Ensemble(kinds)
    try:
        ensemble.start_led_by_3()
        count = 0
        for id in (1, 2):
            client = Client(ensemble.client(id), timeout_ms=20000, wait=20)
            client.create(f"/of-{id}")
            for turn in range(20):
                asked = []
                for number in range(100):
                    count += 1
                    value = str(turn * 100 + number).encode()
                    asked += [("write", value), ("sync", None), ("read", value)]
                for at, (what, value) in enumerate(asked):
                    path = text(f"/of-{id}")
                    body = {"write": path + text(value or b"") + struct.pack(">i", -1), "sync": path, "read": path + b"\0"}[what]
                    client.send({"write": SET_DATA, "sync": SYNC, "read": GET_DATA}[what], body, 1000 + at)
                for at, (what, value) in enumerate(asked):
                    answer = client.frame()
                    xid, _, error = struct.unpack_from(">iqi", answer)
                    assert (xid, error) == (1000 + at, 0), f"the answer to {xid - 1000} (error {error}) where {at}, a {what}, is next"
                    assert what != "read" or answer[20:20 + len(value)] == value, f"{answer[16:]} where {value} was written"
            client.end()
        ensemble.trees()
        return f"{count} writes with a sync and a read behind each, through {kinds[1]} and {kinds[2]}, {kinds[3]} led"
    finally:
        ensemble.end()


def unfit_requests(kinds):
    """What a client may say to a follower, and no leader of the original survives: a request that cannot be read is given the number of a
    transaction and is none, so that nothing is committed any more; a lifetime for a node that has none ends every server."""
    ensemble = Ensemble(kinds)
    try:
        ensemble.start_led_by_3()
        client = Client(ensemble.client(1), timeout_ms=20000)
        part = struct.pack(">ibi", CREATE, 0, -1)
        for op, body, expected in [
            (SET_DATA, b"abc", -5), (14, part + text("/a") + text(b"") + struct.pack(">ii", -1, 0) + struct.pack(">ibi", -1, 1, -1), -5),
            (CREATE_TTL, text("/a") + text(b"") + OPEN_ACL + struct.pack(">iq", 0, -1), -8),
        ]:
            client.create(f"/before{op}")
            assert error_of(lambda: client.call(op, body)) == expected
            for id in kinds:
                Client(ensemble.client(id), timeout_ms=10000).create(f"/after{op}-{id}")
        assert ensemble.leader() == 3
        ensemble.trees()
        return f"through {kinds[1]}, {kinds[3]} led"
    finally:
        ensemble.end()


FIVE_MIXED, FIVE_JAVA = {1: "ox", 2: "java", 3: "ox", 4: "java", 5: "ox"}, {id: "java" for id in range(1, 6)}
# A SNAP sync and a TRUNC sync between the two implementations, and a client that moves between them.
MIXED_IN_CI = {"java-leads-everything-is-copied", "ox-leads-log-is-cut", "java-leads-syncs-between-writes", "ox-leads-watches-move"}
test = scenarios([
    (f"{who}-{name}", run, kinds, *([] if f"{who}-{name}" in MIXED_IN_CI else marks))
    for name, run in [
        ("log-is-cut", lambda kinds: taken_back(kinds, 0)), ("leader-is-overruled", lambda kinds: taken_back(kinds, 3)), ("everything-is-copied", everything_is_copied), ("watches-move", watches_move),
        ("quotas-and-reaping", quotas_and_reaping), ("syncs-between-writes", syncs_between_writes),
    ]
    for who, kinds, *marks in [("java", JAVA3, ONLY_JAVA), ("ox", OX3), ("java-leads", JAVA_LEADS, MORE_JAVA), ("ox-leads", OX_LEADS, MORE_JAVA)]
] + [
    (f"{who}-groups-and-weights", groups_and_weights, kinds, *marks)
    for who, kinds, *marks in [("java", FIVE_JAVA, ONLY_JAVA), ("mixed", FIVE_MIXED, MORE_JAVA)]
] + [
    (f"{who}-observer-master", observer_master, dict(enumerate(kinds, 1)), *marks)
    for who, kinds, *marks in [("java", ["java"] * 4, ONLY_JAVA), ("ox", ["ox"] * 4), ("java-observes", ["ox", "ox", "java", "java"], MORE_JAVA),
                       ("ox-observes", ["java", "java", "ox", "ox"], MORE_JAVA),
                       # With servers of the line before, 3.8.
                       ("java38-observes", ["ox", "ox", "java38", "java38"], OTHER_JAVA),
                       ("ox-observes-java38", ["java38", "java38", "ox", "ox"], OTHER_JAVA)]
] + [
    (f"{who}-log-is-cut", lambda kinds: taken_back(kinds, 0), kinds, OTHER_JAVA)
    for who, kinds in [("java38-by-ox", {1: "ox", 2: "ox", 3: "java38"}), ("ox-by-java38", {1: "java38", 2: "java38", 3: "ox"})]
] + [
    ("ox-unfit-requests", unfit_requests, OX3),
    ("java-leads-unfit-requests", unfit_requests, {1: "ox", 2: "java", 3: "java"}),
    ("java38-watches-move", watches_move, {1: "ox", 2: "java38", 3: "ox"}, OTHER_JAVA),
    ("java38-leads-watches-move", watches_move, {1: "ox", 2: "ox", 3: "java38"}, OTHER_JAVA),
] + [
    (f"{who}-two-with-an-oracle", two_with_an_oracle, dict(enumerate(kinds, 1)), *marks)
    for who, kinds, *marks in [("ox", ["ox", "ox"]), ("java-first", ["java", "ox"], MORE_JAVA), ("ox-first", ["ox", "java"], MORE_JAVA),
                               ("java", ["java", "java"], ONLY_JAVA)]
])
