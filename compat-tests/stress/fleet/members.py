"""The ensemble under test. This is the only file that uses the launcher and the helpers of ../summary."""

import argparse
import functools
import os
import select
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[2] / name) for name in ("stress/summary", ".")]
import usage
from harness import pod
from harness.client import Client
from harness.programs import ROOT, Program
from lib.free_ports import free_ports
from processes import cpu_seconds, jit_seconds
from results import table
from servers import KEEP_COMPILER_THREADS, Servers, install, roles
from stress.benchmarking.report import machine, note, show
from stress.benchmarking.target import STOP_MAX_S, Target

__all__ = ["ROOT", "VOTERS", "Members", "Servers", "cpu_seconds", "install", "machine", "note", "pod", "show", "table"]

VOTERS = 3
OPTIMIZED = "-Dzookeeper.watchManagerName=org.apache.zookeeper.server.watch.WatchManagerOptimized"


class Members:
    """Three voters and then the observers, by index."""

    def __init__(self, servers: Servers, kind: str, observers: int, cores: int, certificates: Path | None, stack: ExitStack) -> None:
        self.ensemble = servers.create(kind.removesuffix("-optimized"), VOTERS + observers, stack, cores)
        self.members = self.ensemble.members
        self.kind = kind
        self.certificates = certificates
        self.secure_ports = free_ports(len(self.members)) if certificates else []
        self.lines: dict[str, object] = {}
        self.ended_cpu_s = 0.0
        self.peak_mb = 0.0

    def start(self, options: argparse.Namespace) -> None:
        flags = [f"-Xmx{options.java_heap_mb}m", KEEP_COMPILER_THREADS, *([OPTIMIZED] if self.kind == "java-optimized" else [])]
        for index, member in enumerate(self.members):
            member.prepare = functools.partial(self.prepare, index, member.prepare)
            if self.kind.startswith("java"):
                *jvm, main_class = member.program.command
                member.program = Program((*jvm, *flags, main_class))
        self.ensemble.start(**pod.settings(options))

    def prepare(self, index: int, write: Callable[[Mapping[str, object]], None], lines: Mapping[str, object]) -> None:
        # A restart passes no lines.
        self.lines |= lines
        # Java's default backlog of 50 would drop most connections of a fleet that reconnects.
        settings = self.lines | {"clientPortListenBacklog": 4096}

        for observer in range(VOTERS, len(self.members)):
            settings[f"server.{observer + 1}"] += ":observer"
        if index >= VOTERS:
            settings["peerType"] = "observer"

        if self.certificates:
            settings |= {"secureClientPort": self.secure_ports[index], "secureClientPortAddress": "127.0.0.1",
                         "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
                         "ssl.keyStore.location": self.certificates / "store.pem",
                         "ssl.trustStore.location": self.certificates / "ca.pem", "ssl.hostnameVerification": "false"}
        write(settings)

    def ports(self) -> list[int]:
        return self.secure_ports or [member.port for member in self.members]

    def pids(self) -> list[int]:
        return [member.process.pid for member in self.members if member.process]

    def cpu_s(self) -> float:
        """Includes the processes that have ended, and leaves out Java's JIT compiler."""
        return self.ended_cpu_s + cpu_seconds(self.pids()) - jit_seconds(self.pids())

    def record_peak(self) -> None:
        """Keeps the highest peak of any member. The kernel forgets it at an exit, and in `usage.reset_peak`."""
        self.peak_mb = max(self.peak_mb, *(usage.peak_mb([pid]) for pid in self.pids()))

    def leader(self) -> int:
        return roles(self.ensemble).index("leader")

    def check_running(self) -> None:
        for member in self.members:
            if member.process and member.process.poll() is not None:
                member.fail(f"has exited with status {member.process.returncode}")

    def kill(self, index: int) -> None:
        self.record_peak()
        member = self.members[index]
        process = [member.process.pid]
        self.ended_cpu_s += cpu_seconds(process) - jit_seconds(process)

        member.kill()
        member.process = None

    def restart(self, index: int) -> None:
        self.record_peak()
        member = self.members[index]
        pid = member.process.pid
        jit_s = jit_seconds([pid])

        # The shutdown counts too. A process keeps its CPU time until it is reaped.
        with open(os.pidfd_open(pid), "rb", buffering=0) as process:
            member.process.terminate()
            if not select.select([process], [], [], STOP_MAX_S)[0]:
                member.fail("does not stop")
        self.ended_cpu_s += cpu_seconds([pid]) - jit_s

        member.process.wait()
        Target([member]).start()

    def plain_port(self) -> int:
        return next(member.port for member in self.members if member.process)

    @contextmanager
    def client(self) -> Iterator[Client]:
        client = Client(self.plain_port(), timeout_ms=40_000, wait=40)
        yield client
        client.end()

    def save_logs(self, prefix: Path) -> None:
        for number, member in enumerate(self.members, 1):
            Path(f"{prefix}-{number}.log").write_bytes(member.log.read_bytes())
