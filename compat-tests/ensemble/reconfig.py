"""Ensembles whose members change while they run, of Oxkeepers or mixed with Apache's server."""

import os
import signal
import socket
import struct
import time

import pytest
from harness.client import Client, ZkError, mode, text
from harness.ensemble import IDLE_MS, REPLY_SECONDS, SETTINGS, Ensemble
from harness.faults import freeze
from harness.load import Load, check_everything
from harness.scenarios import MORE_JAVA, ONLY_JAVA, OTHER_JAVA, scenarios
from harness.server import wait_for
from lib.free_ports import free_ports

NO_QUORUM, IN_PROGRESS, BAD_VERSION = -13, -14, -103


class Dynamic(Ensemble):
    """Each member starts with the list of members it is told."""

    def __init__(self, kinds, extra=()):
        super().__init__(kinds)
        self.extra = list(extra)

    def line(self, id, role="participant", ports=None):
        client, quorum, election = ports or self.ports[id]
        return f"server.{id}=127.0.0.1:{quorum}:{election}:{role};127.0.0.1:{client}"

    def write(self, id, listed, extra=()):
        self.members[id].configure({**SETTINGS, "clientPort": None}, "reconfigEnabled=true", "skipACL=yes", "# a remark",
                                   *self.extra, *extra, *listed)

    def wait(self, id, *roles, patience=40):
        end = time.time() + patience
        while mode(self.client(id)) not in roles:
            if time.time() > end:
                raise AssertionError(f"member {id} is {mode(self.client(id))!r} and not {roles}: {self.modes()}\n" +
                                     "\n".join(self.tail(n) for n in self.processes))
            assert self.processes[id].poll() is None, f"member {id} has ended: {self.tail(id)}"
            time.sleep(0.1)

    def wait_for_roles(self, voters, observers=(), patience=40):
        """One of the voters leads, the others follow, the observers observe."""
        end = time.time() + patience
        while True:
            modes = self.modes()
            found = sorted(modes[id] for id in voters)
            if found == ["follower"] * (len(voters) - 1) + ["leader"] and all(modes[id] == "observer" for id in observers):
                return next(id for id in voters if modes[id] == "leader")
            if time.time() > end:
                raise AssertionError(f"roles: {modes}\n" + "\n".join(self.tail(id) for id in self.processes))
            time.sleep(0.1)

    def reconfig(self, through, joining=None, leaving=None, members=None, version=-1, patience=30):
        """Asks until a quorum of the new members is in step; returns the new configuration."""
        end, lost = time.time() + patience, False
        while True:
            try:
                client = Client(self.client(through), wait=10)
                answer = client.call(16, text(joining) + text(leaving) + text(members) + struct.pack(">q", version))
                length = struct.unpack_from(">i", answer)[0]
                return answer[4:4 + length].decode()
            except ZkError as error:
                if error.code == BAD_VERSION and lost:
                    # It was done, and the member that was asked took up its new part before it could answer.
                    return client.get("/zookeeper/config").decode()
                if error.code not in (NO_QUORUM, IN_PROGRESS) or time.time() > end:
                    raise
            except OSError:
                lost = True
                if time.time() > end:
                    raise
            time.sleep(0.2)

    def agree(self, *ids, patience=20):
        """All have the same configuration in the tree, and in their files."""
        end = time.time() + patience
        while True:
            try:
                texts = {id: Client(self.client(id)).get("/zookeeper/config").decode() for id in ids}
                version = next(iter(texts.values())).rsplit("version=", 1)[1]
                if len({tuple(sorted(found.split("\n"))) for found in texts.values()}) == 1 and \
                        all(self.on_disk(id, found) for id, found in texts.items()):
                    return version
                problem = f"{texts} and on disk {[os.listdir(f'{self.folder}/{id}') for id in ids]}"
            except (OSError, ZkError) as error:
                problem = error
            if time.time() > end:
                raise AssertionError(f"no agreement: {problem}\n" + "\n".join(self.tail(id) for id in self.processes))
            time.sleep(0.2)

    def on_disk(self, id, config):
        lines, version = config.split("\n")[:-1], config.rsplit("version=", 1)[1]
        home = f"{self.folder}/{id}"
        with open(f"{home}/zoo.cfg") as file:
            static = file.read()
        dynamic = f"{home}/zoo.cfg.dynamic.{version}"
        if f"dynamicConfigFile={dynamic}\n" not in static or "server." in static or not os.path.exists(dynamic):
            return False
        with open(dynamic) as file:
            return file.read() == "\n".join(sorted(lines)) and not os.path.exists(f"{home}/zoo.cfg.dynamic.next")


