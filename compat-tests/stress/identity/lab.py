"""Hosts with their own address, /etc/hosts and disk, and what an operator does with them. Runs inside the sandbox."""

import re
import socket
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from harness import programs, sandbox, wire
from harness.client import Client, mode, opens_session
from harness.hosts import Hosts, run
from harness.server import SETTINGS, Server, wait_for

CLIENT_PORT, QUORUM_PORT, ELECTION_PORT = 2181, 2888, 3888
IDS = (1, 2, 3)
RECONFIG_OPCODE = 16
START_S = 60
# Written before any story begins.
ZNODE = "/orders"
MOUNT_AND_RUN = 'mount --bind "$1" /etc/hosts && mount --bind "$2" "$3" && shift 3 && exec "$@"'


class OwnLine(StrEnum):
    """The host in a member's own server line. The other lines have addresses with ADDRESS, and otherwise names."""

    NAME = "name"
    ADDRESS = "address"
    WILDCARD = "wildcard"
    # A name that its own host resolves to 127.0.1.1, as on Debian.
    LOOPBACK = "loopback"


class Reconfig(StrEnum):
    DISABLED = "static"
    ENABLED = "dynamic"
    DONE = "reconfigured"


@dataclass(frozen=True)
class Setup:
    own_line: OwnLine
    reconfig: Reconfig = Reconfig.DISABLED
    # Further lines of zoo.cfg.
    extra: tuple[str, ...] = ()
    has_tls: bool = False


class Host(Server):
    """Every host sees its disk at the same path, so a copied zoo.cfg needs no change."""

    def __init__(self, program: programs.Program, directory: Path, network: Hosts, number: int, name: str) -> None:
        super().__init__(program, directory / f"disk{number}", network.address(number))
        self.number = number
        self.name = name
        self.ports = [CLIENT_PORT, QUORUM_PORT, ELECTION_PORT]
        self.log = directory / f"host{number}.log"

        self.hosts_file = directory / f"host{number}.hosts"
        # The names that this host resolves differently from the others.
        self.local_names: dict[str, str] = {}

        self.mount_point = directory / "disk"
        self.mount_point.mkdir(exist_ok=True)
        self.config = self.mount_point / "zoo.cfg"
        mounts = map(str, (self.hosts_file, self.home, self.mount_point))
        self.prefix = [*network.prefix(number), "unshare", "--mount", "sh", "-c", MOUNT_AND_RUN, "sh", *mounts]

    def status(self, *options: str) -> subprocess.CompletedProcess[str]:
        command = [*self.prefix, *programs.tool(), "status", "--response-timeout", "2", *options]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=START_S)

    def state(self) -> str:
        if self.process and not self.is_running:
            return f"exited with {self.process.returncode}"
        return mode(self.address) or "not serving"


def tls_lines(directory: Path) -> list[str]:
    """All hosts share one certificate, as a clone and its member do."""
    store = directory / "quorum.pem"
    if not store.exists():
        command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=member", "-keyout", "-",
                   "-addext", "basicConstraints=CA:FALSE"]
        store.write_bytes(subprocess.run(command, check=True, capture_output=True).stdout)

    stores = [f"ssl.quorum.{kind}Store.location={store}" for kind in ("key", "trust")]
    return ["sslQuorum=true", "ssl.quorum.hostnameVerification=false", *stores]


# By server id.
Members = dict[int, Host]


