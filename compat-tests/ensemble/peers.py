"""Members behind proxies, with stale names or outdated server lists, and what their logs say about each other."""

import contextlib
import socket
import struct
import threading
import time
from pathlib import Path

from harness.client import Client, mode, text
from harness.ensemble import OX3, Ensemble, Kinds
from harness.scenarios import scenarios
from harness.server import wait_for
from lib.free_ports import free_ports

from .addresses import Named
from .reconfig import Dynamic

FOLLOWERINFO, ACKEPOCH, REQUEST = 11, 18, 1


def wait_for_line(ensemble: Ensemble, member: int, *words: str) -> None:
    log = Path(f"{ensemble.folder}/{member}/log")
    wait_for(lambda: any(all(word in line for word in words) for line in log.read_text().splitlines()))


def replace_in_config(ensemble: Ensemble, member: int, old: str, new: str) -> None:
    config = Path(f"{ensemble.folder}/{member}/zoo.cfg")
    config.write_text(config.read_text().replace(old, new))


class Proxy:
    """Forwards to a local port. It accepts and then closes the first `drops` connections, and any that the port refuses."""

    def __init__(self, target: int, drops: int) -> None:
        self.target, self.drops = target, drops
        self.port = free_ports(1)[0]
        self.listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            near, far = self.listener.accept()[0], socket.socket()
            self.drops -= 1
            if self.drops >= 0 or far.connect_ex(("127.0.0.1", self.target)):
                near.close()
                far.close()
                continue
            for ends in (near, far), (far, near):
                threading.Thread(target=self.copy, args=ends, daemon=True).start()

    @staticmethod
    def copy(source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def behind_proxies(kinds: Kinds) -> str:
    """Every quorum and election port is behind a proxy. initLimit is an hour, so waiting it out fails the scenario."""
    with Ensemble(kinds, extra=["tickTime=2000", "initLimit=1800"]) as ensemble:
        for target, (_, quorum, election) in ensemble.ports.items():
            proxied = f":{Proxy(quorum, 1).port}:{Proxy(election, 2).port}:"
            for member in set(kinds) - {target}:
                replace_in_config(ensemble, member, f":{quorum}:{election}:", proxied)
        ensemble.start()
        ensemble.kill(ensemble.leader())
        began = time.time()
        Client(ensemble.client(ensemble.leader())).create("/after")
        return f"fail-over in {time.time() - began:.1f} s"


def log_names_peers(kinds: Kinds) -> str:
    with Ensemble(kinds) as ensemble:
        ensemble.start(3)
        wait_for_line(ensemble, 3, "WARN", "cannot connect", f"127.0.0.1:{ensemble.ports[1][2]}", "refused")
        wait_for_line(ensemble, 3, "WARN", "no quorum", "server.1 is unreachable, server.2 is unreachable")
        warnings = Path(f"{ensemble.folder}/3/log").read_text().count("cannot connect")
        assert warnings == 2, f"{warnings} warnings about two peers"
        ensemble.start(2)
        assert ensemble.leader() == 3
        ensemble.kill(2)
        wait_for_line(ensemble, 3, "WARN", "lost the connection to a follower", "member=2")
        wait_for_line(ensemble, 3, "WARN", "lost the quorum", "server.2 is not connected")
        return "unreachable peers, the lost follower and the missing quorum are logged"


def own_name_is_stale(kinds: Kinds) -> str:
    """Member 1 first finds its name at an address of another host, member 2 at a wrong one of this host."""
    with Named(kinds, extra=["electionPortBindRetry=1"]) as ensemble:
        right = dict(ensemble.at)
        replace_in_config(ensemble, 3, "preAllocSize", "clientPortAddress=member-3.test\npreAllocSize")
        for member, stale in (1, "192.0.2.9"), (2, "127.0.0.99"), (3, "192.0.2.9"):
            ensemble.at = {**right, member: stale}
            ensemble.tell_names(member, kinds)
        ensemble.start()
        for member in 1, 3:
            wait_for_line(ensemble, member, "resolves to an address that this host does not have")
        wait_for_line(ensemble, 2, "LOOKING")
        ensemble.at = right
        ensemble.tell_names(2, kinds)
        wait_for_line(ensemble, 2, "has a new address")
        for member in 1, 3:
            ensemble.tell_names(member, kinds)
        wait_for(lambda: all(mode((right[member], ensemble.client(member))) for member in kinds))
        return "all three serve"


def server_list_is_outdated(kinds: Kinds) -> str:
    """Member 1 is restarted with the zoo.cfg that it had before the ensemble grew."""
    with Dynamic(kinds, ["standaloneEnabled=false"]) as ensemble:
        ensemble.write(1, [ensemble.line(1)])
        ensemble.write(2, [ensemble.line(1), ensemble.line(2)])
        ensemble.start(1)
        ensemble.wait(1, "leader")
        ensemble.start(2)
        ensemble.reconfig(1, joining=ensemble.line(2))
        ensemble.agree(1, 2)
        for member in 1, 2:
            ensemble.kill(member)

        ensemble.write(1, [ensemble.line(1)], ["standaloneEnabled=true"])
        ensemble.start(1)
        assert ensemble.processes.pop(1).wait(30) == 2, "it must not run standalone"
        wait_for_line(ensemble, 1, "older than the membership", "resetMembership")

        ensemble.write(1, [ensemble.line(1)])
        ensemble.start(1)
        wait_for_line(ensemble, 1, "cannot connect", "peer=2")
        assert not mode(ensemble.client(1)), "it must not lead alone"
        ensemble.kill(1)

        ensemble.write(1, [ensemble.line(1)])
        Path(f"{ensemble.folder}/1/data/version-2/resetMembership").touch()
        ensemble.start(1)
        ensemble.wait(1, "leader")
        assert b"server.2" not in Client(ensemble.client(1)).get("/zookeeper/config")
        return "refused as standalone, waits as a member, leads after a reset"


def unlisted_id_sends_too_much(kinds: Kinds) -> str:
    def packet(kind: int, data: bytes) -> bytes:
        return struct.pack(">iq", kind, 0) + text(data) + struct.pack(">i", -1)

    with Ensemble(kinds) as ensemble:
        ensemble.start()
        leader = ensemble.leader()
        with socket.create_connection(("127.0.0.1", ensemble.ports[leader][1])) as link:
            link.sendall(packet(FOLLOWERINFO, struct.pack(">qiq", 99, 0x10000, 0)) + packet(ACKEPOCH, bytes(4)))
            with contextlib.suppress(ConnectionError):
                link.sendall(packet(REQUEST, bytes(2 << 20)))
            wait_for_line(ensemble, leader, "member=99", "above the limit")
        follower = next(member for member in kinds if member != leader)
        Client(ensemble.client(follower)).create("/large", bytes(1_000_000))
        return "it is disconnected, and a member still forwards 1 MB"


test = scenarios([
    ("ox-behind-proxies", behind_proxies, OX3),
    ("java-follows-behind-proxies", behind_proxies, {1: "java", 2: "ox", 3: "ox"}),
    ("ox-log-names-peers", log_names_peers, OX3),
    ("ox-own-name-is-stale", own_name_is_stale, OX3),
    ("ox-server-list-is-outdated", server_list_is_outdated, {1: "ox", 2: "ox"}),
    ("ox-unlisted-id-sends-too-much", unlisted_id_sends_too_much, OX3),
])
