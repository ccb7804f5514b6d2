"""Starts the servers under test, with the classes of scripts/bench."""

import argparse
import functools
import http.client
import json
import runpy
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness.site import Site

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
shared = argparse.Namespace(**runpy.run_path(str(ROOT / "scripts/bench")))
Target = shared.Server | shared.Ensemble
# A compiler thread that ends would take its CPU time out of the JIT compiler's share.
KEEP_COMPILER_THREADS = "-XX:-UseDynamicNumberOfCompilerThreads"
FLOOR_ROLES = ["follower", "follower", "leader"]


@functools.cache
def program(name: str) -> str:
    built = subprocess.run([HERE / "programs.sh", name], stdout=subprocess.PIPE, text=True, check=False)
    if built.returncode:
        raise SystemExit(f"cannot build or install '{name}': see the error above, or choose rows and --servers that do not need it")
    return built.stdout.strip()


class Etcd(shared.Server):
    """An etcd member at its default settings. Its peer port is the quorum port of its `server.N` line."""

    def configure(self, **lines: object) -> str:
        peers = {key: f"http://{str(line).rpartition(':')[0]}" for key, line in lines.items() if key.startswith("server.")}
        name, clients = "server." + Path(self.data, "myid").read_text().strip(), f"http://{self.address}"
        path = Path(self.folder, "etcd.json")
        path.write_text(json.dumps({
            "name": name, "data-dir": f"{self.data}/etcd", "listen-client-urls": clients, "advertise-client-urls": clients,
            "listen-peer-urls": peers[name], "initial-advertise-peer-urls": peers[name],
            "initial-cluster": ",".join(f"{peer}={url}" for peer, url in peers.items())}))
        return str(path)

    def get(self, route: str) -> str:
        """Returns the reply, which is empty after an error."""
        try:
            with closing(http.client.HTTPConnection(self.address, timeout=5)) as connection:
                connection.request("GET", route)
                return connection.getresponse().read().decode()
        except (OSError, http.client.HTTPException):
            return ""

    def wait(self) -> float:
        while '"true"' not in self.get("/health"):
            if self.process.poll() is not None or time.monotonic() - self.begun > shared.START_LIMIT_S:
                self.fail("does not start")
            time.sleep(0.1)
        return time.monotonic() - self.begun


def pids(target: Target) -> list[int]:
    return [int(pid) for pid in target.pids.split(",")]


def roles(target: Target) -> list[str]:
    """Returns the role of each member, in the order of `pids`."""
    if isinstance(target, shared.Server):
        return ["standalone"]
    if target.kind == "floor":
        return FLOOR_ROLES
    if target.kind == "etcd":
        leads = ["\netcd_server_is_leader 1" in member.get("/metrics") for member in target.members]
    else:
        leads = ["Mode: leader" in shared.word(member.port, "srvr") for member in target.members]
    return ["leader" if is_leader else "follower" for is_leader in leads]


class Servers:
    """Installs all programs at once, so that no build runs during a measurement."""

    def __init__(self, options: argparse.Namespace, directory: str) -> None:
        commands = {"oxkeeper": lambda: [options.oxkeeper, "server"], "baseline": lambda: [options.baseline, "server"],
                    "java": lambda: shared.java_command(directory), "etcd": lambda: [program("etcd"), "--config-file"],
                    "floor": lambda: [program("floor")]}
        self.commands = {kind: commands[kind]() for kind in options.servers}
        self.directory = directory

    def versions(self) -> dict[str, str]:
        return {kind: subprocess.check_output([command[0], "--version"], text=True).splitlines()[0]
                for kind, command in self.commands.items() if kind != "floor"}

    def create(self, kind: str, count: int, stack: ExitStack, cores: int = 0) -> Target:
        """Returns a server or an ensemble that has not started. `stack` removes it. `cores` fakes the number of cores."""
        command = self.commands[kind]
        if kind == "java" and cores:
            command = [command[0], f"-XX:ActiveProcessorCount={cores}", KEEP_COMPILER_THREADS, *command[1:]]

        environment = {**Site(cores=cores).environment(), "SERVER_JVMFLAGS": "", "JVMFLAGS": "", "OXKEEPER_LOG": "warn"}
        members = [(Etcd if kind == "etcd" else shared.Server)(kind, command, self.directory, environment) for _ in range(count)]
        for member in members:
            stack.callback(discard, member)
        return shared.Ensemble(members) if count > 1 else members[0]


def discard(server: shared.Server) -> None:
    """A graceful stop would wait for a transfer of leadership."""
    if server.process:
        server.process.kill()
    server.remove()