class Lab:
    """`members` are hosts 1 to 3, and `spares` are hosts 4 to 6."""

    def __init__(self, program: programs.Program, setup: Setup, directory: Path, *, is_oxkeeper: bool) -> None:
        assert sandbox.is_entered(), "the links would change the host"
        self.setup = setup
        self.is_oxkeeper = is_oxkeeper
        self.network = Hosts(2 * len(IDS))
        self.members = {n: Host(program, directory, self.network, n, f"zk{n}.production.test") for n in IDS}
        self.spares = {n: Host(program, directory, self.network, n + len(IDS), f"zk{n}.staging.test") for n in IDS}
        self.hosts = [*self.members.values(), *self.spares.values()]

        self.names = {host.name: host.host for host in self.hosts}
        if setup.own_line is OwnLine.LOOPBACK:
            for host in self.hosts:
                host.local_names[host.name] = "127.0.1.1"
        self.publish_names()

    def others(self, server_id: int) -> list[Host]:
        return [host for n, host in self.members.items() if n != server_id]

    def publish_names(self) -> None:
        for host in self.hosts:
            names = {**self.names, **host.local_names, socket.gethostname(): host.host, "localhost": "127.0.0.1"}
            host.hosts_file.write_text("".join(f"{address} {name}\n" for name, address in names.items()))

    def server_lines(self, members: Members, own_id: int | None = None) -> list[str]:
        hosts = {n: host.host if self.setup.own_line is OwnLine.ADDRESS else host.name for n, host in members.items()}
        if own_id and self.setup.own_line is OwnLine.WILDCARD:
            hosts[own_id] = "0.0.0.0"
        return [f"server.{n}={host}:{QUORUM_PORT}:{ELECTION_PORT};{CLIENT_PORT}" for n, host in hosts.items()]

    def configure(self, host: Host, server_id: int, members: Members, *, allows_wildcard: bool = True) -> None:
        settings = {
            **SETTINGS,
            "dataDir": host.mount_point / "data",
            "preAllocSize": 64,
            "skipACL": "yes",
            "reconfigEnabled": "false" if self.setup.reconfig is Reconfig.DISABLED else "true",
        }
        lines = [f"{key}={value}" for key, value in settings.items()]
        lines += self.server_lines(members, server_id if allows_wildcard else None)

        if self.setup.has_tls:
            lines += tls_lines(host.home.parent)
        (host.home / "zoo.cfg").write_text("\n".join([*lines, *self.setup.extra, ""]))
        host.write_myid(server_id)

    def boot(self, host: Host, server_id: int) -> None:
        """A zoo.cfg with a wildcard is generated at each start, as in a container. A reconfig would otherwise replace the wildcard."""
        if self.setup.own_line is OwnLine.WILDCARD:
            self.configure(host, server_id, self.members)
        host.start()

    def start_members(self, *server_ids: int, without_wildcard: int | None = None) -> None:
        for n in server_ids:
            self.configure(self.members[n], n, self.members, allows_wildcard=n != without_wildcard)
            self.members[n].start()
        for n in server_ids:
            self.members[n].wait_for_mode(START_S)

    def start_ensemble(self, leader: int = 2) -> None:
        """Without data, the higher of the first two members leads."""
        # With reconfigEnabled, Java's followers would adopt the first leader's wildcard and lose that leader.
        self.start_members(1, leader, without_wildcard=None if self.setup.reconfig is Reconfig.DISABLED else leader)
        self.start_members(*(n for n in IDS if n not in (1, leader)))

        if self.setup.reconfig is Reconfig.DONE:
            members = ",".join(self.server_lines(self.members))
            any_version = (-1).to_bytes(8, signed=True)
            with Client(self.members[leader].address, wait=START_S) as client:
                client.call(RECONFIG_OPCODE, wire.text(None) + wire.text(None) + wire.text(members) + any_version)
                client.end()

        wait_for(lambda: all(opens_session(host.address) for host in self.members.values()), START_S, pause=0.2)
        with Client(self.members[leader].address, wait=START_S) as client:
            client.create(ZNODE)
            client.end()
        assert all(opens_session(host.address) for host in self.members.values()), "a member has stopped serving"

    def leader(self) -> int:
        return wait_for(lambda: next((n for n, host in self.members.items() if host.state() == "leader"), None), pause=0.2)

    def follower(self) -> int:
        """The highest id needs no peer to dial it back, so a clone with that id gets furthest."""
        return max(set(IDS) - {self.leader()})

    def clone(self, server_id: int) -> Host:
        """Returns a spare host with the member's data, configuration files and /etc/hosts."""
        spare = self.spares[server_id]
        run("cp", "-aT", str(self.members[server_id].home), str(spare.home))
        spare.local_names = dict(self.members[server_id].local_names)
        self.publish_names()
        return spare

    def unplug(self, host: Host) -> None:
        """The host vanishes, and its peers' sockets stay open."""
        run("ip", "link", "set", self.network.link(host.number, 0), "down")

    def move_name(self, old: Host, new: Host) -> None:
        new.name = old.name
        self.names[new.name] = new.host
        self.publish_names()

    def move_address(self, old: Host, new: Host) -> None:
        self.unplug(old)
        self.network.inside(new.number, "ip", "address", "flush", "dev", "eth0")
        self.network.inside(new.number, "ip", "address", "add", f"{old.host}/24", "dev", "eth0")
        new.host = old.host
        self.move_name(old, new)

        # This has the effect of a gratuitous ARP.
        for prefix in [[], *(self.network.prefix(host.number) for host in self.hosts)]:
            run(*prefix, "ip", "neighbour", "flush", "to", new.host)

    def count_packets(self, source: Host, targets: Sequence[Host], ports: Sequence[int]) -> None:
        rules = [f"add rule inet faults out ip daddr {target.host} tcp dport {port} counter" for target in targets for port in ports]
        self.network.inside(source.number, "nft", "; ".join(rules))

    def counted_packets(self, source: Host) -> int:
        rules = self.network.inside(source.number, "nft", "list chain inet faults out")
        return sum(map(int, re.findall(r"counter packets (\d+)", rules)))