def refused(ensemble, through, joining, error):
    """It is not even proposed."""
    try:
        Client(ensemble.client(through)).call(16, text(joining) + text(None) + text(None) + struct.pack(">q", -1))
    except ZkError as refusal:
        assert refusal.code == error, f"{joining}: {refusal}"
        return
    raise AssertionError(f"{joining} was taken")


def watched(ensemble, through):
    """A client with a watch on the configuration."""
    client = Client(ensemble.client(through), timeout_ms=IDLE_MS)
    client.call(4, text("/zookeeper/config") + b"\1")
    return client


def clients_write_on(kinds):
    """A follower that is removed and added again goes on following. Its clients keep their connections."""
    with Dynamic(kinds) as ensemble:
        for id in kinds:
            ensemble.write(id, [ensemble.line(n) for n in kinds])
        ensemble.start_led_by_3()

        clients = []
        for change in {"leaving": "1"}, {"joining": ensemble.line(1)}:
            clients.append(Client(ensemble.client(1), timeout_ms=IDLE_MS, wait=REPLY_SECONDS))
            ensemble.reconfig(3, **change)
            paths = [client.create("/written-", flags=2) for client in clients]
        return f"{len(paths)} clients"


def one_three_five_three(kinds):
    """From one server to five and back to three, under load; at the end the leader is removed."""
    # The session is not heard until the end. No member falls silent here, so syncLimit is the usual 10 s.
    ensemble = Dynamic(kinds, ["standaloneEnabled=false", f"maxSessionTimeout={IDLE_MS}", "syncLimit=20"])
    try:
        ensemble.write(1, [ensemble.line(1)])
        ensemble.start(1)
        ensemble.wait(1, "leader")
        watcher = watched(ensemble, 1)
        session = Client(ensemble.client(1), timeout_ms=IDLE_MS)
        session.create("/ephemeral", b"", 1)
        load = Load(ensemble, "grow")
        load.start()
        members = [1]
        for id in list(kinds)[1:]:
            ensemble.write(id, [ensemble.line(n) for n in members] + [ensemble.line(id)])
            ensemble.start(id)
            # It is in nobody's list, and follows without a vote.
            ensemble.wait(id, "follower")
            if len(members) >= 3:
                # Those who vote are a quorum of the next configuration too; with fewer it must follow to be counted.
                ensemble.reconfig(members[0], joining=ensemble.line(id, "observer"))
                ensemble.wait_for_roles(members, [id])
            elif len(members) == 1:
                refused(ensemble, 1, "server.9=127.0.0.1:1:2:participant;3", NO_QUORUM)
            ensemble.reconfig(id, joining=ensemble.line(id))
            members.append(id)
            ensemble.wait_for_roles(members)
            ensemble.agree(*members)
        event = struct.unpack_from(">iqiii", watcher.frame())
        assert event[0] == -1 and event[3] == 3, f"the watch on the configuration was told {event}"
        leader = ensemble.wait_for_roles(members)
        leaving = [id for id in members if id != leader][:2]
        ensemble.reconfig(leader, leaving=",".join(map(str, leaving)))
        members = [id for id in members if id not in leaving]
        ensemble.agree(*members)
        for id in leaving:
            ensemble.kill(id)
        assert ensemble.wait_for_roles(members) == leader
        ensemble.reconfig(leader, leaving=str(leader))
        rest = [id for id in members if id != leader]
        began = time.time()
        second = ensemble.wait_for_roles(rest)
        took = time.time() - began
        ensemble.agree(*rest)
        ensemble.wait(leader, "follower")
        ensemble.kill(leader)
        session = Client(ensemble.client(second), session=session.session, password=session.password, wait=REPLY_SECONDS)
        assert session.exists("/ephemeral"), "the session is lost"
        nodes = check_everything(ensemble, load.finish())
        # What is on disk is enough to begin again.
        for id in rest:
            ensemble.kill(id)
        ensemble.start(*rest)
        ensemble.wait_for_roles(rest)
        ensemble.agree(*rest)
        check_everything(ensemble, load.acknowledged)
        return f"handed over in {took:.1f} s, {len(load.acknowledged)} acknowledged, {nodes} nodes"
    finally:
        ensemble.end()


