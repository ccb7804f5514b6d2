"""Where members are found: by names whose addresses change, by names that a member itself cannot look up, by IPv6, and by two
addresses of which one is dead.

Names need a mount of their own, dead addresses networks of their own: without root, these
are skipped aloud.
"""

import os
import socket
import subprocess
import time

import pytest
from harness.client import NODE_EXISTS, Client, ZkError
from harness.ensemble import JAVA3, JAVA_LEADS, OX3, OX_LEADS, Ensemble
from harness.hosts import Hosts, obstacle
from harness.load import Load, check_everything
from harness.scenarios import MORE_JAVA, ONLY_JAVA, scenarios


class Named(Ensemble):
    """Members are known by names, and each has a file of names of its own in the place of /etc/hosts."""

    def __init__(self, kinds, extra=()):
        if os.geteuid() != 0 or subprocess.run(["unshare", "-m", "true"], capture_output=True).returncode:
            pytest.skip("a file of names for each member needs root, and mounts of its own")
        super().__init__(kinds, hosts={id: (f"member-{id}.test",) for id in kinds}, extra=extra)
        self.at = {id: f"127.0.0.{id}" for id in kinds}
        for id in kinds:
            self.tell_names(id, kinds)

    def tell_names(self, id, known):
        """Member `id` knows the names of these. Written in place, for the file is mounted."""
        with open(f"{self.folder}/{id}/hosts", "w") as file:
            file.write("127.0.0.1 localhost\n" + "".join(f"{self.at[n]} member-{n}.test\n" for n in known))

    def prefix(self, id):
        # Nobody else is asked for names: a name server that is silent would take seconds.
        mount = 'mount --bind /dev/null /etc/resolv.conf; mount --bind "$0" /etc/hosts && exec "$@"'
        return ["unshare", "-m", "sh", "-c", mount, f"{self.folder}/{id}/hosts"]


def address_changes(kinds):
    """Each member in turn comes back at another address, and its name says so. The others find it: they look names up whenever they
    dial, the election port of who is smaller and the quorum port of who leads."""
    ensemble = Named(kinds)
    try:
        ensemble.start()
        leaders = [ensemble.leader()]
        load = Load(ensemble, "load")
        load.start()
        for id in kinds:
            ensemble.kill(id)
            ensemble.at[id] = f"127.0.1.{id}"
            for other in kinds:
                ensemble.tell_names(other, kinds)
            ensemble.start(id)
            leaders.append(ensemble.leader())
        nodes = check_everything(ensemble, load.finish())
        return f"led by {leaders}, {len(load.acknowledged)} acknowledged, {nodes} nodes"
    finally:
        ensemble.end()


def loses_its_leader(ensemble, before=lambda leader: None):
    """Starts the ensemble, kills its leader, and takes it back under the next one. Returns both."""
    ensemble.start()
    first = ensemble.leader()
    Client(ensemble.client(first)).create("/before")
    before(first)
    ensemble.kill(first)
    second = ensemble.leader()
    Client(ensemble.client(second)).create("/after")
    ensemble.start(first)
    ensemble.leader()
    check_everything(ensemble, ["/before", "/after"])
    return first, second


def own_name_is_unknown(kinds):
    """Who listens on all addresses need not know its own: the name server has forgotten it when it becomes the leader."""
    ensemble = Named(kinds, extra=["quorumListenOnAllIPs=true"])
    try:
        def forget(first):
            for id in set(kinds) - {first}:
                ensemble.tell_names(id, [other for other in kinds if other != id])

        _, second = loses_its_leader(ensemble, forget)
        return f"member {second} leads, and does not know where it is"
    finally:
        ensemble.end()


def all_addresses_of_ipv6(kinds):
    """The server lines are of IPv6, and everybody listens on all addresses."""
    try:
        socket.socket(socket.AF_INET6).bind(("::1", 0))
    except OSError as error:
        pytest.skip(f"no IPv6 here: {error}")
    ensemble = Ensemble(kinds, hosts=("[::1]",), extra=["quorumListenOnAllIPs=true"])
    # lib/java-server is told to do without IPv6; the last word counts.
    ensemble.environment = {"SERVER_JVMFLAGS": "-Djava.net.preferIPv4Stack=false"}
    try:
        return "led by {}, then {}".format(*loses_its_leader(ensemble))
    finally:
        ensemble.end()


