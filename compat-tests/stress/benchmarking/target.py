"""The servers that a benchmark measures, with the settings of a plain installation."""

import json
import shlex
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn, Self

from harness.client import opens_session
from harness.programs import COMPAT, Program
from harness.server import SETTINGS, Server, enlist
from stress.benchmarking.report import note

START_MAX_S = 300
STOP_MAX_S = 60
ENVIRONMENT = {"SERVER_JVMFLAGS": "", "JVMFLAGS": "", "OXKEEPER_LOG": "warn"}


class LoadError(Exception):
    """A request failed, or a connection was lost."""


def java_command() -> list[str]:
    """Apache ZooKeeper with the heap of zkServer.sh. It logs only warnings."""
    script = '. "$1" && resolve zookeeper && classpath zookeeper'
    classpath = subprocess.check_output(["bash", "-c", script, "bash", COMPAT / "lib/common.sh"], text=True).strip()
    logback = Path(__file__).resolve().with_name("logback.xml")
    return ["java", "-Xmx1000m", f"-Dlogback.configurationFile={logback}", "-cp", classpath, "org.apache.zookeeper.server.quorum.QuorumPeerMain"]


class MeasuredServer(Server):
    """Has a new directory below `parent`. `kind` is its name in the results."""

    def __init__(self, kind: str, command: Sequence[str], parent: str | Path, environment: Mapping[str, str] | None = None) -> None:
        super().__init__(Program(tuple(command)), tempfile.mkdtemp(prefix=f"{kind}-", dir=parent))
        self.kind = kind
        self.environment = {**ENVIRONMENT, **(environment or {})}

    def prepare(self, settings: Mapping[str, object]) -> None:
        self.configure({**SETTINGS, "reactorThreads": None, **settings})

    def serves(self) -> bool:
        # A Java server that is starting may accept a connection and never answer it. This wait counts as its start time.
        return opens_session(self.address, wait=0.25)

    def fail(self, what: str) -> NoReturn:
        raise SystemExit(f"{self.tail()}the {self.kind} server {what}")


class Target:
    """What the load generator runs against: a standalone server, or all members of an ensemble.

    Leaving a `with` block kills the servers and removes their files.
    """

    def __init__(self, members: Sequence[MeasuredServer]) -> None:
        self.members = members
        self.kind = members[0].kind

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
    def pids(self) -> list[int]:
        return [member.pid for member in self.members]

    def start(self, **settings: object) -> float:
        """Returns the seconds until every member serves."""
        if len(self.members) > 1:
            settings.update(enlist(dict(enumerate(self.members, 1))))
        for member in self.members:
            member.prepare(settings)

        began = time.monotonic()
        for member in self.members:
            member.start()

        for member in self.members:
            while not member.serves():
                if not member.is_running or time.monotonic() - began > START_MAX_S:
                    member.fail("does not start")
                time.sleep(0.001)
        return time.monotonic() - began

    def stop(self) -> None:
        for member in self.members:
            try:
                member.kill(signal.SIGTERM, STOP_MAX_S)
            except subprocess.TimeoutExpired:
                member.kill()
                note(f"{self.kind} did not end within {STOP_MAX_S} s of SIGTERM")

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