def voting(kinds, extra=()):
    """All of `kinds` vote and are in step. Of three, the third leads."""
    ensemble = Dynamic(kinds, extra)
    for id in kinds:
        ensemble.write(id, [ensemble.line(n) for n in kinds])
    if len(kinds) == 3:
        ensemble.start_led_by_3()
    else:
        ensemble.start()
        ensemble.wait_for_roles(list(kinds))
    ensemble.agree(*kinds)
    return ensemble


def ports_change(kinds):
    """Every member moves to other ports, one after the other, the leader last; clients come along."""
    ensemble = voting(kinds)
    try:
        load = Load(ensemble, "move")
        load.start()
        leader = ensemble.leader()
        kept = {}
        for id in [id for id in kinds if id != leader] + [leader]:
            kept[id] = Client(ensemble.client(id), timeout_ms=20000)
            ports = free_ports(3)
            ensemble.reconfig(leader, joining=ensemble.line(id, ports=ports))
            ensemble.ports[id][:] = ports
            leader = ensemble.wait_for_roles(list(kinds))
            ensemble.agree(*kinds)
        nodes = check_everything(ensemble, load.finish())
        for id in list(kinds):
            ensemble.kill(id)
        ensemble.start()
        ensemble.wait_for_roles(list(kinds))
        check_everything(ensemble, load.acknowledged)
        return f"{len(load.acknowledged)} acknowledged, {nodes} nodes"
    finally:
        ensemble.end()


def roles_change(kinds):
    """A voter becomes an observer and a voter again; whole lists; what is refused; the leader as an observer."""
    ensemble = voting(kinds)
    try:
        leader = ensemble.leader()
        one, other = [id for id in kinds if id != leader]
        version = int(ensemble.agree(*kinds), 16)
        try:
            ensemble.reconfig(leader, leaving=str(one), version=version - 1)
            raise AssertionError("an old version was accepted")
        except ZkError as error:
            assert error.code == BAD_VERSION, error.code
        ensemble.reconfig(one, joining=ensemble.line(one, "observer"), version=version)
        ensemble.wait_for_roles([leader, other], [one])
        ensemble.agree(*kinds)
        ensemble.reconfig(other, members=",".join(ensemble.line(id) for id in kinds))
        assert ensemble.wait_for_roles(list(kinds)) == leader
        ensemble.agree(*kinds)
        ensemble.reconfig(leader, joining=ensemble.line(leader, "observer"))
        ensemble.wait_for_roles([one, other], [leader])
        ensemble.agree(*kinds)
        client = Client(ensemble.client(leader))
        client.create("/through-the-old-leader")
        check_everything(ensemble, ["/through-the-old-leader"])
        return f"{version:x} was the first version"
    finally:
        ensemble.end()