def only_ipv4(kinds):
    """With preferIPv4Stack, a port without an address refuses IPv6, unless the members have only IPv6 addresses."""
    try:
        socket.socket(socket.AF_INET6).bind(("::1", 0))
    except OSError as error:
        pytest.skip(f"no IPv6 here: {error}")

    for host, accepts_ipv6 in [("127.0.0.1", False), ("[::1]", True)]:
        with Ensemble(kinds, hosts=(host,), extra=["quorumListenOnAllIPs=true"]) as ensemble, socket.socket(socket.AF_INET6) as probe:
            ensemble.environment = {"SERVER_JVMFLAGS": "-Djava.net.preferIPv4Stack=true"}
            ensemble.start()
            port = ensemble.client(ensemble.leader())
            assert (probe.connect_ex(("::1", port)) == 0) == accepts_ipv6, host


class OnTwoPaths(Ensemble):
    """Each member is on a host of its own, which has an address on either of two networks. Clients come by the first."""

    def __init__(self, kinds):
        why = obstacle()
        if why:
            pytest.skip(why)
        self.network = Hosts(len(kinds), paths=2)
        super().__init__(kinds, hosts={id: (self.network.address(id, 0), self.network.address(id, 1)) for id in kinds})

    def client(self, id):
        return self.network.address(id), self.ports[id][0]

    def prefix(self, id):
        return self.network.prefix(id)

    def only(self, path):
        """The other path is dead from now on: packets vanish, and nobody is told."""
        self.network.heal()
        for id in self.kinds:
            for other in self.kinds:
                if id != other:
                    self.network.cut(other, id, 1 - path)

    def whole(self, name, patience=60):
        """Waits until a client of each member has written; returns how long the slowest took."""
        began = time.time()
        for id in self.kinds:
            while True:
                try:
                    client = Client(self.client(id), wait=2)
                    client.create(f"/{name}-{id}")
                    break
                except (OSError, ZkError) as error:
                    if isinstance(error, ZkError) and error.code == NODE_EXISTS:
                        break  # by an attempt whose answer was lost
                    assert time.time() < began + patience, f"{name}: nothing is written through member {id}: {self.modes()} {self.tail(id)}"
                    time.sleep(0.1)
        took = time.time() - began
        self.leader()
        return took

    def end(self):
        super().end()
        self.network.close()


def one_path_is_dead(kinds):
    """One of two networks is dead when the members start; it comes back, and then the other one dies, with every connection that
    they have; a member that dies comes back by the path that is left."""
    ensemble = OnTwoPaths(kinds)
    try:
        ensemble.only(path=1)
        ensemble.start_led_by_3(timeout_s=90)
        took = [ensemble.whole("one")]
        load = Load(ensemble, "load")
        load.start()
        for path in (0, 1):
            ensemble.only(path)
            took.append(ensemble.whole(f"path-{path}"))
        leader = ensemble.leader()
        ensemble.kill(leader)
        ensemble.leader()
        ensemble.start(leader)
        took.append(ensemble.whole("back"))
        acknowledged = load.finish()
        nodes = check_everything(ensemble, acknowledged + [f"/path-{path}-{id}" for path in (0, 1) for id in kinds])
        return f"whole again after {', '.join(f'{one:.1f}' for one in took)} s, {len(acknowledged)} acknowledged, {nodes} nodes"
    finally:
        ensemble.end()


ON_HOSTS = pytest.mark.root, pytest.mark.needs("nftables")
test = scenarios([
    ("ox-address-changes", address_changes, OX3, pytest.mark.root),
    ("ox-own-name-is-unknown", own_name_is_unknown, OX3, pytest.mark.root),
    ("ox-all-addresses-of-ipv6", all_addresses_of_ipv6, OX3),
    ("mixed-all-addresses-of-ipv6", all_addresses_of_ipv6, OX_LEADS),
    ("ox-only-ipv4", only_ipv4, OX3, pytest.mark.oxkeeper),
    ("ox-one-path-is-dead", one_path_is_dead, OX3, *ON_HOSTS),
    ("ox-leads-one-path-is-dead", one_path_is_dead, OX_LEADS, *ON_HOSTS, MORE_JAVA),
    ("java-leads-one-path-is-dead", one_path_is_dead, JAVA_LEADS, *ON_HOSTS, MORE_JAVA),
    ("java-one-path-is-dead", one_path_is_dead, JAVA3, *ON_HOSTS, ONLY_JAVA),
])
