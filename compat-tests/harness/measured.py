"""The servers that a benchmark measures, with the settings of a plain installation."""

import argparse
import http.client
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, NoReturn, Self

from . import distance
from .client import mode, opens_session
from .processes import cpu_seconds, jit_seconds
from .programs import COMPAT, Program, installed
from .server import SETTINGS, Server, enlist
from .site import EMPTY_SITE, Site

START_MAX_S = 300
STOP_MAX_S = 60
ENVIRONMENT = {"SERVER_JVMFLAGS": "", "JVMFLAGS": "", "OXKEEPER_LOG": "warn"}
# A compiler thread that ends would take its CPU time out of the JIT compiler's share.
KEEP_COMPILER_THREADS = "-XX:-UseDynamicNumberOfCompilerThreads"


class LoadError(Exception):
    """A request failed, or a connection was lost."""


class MeasuredServer(Server):
    """Has a new directory below `parent`. `kind` is its name in the results."""

    def __init__(self, kind: str, command: Sequence[str], parent: str | Path, environment: Mapping[str, str]) -> None:
        super().__init__(Program(tuple(command)), tempfile.mkdtemp(prefix=f"{kind}-", dir=parent))
        self.kind = kind
        self.environment = {**ENVIRONMENT, **environment}
        # The settings that only this member has.
        self.settings: dict[str, object] = {}

    def prepare(self, settings: Mapping[str, object]) -> None:
        self.configure({**SETTINGS, "reactorThreads": None, **settings, **self.settings})

    def serves(self) -> bool:
        # A Java server that is starting may accept a connection and never answer it. This wait counts as its start time.
        return opens_session(self.address, wait=0.25)

    def leads(self) -> bool:
        return mode(self.address) == "leader"

    def wait_until_serving(self) -> None:
        deadline = time.monotonic() + START_MAX_S
        while not self.serves():
            if not self.is_running or time.monotonic() > deadline:
                self.fail("does not start")
            time.sleep(0.001)

    def fail(self, what: str) -> NoReturn:
        raise SystemExit(f"{self.tail()}the {self.kind} server {what}")


class Etcd(MeasuredServer):
    """An etcd member at its default settings. Its peer port is the quorum port of its `server.N` line."""

    def prepare(self, settings: Mapping[str, object]) -> None:
        peers = {key: f"http://{str(line).rpartition(':')[0]}" for key, line in settings.items() if key.startswith("server.")}
        name = "server." + (self.data / "myid").read_text().strip()
        clients = f"http://{self.host}:{self.port}"

        self.config = self.home / "etcd.json"
        self.config.write_text(json.dumps({
            "name": name, "data-dir": f"{self.data}/etcd", "listen-client-urls": clients, "advertise-client-urls": clients,
            "listen-peer-urls": peers[name], "initial-advertise-peer-urls": peers[name],
            "initial-cluster": ",".join(f"{peer}={url}" for peer, url in peers.items())}))

    def get(self, route: str) -> str:
        """Returns the reply, which is empty after an error."""
        try:
            with closing(http.client.HTTPConnection(*self.address, timeout=5)) as connection:
                connection.request("GET", route)
                return connection.getresponse().read().decode()
        except (OSError, http.client.HTTPException):
            return ""

    def serves(self) -> bool:
        return '"true"' in self.get("/health")

    def leads(self) -> bool:
        return "\netcd_server_is_leader 1" in self.get("/metrics")