def killed_between(kinds):
    """The leader dies right after it was asked: the new leader finishes what was proposed, or forgets it; never half."""
    ensemble = voting(kinds)
    try:
        load = Load(ensemble, "killed")
        load.start()
        outcomes = []
        for round in range(3):
            leader = ensemble.leader()
            one = next(id for id in kinds if id != leader)
            client = Client(ensemble.client(leader))
            role = "observer" if round % 2 == 0 else "participant"
            body = text(ensemble.line(one, role)) + text(None) + text(None) + struct.pack(">q", -1)
            client.send(16, body)
            time.sleep(0.004 * round)
            ensemble.kill(leader)
            time.sleep(0.5)
            ensemble.start(leader)
            # Whatever became of it, all end up in one configuration.
            version = None
            for _ in range(60):
                try:
                    version = ensemble.agree(*kinds, patience=1)
                    break
                except AssertionError:
                    pass
            assert version, ensemble.agree(*kinds)
            config = Client(ensemble.client(leader)).get("/zookeeper/config").decode()
            observers = [id for id in kinds if f"server.{id}=" in config and f":observer;127.0.0.1:{ensemble.client(id)}" in config]
            voters = [id for id in kinds if id not in observers]
            ensemble.wait_for_roles(voters, observers)
            outcomes.append(len(observers))
            if observers:
                ensemble.reconfig(voters[0], members=",".join(ensemble.line(id) for id in kinds))
                ensemble.wait_for_roles(list(kinds))
        nodes = check_everything(ensemble, load.finish())
        return f"observers after each kill {outcomes}, {len(load.acknowledged)} acknowledged, {nodes} nodes"
    finally:
        ensemble.end()


def joins_while_proposed(kinds):
    """A member comes back while a reconfiguration that takes its vote is proposed and cannot be committed: it has its vote until then."""
    ensemble = voting(kinds, ["syncLimit=120", f"maxSessionTimeout={IDLE_MS}"])
    try:
        leader = ensemble.leader()
        back, stopped, *others = [id for id in kinds if id != leader]
        before = ensemble.agree(*kinds)
        ensemble.kill(back)
        stopped_process = ensemble.processes[stopped]
        client = Client(ensemble.client(leader), IDLE_MS, wait=40)
        freeze(stopped_process)
        try:
            body = text(None) + text(None) + \
                text(",".join(ensemble.line(id, "participant" if id in (leader, stopped) else "observer") for id in kinds)) + \
                struct.pack(">q", -1)
            client.send(16, body)
            time.sleep(0.5)
            ensemble.start(back)
            ensemble.wait(back, "follower")
            # Writes wait behind it, a session among them: so its files are asked.
            with open(f"{ensemble.folder}/{back}/zoo.cfg") as file:
                assert f".dynamic.{before}" in file.read(), "the proposed configuration is in force"
            assert os.path.exists(f"{ensemble.folder}/{back}/zoo.cfg.dynamic.next"), "the proposed configuration is not kept"
        finally:
            stopped_process.send_signal(signal.SIGCONT)
        ensemble.wait_for_roles([leader, stopped], [back, *others])
        after = ensemble.agree(*kinds)
        assert after != before
        return f"version {before} until its commit, then {after}"
    finally:
        ensemble.end()


def stops_while_proposed(kinds, heard=True):
    """Both voters are killed while a vote for member 3 is proposed, and one of them or both have it in their log: somebody leads again,
    and finishes it."""
    ensemble = Dynamic(kinds, ["syncLimit=30", "standaloneEnabled=false"])
    try:
        for id in kinds:
            ensemble.write(id, [ensemble.line(n) for n in kinds if n in (1, 2, id)])
        ensemble.start(1, 2)
        leader = ensemble.wait_for_roles([1, 2])
        ensemble.start(3)
        ensemble.wait(3, "follower")
        before = ensemble.agree(1, 2)
        other = 3 - leader
        client = Client(ensemble.client(leader), wait=40)
        freeze(ensemble.processes[other])
        client.send(16, text(ensemble.line(3)) + text(None) + text(None) + struct.pack(">q", -1))

        def has_heard(id):
            return os.path.exists(f"{ensemble.folder}/{id}/zoo.cfg.dynamic.next")
        wait_for(lambda: has_heard(leader) and has_heard(3))
        time.sleep(0.5)
        if heard:
            freeze(ensemble.processes[leader])
            ensemble.processes[other].send_signal(signal.SIGCONT)
            wait_for(lambda: has_heard(other))
            time.sleep(0.5)
        # Member 3 runs on: one of Java's does not start again with the list that its leader gave it, for it is not on it.
        for id in (1, 2):
            ensemble.kill(id)
        proposed = [id for id in kinds if has_heard(id)]
        assert proposed == [id for id in kinds if heard or id != other], f"{proposed} have heard"
        began = time.time()
        ensemble.start(1, 2)
        second = ensemble.wait_for_roles(list(kinds))
        took = time.time() - began
        after = ensemble.agree(*kinds)
        assert after != before
        return f"{leader} led, {second} leads after {took:.1f} s"
    finally:
        ensemble.end()


def stops_before_all_have_heard(kinds):
    """As above, and one of the voters does not know of it."""
    return stops_while_proposed(kinds, heard=False)


def misses_the_hand_over(kinds):
    """The leader becomes an observer, and of the two voters that are left the one that is not to lead on is started again before it
    hears of that. They do not wait for `initLimit`, as the original's do."""
    ensemble = Dynamic(kinds, ["initLimit=600", "syncLimit=30"])
    try:
        for id in kinds:
            ensemble.write(id, [ensemble.line(n) for n in kinds])
        client = Client(ensemble.client(ensemble.start_led_by_3()), wait=40)
        freeze(ensemble.processes[2])
        client.send(16, text(ensemble.line(3, "observer")) + text(None) * 2 + struct.pack(">q", -1))
        wait_for(lambda: ensemble.has_logged(1, ":observer"))
        time.sleep(0.5)
        freeze(ensemble.processes[1])
        ensemble.processes[2].send_signal(signal.SIGCONT)
        time.sleep(0.5)
        ensemble.kill(1)
        began = time.time()
        ensemble.start(1)
        leader = ensemble.wait_for_roles([1, 2], [3])
        took = time.time() - began
        ensemble.agree(*kinds)
        return f"{leader} leads after {took:.1f} s"
    finally:
        ensemble.end()


OX3, OX5 = {id: "ox" for id in (1, 2, 3)}, {id: "ox" for id in (1, 2, 3, 4, 5)}
JAVA_FIRST = {1: "java", 2: "ox", 3: "ox", 4: "java", 5: "ox"}
OX_FIRST = {1: "ox", 2: "java", 3: "java", 4: "ox", 5: "java"}
def hears_a_modest_vote(kinds):
    """What Oxkeeper says first when it votes by a proposed configuration alone: for member 1, with the log that nobody has. A member that
    looks for a leader comes along into that round, and answers with its own candidate and not with that."""
    ensemble = Ensemble(kinds)
    try:
        ensemble.start(1)
        end = time.time() + 60
        while True:
            try:
                link = socket.create_connection(("127.0.0.1", ensemble.ports[1][2]), timeout=10)
                break
            except OSError:
                assert time.time() < end, ensemble.tail(1)
                time.sleep(0.1)
        with link:
            link.sendall(struct.pack(">qq", -65536, 3) + text(f"127.0.0.1:{ensemble.ports[3][2]}"))
            exactly = lambda count: b"".join(iter_exactly(link, count))  # noqa: E731
            members = "".join(f"server.{id}=127.0.0.1:{ports[1]}:{ports[2]}:participant\n" for id, ports in ensemble.ports.items())
            vote = struct.pack(">iqqqqi", 0, 1, 0, 40, -1, 2) + text(f"{members}version=0")
            link.sendall(struct.pack(">i", len(vote)) + vote)
            heard = []
            while not heard or heard[-1][3] < 40:
                assert time.time() < end, heard
                heard.append(struct.unpack_from(">iqqqq", exactly(struct.unpack(">i", exactly(4))[0])))
            state, leader, zxid, round, epoch = heard[-1]
            assert (state, leader, round) == (0, 1, 40) and epoch >= 0, heard
            time.sleep(1)
            assert mode(ensemble.client(1)) == "", "it took that for a vote that makes a quorum"
        return f"{kinds[1]} answers with its own log, epoch {epoch}, in round {round}"
    finally:
        ensemble.end()