class Target:
    """What the load generator runs against: a standalone server, or all members of an ensemble, with its observers last.

    Leaving a `with` block kills the servers and removes their files.
    """

    def __init__(self, members: Sequence[MeasuredServer], observers: int = 0) -> None:
        self.members = members
        self.kind = members[0].kind
        self.voters = len(members) - observers
        self.peak_mb = 0.0
        self._ended_cpu_s = 0.0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        # A graceful stop would wait for a transfer of leadership.
        for member in self.members:
            member.kill()
            shutil.rmtree(member.home, ignore_errors=True)

    @property
    def connect_string(self) -> str:
        return ",".join(f"{member.host}:{member.port}" for member in self.members)

    @property
    def running(self) -> list[MeasuredServer]:
        """The members that should be running."""
        return [member for member in self.members if member.process]

    @property
    def pids(self) -> list[int]:
        return [member.pid for member in self.running]

    def ports(self) -> list[int]:
        """Returns the client port of each member: the secure one, if it has one."""
        return [int(str(member.settings.get("secureClientPort", member.port))) for member in self.members]

    def start(self, **settings: object) -> float:
        """Returns the seconds until every member serves."""
        if len(self.members) > 1:
            settings.update(enlist(dict(enumerate(self.members, 1))))
        for number, observer in enumerate(self.members[self.voters:], self.voters + 1):
            settings[f"server.{number}"] = f"{observer.peer_address()}:observer"
            observer.settings["peerType"] = "observer"
        for member in self.members:
            member.prepare(settings)

        began = time.monotonic()
        for member in self.members:
            member.start()
        for member in self.members:
            member.wait_until_serving()
        return time.monotonic() - began

    def stop(self) -> None:
        for member in self.members:
            try:
                member.kill(signal.SIGTERM, STOP_MAX_S)
            except subprocess.TimeoutExpired:
                member.kill()
                print(f"{self.kind} did not end within {STOP_MAX_S} s of SIGTERM", file=sys.stderr)

    def kill(self, member: MeasuredServer, how: signal.Signals = signal.SIGKILL) -> None:
        """Its CPU time, with that of its shutdown, and its peak of memory stay in the totals."""
        self.record_peak()
        jit_s = jit_seconds([member.pid])

        # A process keeps its CPU time until it is reaped.
        member.send(how)
        deadline = time.monotonic() + STOP_MAX_S
        while not os.waitid(os.P_PID, member.pid, os.WEXITED | os.WNOWAIT | os.WNOHANG):
            if time.monotonic() > deadline:
                member.fail("does not stop")
            time.sleep(0.001)
        self._ended_cpu_s += cpu_seconds([member.pid]) - jit_s

        member.kill()
        member.process = None

    def restart(self, member: MeasuredServer) -> None:
        self.kill(member, signal.SIGTERM)
        member.start()
        member.wait_until_serving()

    def check_running(self) -> None:
        for member in self.members:
            if member.process and not member.is_running:
                member.fail(f"has exited with status {member.process.returncode}")

    def roles(self) -> list[str]:
        if len(self.members) == 1:
            return ["standalone"]
        if self.kind == "floor":
            return ["follower", "follower", "leader"]
        return ["leader" if member.leads() else "follower" for member in self.members]

    def leader(self) -> MeasuredServer:
        leaders = [member for member in self.running if member.leads()]
        if len(leaders) != 1:
            raise LoadError(f"{self.kind}: {len(leaders)} members lead")
        return leaders[0]

    def cpu_s(self) -> float:
        """Includes the processes that have ended, and leaves out Java's JIT compiler."""
        return self._ended_cpu_s + cpu_seconds(self.pids) - jit_seconds(self.pids)

    def record_peak(self) -> None:
        """Keeps the highest peak of any member's resident memory. The kernel forgets it at an exit, and when it is reset."""
        self.peak_mb = max(self.peak_mb, *(member.memory("VmHWM") / 1e6 for member in self.running))

    def load(self, oxkeeper: Sequence[str], arguments: str) -> dict[str, Any]:
        """Runs `oxkeeper bench`, and returns its report."""
        pids = ",".join(map(str, self.pids))
        command = [*oxkeeper, "bench", *shlex.split(arguments), "--server", self.connect_string, "--pid", pids, "--json", "--quiet"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if not done.stdout:
            raise LoadError(f"{self.kind}: {done.stderr.strip()}")

        report: dict[str, Any] = json.loads(done.stdout)
        if report["errors"] or report["connections_lost"] or not report["ops"]:
            raise LoadError(f"{self.kind}: {report['ops']} replies, errors {report['errors']}, connection error {report['connection_error']}")
        return report


def program(name: str) -> str:
    try:
        return installed(name)[0]
    except subprocess.CalledProcessError:
        raise SystemExit(f"cannot build or install '{name}': see the error above, or choose rows and --servers that do not need it") from None


def java_command() -> list[str]:
    """Apache ZooKeeper with the heap of zkServer.sh. It logs only warnings."""
    script = '. "$1" && resolve zookeeper && classpath zookeeper'
    classpath = subprocess.check_output(["bash", "-c", script, "bash", COMPAT / "lib/common.sh"], text=True).strip()
    logback = Path(__file__).resolve().with_name("logback.xml")
    return ["java", "-Xmx1000m", f"-Dlogback.configurationFile={logback}", "-cp", classpath, "org.apache.zookeeper.server.quorum.QuorumPeerMain"]


def install(options: argparse.Namespace) -> dict[str, list[str]]:
    """Returns each server's command. All are installed at once, so that no build runs during a measurement."""
    commands: dict[str, Callable[[], list[str]]] = {
        "oxkeeper": lambda: [options.oxkeeper, "server"],
        "baseline": lambda: [options.baseline, "server"],
        "java": java_command,
        "etcd": lambda: [program("etcd"), "--config-file"],
        "floor": lambda: [program("floor")],
    }
    return {kind: commands[kind]() for kind in options.servers}


class Servers:
    """Creates targets from the commands of `install`. A round trip between the members of ensembles needs `sandbox.enter`."""

    def __init__(self, commands: dict[str, list[str]], directory: str, disks: Site = EMPTY_SITE, round_trip_ms: float = 0,
                 oxkeeper_settings: Mapping[str, object] | None = None) -> None:
        self.commands = commands
        self.oxkeeper_settings = oxkeeper_settings or {}
        self.directory = directory
        self.disks = disks
        self.round_trip_ms = round_trip_ms

    def versions(self) -> dict[str, str]:
        return {kind: subprocess.check_output([command[0], "--version"], text=True).splitlines()[0]
                for kind, command in self.commands.items() if kind != "floor"}

    def create(self, kind: str, count: int, stack: ExitStack, cores: int = 0, observers: int = 0, jvm_flags: Sequence[str] = ()) -> Target:
        """Returns a server or an ensemble that has not started. `stack` removes it. `cores` fakes the number of cores."""
        command = self.commands[kind]
        if kind == "java":
            faked = [f"-XX:ActiveProcessorCount={cores}", KEEP_COMPILER_THREADS] if cores else []
            command = [*command[:-1], *faked, *jvm_flags, command[-1]]

        server = Etcd if kind == "etcd" else MeasuredServer
        environment = Site(cores=cores).environment() | {"SERVER_JVMFLAGS": ""}
        members = [server(kind, command, self.directory, environment) for _ in range(count + observers)]
        for number, member in enumerate(members, 1):
            self.disks.equip(number, member, stack)
            if kind == "oxkeeper":
                member.settings.update(self.oxkeeper_settings)
        if self.round_trip_ms and len(members) > 1:
            stack.enter_context(distance.spread(members, self.round_trip_ms))
        return stack.enter_context(Target(members, observers))