def iter_exactly(link, count):
    while count:
        data = link.recv(count)
        assert data, "the member hung up"
        count -= len(data)
        yield data


test = scenarios([
    ("java-hears-a-modest-vote", hears_a_modest_vote, {1: "java", 2: "java", 3: "java"}, ONLY_JAVA),
    ("ox-hears-a-modest-vote", hears_a_modest_vote, OX3),
    ("ox-1-3-5-3", one_three_five_three, OX5, pytest.mark.smoke),
    ("ox-clients-write-on", clients_write_on, OX3),
    ("java-clients-write-on", clients_write_on, {1: "java", 2: "java", 3: "java"}, ONLY_JAVA),
    ("ox-ports-change", ports_change, OX3),
    ("ox-roles-change", roles_change, OX3),
    ("ox-killed-between", killed_between, OX3),
    ("ox-misses-the-hand-over", misses_the_hand_over, OX3),
    ("java-misses-the-hand-over", misses_the_hand_over, {1: "java", 2: "ox", 3: "ox"}, MORE_JAVA),
    ("ox-joins-while-proposed", joins_while_proposed, OX5),
    ("java-joins-while-proposed", joins_while_proposed, {1: "java", 2: "java", 3: "ox", 4: "ox", 5: "ox"}, MORE_JAVA),
    ("ox-stops-while-proposed", stops_while_proposed, OX3),
    ("java-stops-while-proposed", stops_while_proposed, {1: "java", 2: "java", 3: "java"}, ONLY_JAVA),
    ("java-is-to-come", stops_while_proposed, {1: "ox", 2: "java", 3: "java"}, MORE_JAVA),
    ("java-is-to-come-to-ox", stops_while_proposed, {1: "ox", 2: "ox", 3: "java"}, MORE_JAVA),
    ("ox-is-to-come-to-java", stops_while_proposed, {1: "java", 2: "java", 3: "ox"}, MORE_JAVA),
    ("ox-stops-before-all-have-heard", stops_before_all_have_heard, OX3),
    ("java-stops-before-all-have-heard", stops_before_all_have_heard, {1: "java", 2: "java", 3: "java"}, ONLY_JAVA),
    ("java-is-to-come-before-all-have-heard", stops_before_all_have_heard, {1: "ox", 2: "ox", 3: "java"}, MORE_JAVA),
    ("ox-is-to-come-before-all-have-heard", stops_before_all_have_heard, {1: "java", 2: "java", 3: "ox"}, MORE_JAVA),
    ("mixed-1-3-5-3-java-first", one_three_five_three, JAVA_FIRST, MORE_JAVA),
    ("mixed-1-3-5-3-ox-first", one_three_five_three, OX_FIRST, MORE_JAVA),
    ("mixed-ports-change-java-leads", ports_change, {1: "ox", 2: "ox", 3: "java"}, MORE_JAVA),
    ("mixed-ports-change-ox-leads", ports_change, {1: "java", 2: "java", 3: "ox"}, MORE_JAVA),
    ("mixed-roles-change-java-leads", roles_change, {1: "ox", 2: "ox", 3: "java"}, MORE_JAVA),
    ("mixed-roles-change-ox-leads", roles_change, {1: "java", 2: "java", 3: "ox"}),
    # With servers of the line before, 3.8.
    ("java38-leads-roles-change", roles_change, {1: "ox", 2: "ox", 3: "java38"}, OTHER_JAVA),
    ("ox-leads-java38-roles-change", roles_change, {1: "java38", 2: "java38", 3: "ox"}, OTHER_JAVA),
])
