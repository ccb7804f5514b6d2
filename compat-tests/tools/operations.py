"""Operates an ensemble of real processes with check, status, move-leader, member and log-level, under a writer that
must lose nothing. In the scenarios java-*, the members begin as Apache ZooKeeper and are migrated.
"""

import base64
import contextlib
import functools
import hashlib
import itertools
import json
import os
import shutil
import signal
import socket
import socketserver
import subprocess
import threading
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from harness import programs
from harness.client import Client, ZkError
from harness.ensemble import Ensemble
from harness.faults import paused
from harness.scenarios import MORE_JAVA
from lib.free_ports import free_ports

AUTH = "digest:super:secret"
DIGEST = base64.b64encode(hashlib.sha1(b"super:secret").digest()).decode()
JAVA_FLAGS = "-XX:TieredStopAtLevel=1 -Djute.maxbuffer=2000000"
SETTINGS = {
    "tickTime": 1000,
    "initLimit": 20,
    "syncLimit": 20,
    "preAllocSize": 64,
    "admin.serverAddress": "127.0.0.1",
    "reconfigEnabled": "true",
    "DigestAuthenticationProvider.superDigest": f"super:{DIGEST}",
}
# On a loaded machine, a member can take longer than the default.
PATIENT = ["--response-timeout", "5"]


class Operated(Ensemble):
    """Five servers on loopback, of which three are members at first. Their server lines have no client ports."""

    def __init__(self, kind: str = "ox") -> None:
        super().__init__({1: kind, 2: kind, 3: kind, 4: "ox", 5: "ox"})
        self.home = Path(self.folder)
        self.admin = dict(zip(self.members, free_ports(5), strict=True))
        self.environment["SERVER_JVMFLAGS"] = JAVA_FLAGS
        self.client_flags = ""
        self.writer = Writer(self)
        self.passed: list[Step] = []
        self.has_failed = False

        for n, member in self.members.items():
            member.configure({**SETTINGS, "admin.serverPort": self.admin[n]}, *(f"server.{m}={self.line(m)}" for m in (1, 2, 3)))
            shutil.rmtree(member.data)
        for n in (1, 2, 3):
            self.run(0, "init", str(self.members[n].data), "--myid", str(n))

    def end(self) -> None:
        self.writer.done.set()
        super().end()

    def line(self, n: int) -> str:
        return self.members[n].peer_address()

    def joiner(self, n: int) -> list[str]:
        return [str(n), f"{self.line(n)};127.0.0.1:{self.client(n)}"]

    def stop(self, n: int) -> None:
        self.kill(n, signal.SIGTERM)

    def prepare_again(self, n: int) -> None:
        """Empties a server that has been a member, and writes its configuration."""
        shutil.rmtree(self.home / str(n) / "data", ignore_errors=True)
        self.at(1, 0, "member", "prepare", *self.joiner(n), str(self.config(n)))

    def run(self, code: int, *arguments: str) -> str:
        result = subprocess.run([*programs.tool(), *arguments], capture_output=True, text=True, timeout=150, check=False,
                                env=os.environ | {"CLIENT_JVMFLAGS": self.client_flags})
        output = result.stdout + result.stderr
        assert result.returncode == code, f"{arguments}: exit code {result.returncode}, expected {code}:\n{output}"
        return result.stdout if "--json" in arguments else output

    def at(self, n: int, code: int, *arguments: str) -> str:
        return self.run(code, *arguments, "--server", f"127.0.0.1:{self.client(n)}", *PATIENT)

    def status(self, n: int, code: int = 0, *arguments: str) -> dict[str, Any]:
        status: dict[str, Any] = json.loads(self.at(n, code, "status", "--json", *arguments))
        return status

    def wait(self, n: int = 1) -> dict[str, Any]:
        return self.status(n, 0, "--wait", "--timeout", "120")

    def voters(self) -> list[int]:
        return [member["id"] for member in json.loads(self.at(1, 0, "member", "list", "--json"))["members"] if member["voter"]]

    def page(self, n: int, route: str) -> str:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{self.admin[n]}{route}") as page:
            return str(page.read().decode())


class Writer(threading.Thread):
    """Creates znodes through any of the first three members, and remembers the acknowledged ones."""

    def __init__(self, ensemble: Operated) -> None:
        super().__init__(daemon=True)
        self.ensemble, self.done = ensemble, threading.Event()
        self.acknowledged: list[str] = []

    def run(self) -> None:
        number = 0
        while not self.done.wait(0.05):
            number += 1
            try:
                client = Client(self.ensemble.client(number % 3 + 1), wait=2)
                while not self.done.wait(0.02):
                    number += 1
                    client.create(f"/w{number}")
                    self.acknowledged.append(f"w{number}")
            except (OSError, ZkError):
                continue


def hung_java_leader(ensemble: Operated) -> None:
    """A follower can open no session then, and status does not wait for one longer than for a member."""
    leader = ensemble.wait()["leader"]
    with paused(ensemble.members[leader]):
        output = ensemble.run(2, "status", "--server", f"127.0.0.1:{ensemble.client(leader % 3 + 1)}", "--response-timeout", "2")
    assert "within 2s" in output and "the leader may hang" in output, output


def change_under_java_leader(ensemble: Operated) -> None:
    ensemble.wait()
    add = ["member", "add", *ensemble.joiner(4)]
    ensemble.prepare_again(4)
    ensemble.start(4)
    assert "--auth" in ensemble.at(1, 1, *add)
    assert "--auth" in ensemble.at(1, 1, *add, "--dry-run")
    assert "observer" in ensemble.at(1, 0, *add, "--dry-run", "--auth", AUTH)
    ensemble.at(1, 0, *add, "--auth", AUTH)
    status = ensemble.wait()
    assert (ensemble.voters(), status["members"][status["leader"] - 1]["implementation"]) == ([1, 2, 3, 4], "zookeeper")
    ensemble.at(1, 0, "member", "remove", "4", "--auth", AUTH)
    ensemble.stop(4)
    assert ensemble.voters() == [1, 2, 3]


def migrate(ensemble: Operated) -> None:
    assert {member["implementation"] for member in ensemble.wait()["members"]} == {"zookeeper"}
    assert "restart server" in ensemble.at(1, 1, "move-leader")
    for n in (1, 2, 3):
        config = str(ensemble.config(n))
        assert "-Djute.maxbuffer=2000000" in ensemble.run(1, "check", config)
        java_flags = ("-Djute.maxbuffer=2000000", "-Djava.net.preferIPv4Stack=true")
        assert "the data loads" in ensemble.run(0, "check", config, *java_flags)
        ensemble.status(n, 0, "--wait", "--can-stop", str(n))
        ensemble.stop(n)
        ensemble.kinds[n] = "ox"
        ensemble.start(n)
        assert ensemble.wait(n % 3 + 1)["members"][n - 1]["implementation"] == "oxkeeper"


def roll(ensemble: Operated) -> None:
    for n in (1, 2, 3):
        ensemble.status(n, 0, "--wait", "--can-stop", str(n))
        assert "the data loads" in ensemble.run(0, "check", str(ensemble.config(n)))
        ensemble.stop(n)
        ensemble.start(n)
    assert ensemble.wait()["failures_tolerated"] == 1


def move_leader(ensemble: Operated) -> None:
    assert "not a member" in ensemble.at(1, 2, "move-leader", "9")
    for n in (2, 2, 1):
        ensemble.at(3, 0, "move-leader", str(n))
        assert ensemble.wait()["leader"] == n


def log_level(ensemble: Operated) -> None:
    assert "expected a level" in ensemble.at(1, 2, "log-level", "debgu")
    assert ensemble.at(1, 0, "log-level", "warn", "--all").count("warn") == 3
    assert ensemble.at(2, 0, "log-level").split()[-1] == "warn"
    ensemble.run(0, "cli", "-server", f"127.0.0.1:{ensemble.client(1)}", "setAcl", "/", "world:anyone:crwd")
    assert "--auth" in ensemble.at(1, 1, "log-level", "reset")
    assert ensemble.at(1, 0, "log-level", "reset", "--all", "--auth", AUTH).count("info") == 3


def load_balancer(ensemble: Operated) -> None:
    """Each connection goes to the next member. The whitelist lacks otop, so top needs that member's admin server."""
    ports = itertools.cycle(ensemble.client(n) for n in (1, 2, 3))

    class Forward(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", next(ports))) as member:
                member.sendall(self.request.recv(16))
                self.request.sendall(member.makefile("rb").read())

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forward) as balancer:
        threading.Thread(target=balancer.serve_forever, args=[0.05], daemon=True).start()
        server = ["--server", f"127.0.0.1:{balancer.server_address[1]}"]
        for _ in range(3):
            ensemble.run(0, "status", *server, *PATIENT)
        ensemble.run(0, "top", "--once", "--interval", "0.1", *server)
        balancer.shutdown()


def hidden_members(ensemble: Operated) -> None:
    """Without their configuration files, the client ports of the other members cannot be found."""
    leader = ensemble.wait()["leader"]
    for n in (1, 2, 3):
        ensemble.config(n).rename(ensemble.home / f"hidden{n}")
    for n in (1, 2, 3):
        status = ensemble.status(n, 0, "--wait", "--timeout", "60", "--can-stop", str(n))
        assert status["leader"] == leader and sum(member["address"] is None for member in status["members"]) == 2, status
    stopped, other = (n for n in (1, 2, 3) if n != leader)
    ensemble.kill(stopped)
    ensemble.status(other, 1, "--can-stop", str(other))
    for n in (1, 2, 3):
        (ensemble.home / f"hidden{n}").rename(ensemble.config(n))
    ensemble.start(stopped)


def dead_member(ensemble: Operated) -> None:
    leader = ensemble.wait()["leader"]
    dead, other = (n for n in (1, 2, 3) if n != leader)
    ensemble.processes[dead].send_signal(signal.SIGSTOP)
    assert ensemble.status(other, 1)["members"][dead - 1]["state"] == "down"
    ensemble.kill(dead)
    assert ensemble.status(other, 1, "--can-stop", str(other))["failures_tolerated"] == 0
    assert "no quorum" in ensemble.at(other, 1, "member", "remove", str(other), "--auth", AUTH)
    assert json.loads(ensemble.page(other, "/api/ensemble"))["status"]["health"] == "degraded"
    assert "oxkeeper_failures_tolerated 0" in ensemble.page(leader, "/metrics")
    ensemble.stop(leader)
    assert ensemble.status(other, 2)["health"] == "unavailable"
    for n in (dead, leader):
        ensemble.start(n)
    ensemble.wait()


def grow(ensemble: Operated) -> None:
    for n in (4, 5):
        add = ["member", "add", *ensemble.joiner(n)]
        assert "Start server" in ensemble.at(1, 2, *add, "--dry-run")
        ensemble.prepare_again(n)
        ensemble.start(n)
        assert "--auth" in ensemble.at(1, 1, *add)
        assert "--auth" in ensemble.at(1, 1, *add, "--dry-run")
        assert "observer" in ensemble.at(1, 0, *add, "--dry-run", "--auth", AUTH)
        secure = [*add[:-1], f"{add[-1]};127.0.0.1:1", "--dry-run", "--auth", AUTH]
        assert ";127.0.0.1:1\n" not in ensemble.at(1, 0, *secure)
        assert ";127.0.0.1:1\n" in ensemble.at(1, 0, *secure, "--secure-port-in-line")
        assert n not in ensemble.voters()
        if n == 5:
            # This is the state that an interrupted run leaves.
            ensemble.at(1, 0, *add, "--observer", "--auth", AUTH)
        for _ in range(2):
            ensemble.at(1, 0, *add, "--auth", AUTH)
    assert (ensemble.voters(), ensemble.wait()["failures_tolerated"]) == ([1, 2, 3, 4, 5], 2)


def shrink(ensemble: Operated) -> None:
    ensemble.at(1, 0, "move-leader", "5", "--auth", AUTH)
    for n in (5, 4):
        ensemble.at(n, 0, "member", "remove", str(n), "--auth", AUTH)
        ensemble.stop(n)
    assert "not a member" in ensemble.at(1, 2, "member", "remove", "4")
    ensemble.at(1, 0, "member", "remove", "4", "--if-exists")
    assert ensemble.voters() == [1, 2, 3]


def change_with_sasl(ensemble: Operated) -> None:
    """Where clients must authenticate, the status report is brief. Without any, a new member must be told to identify itself."""
    jaas, module = ensemble.home / "jaas.conf", "org.apache.zookeeper.server.auth.DigestLoginModule required"
    jaas.write_text(f'Server {{ {module} user_admin="secret"; }};\nClient {{ {module} username="admin" password="secret"; }};\n')
    login = f"-Djava.security.auth.login.config={jaas}"
    ensemble.environment["SERVER_JVMFLAGS"] += (
        f" {login} -Dzookeeper.sessionRequireClientSASLAuth=true -Dzookeeper.superUser=admin"
        " -Dzookeeper.authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider")
    for n in (1, 2, 3):
        ensemble.stop(n)
        ensemble.start(n)
    ensemble.client_flags = login
    assert {member["implementation"] for member in ensemble.wait()["members"]} == {"oxkeeper"}
    brief = ensemble.run(0, "4lw", "127.0.0.1", str(ensemble.client(1)), "srvr+")
    assert "Mode: " in brief and not any(secret in brief for secret in ("server.", "digests", "free_bytes")), brief
    assert "--auth" in ensemble.at(1, 1, "log-level", "off", "--auth", "digest:no:body")
    for level in ("off", "reset"):
        ensemble.at(1, 0, "log-level", level, "--auth", AUTH)
    assert 'arguments="off" caller="super,digest:super,ip:127.0.0.1"' in ensemble.log(1)
    ensemble.environment["SERVER_JVMFLAGS"] += " -Dzookeeper.statusReport.enabled=false"
    add = ["member", "add", *ensemble.joiner(4)]
    ensemble.prepare_again(4)
    ensemble.start(4)
    assert "--no-verify" in ensemble.at(1, 1, *add)
    ensemble.stop(4)
    # It has taken the ensemble's server list, which lacks its own line.
    assert "member prepare again" in ensemble.run(2, "check", str(ensemble.config(4)))
    assert "holds data" in ensemble.at(1, 1, "member", "prepare", *ensemble.joiner(5), str(ensemble.config(4)))
    ensemble.at(1, 0, "member", "prepare", *ensemble.joiner(4), str(ensemble.config(4)))
    ensemble.environment["SERVER_JVMFLAGS"] += " -Dzookeeper.4lw.commands.whitelist=srvr,conf"
    ensemble.start(4)
    wrong_port = f"127.0.0.1:{ensemble.ports[5][1]}:{ensemble.ports[4][2]};127.0.0.1:{ensemble.client(4)}"
    assert "has the ports" in ensemble.at(1, 2, "member", "add", "4", wrong_port)
    ensemble.client_flags = ""
    ensemble.at(1, 2, *add)
    ensemble.client_flags = login
    ensemble.at(1, 0, *add)
    assert ensemble.voters() == [1, 2, 3, 4]
    ensemble.at(1, 0, "member", "remove", "4")


def refusals(ensemble: Operated) -> None:
    """What a start refuses, check and doctor refuse too, and they create no file."""
    home = ensemble.home / "refused"
    (home / "damaged/version-2").mkdir(parents=True)
    (home / "damaged/version-2/log.1").write_text("not a log" * 10)
    (home / "member").mkdir()
    (home / "member/myid").write_text("7")
    port = free_ports(1)[0]
    with socket.create_server(("127.0.0.1", 0)) as taken:
        busy = taken.getsockname()[1]
        for number, (lines, flags) in enumerate([
            ("metricsProvider.className=com.example.Provider", ""),
            ("tickTime=x", ""),
            (f"clientPort={busy}", ""),
            (f"admin.enableServer=true\nadmin.serverPort={port}", ""),
            (f"secureClientPort=0\nsecureClientPortAddress=127.0.0.1\nssl.keyStore.location={home}/missing.jks", ""),
            ("", f"-Djava.security.auth.login.config={home}/missing.conf"),
            ("", "-Dzookeeper.DigestAuthenticationProvider.digestAlg=none"),
            ("", "-Dzookeeper.datadir.autocreate=false"),
            (f"audit.enable=true\naudit.file={home}/missing/audit.log", ""),
            (f"dataDir={home}/member/myid/data", ""),
            (f"dataDir={home}/damaged", ""),
            (f"dataDir={home}/member\ninitLimit=5\nsyncLimit=5\nserver.1={ensemble.line(4)}\nserver.2={ensemble.line(5)}", ""),
        ]):
            config = home / "zoo.cfg"
            config.write_text(f"dataDir={home}/{number}\nclientPort={port}\nclientPortAddress=127.0.0.1\n"
                              f"admin.enableServer=false\nadmin.serverAddress=127.0.0.1\n{lines}\n")
            files = sorted(home.rglob("*"))
            for command in ("check", "doctor", "server"):
                assert sorted(home.rglob("*")) == files, f"a file was created for {lines} {flags}"
                result = subprocess.run([*programs.tool(), command, config], capture_output=True, text=True, timeout=60,
                                        check=False, env=os.environ | {"SERVER_JVMFLAGS": flags})
                assert result.returncode >= (1 if command == "server" else 2), f"{command} accepts {lines} {flags}"


def nothing_is_lost(ensemble: Operated) -> None:
    ensemble.writer.done.set()
    ensemble.writer.join()
    ensemble.wait()

    acknowledged = set(ensemble.writer.acknowledged)
    for n in (1, 2, 3):
        client = Client(ensemble.client(n), wait=60)
        client.sync()
        assert acknowledged and acknowledged <= set(client.children("/")), f"server.{n} lacks writes"


Step = Callable[[Operated], None]
COMMON = [roll, move_leader, log_level, load_balancer, hidden_members, dead_member, grow, shrink, nothing_is_lost, change_with_sasl]
STEPS = {"ox": [refusals, *COMMON], "java": [hung_java_leader, change_under_java_leader, migrate, *COMMON]}
MARKS = {"ox": [], "java": [pytest.mark.java, MORE_JAVA]}


@pytest.fixture(scope="module")
def started() -> Iterator[Callable[[str], Operated]]:
    @functools.cache
    def start(kind: str) -> Operated:
        ensemble = stack.enter_context(Operated(kind))
        ensemble.start(1, 2, 3)
        ensemble.wait()
        ensemble.writer.start()
        return ensemble

    with contextlib.ExitStack() as stack:
        yield start


@pytest.mark.oxkeeper
@pytest.mark.parametrize(("kind", "step"), [pytest.param(kind, step, marks=MARKS[kind]) for kind, steps in STEPS.items() for step in steps])
def test(started: Callable[[str], Operated], kind: str, step: Step) -> None:
    """Each step builds on the earlier ones, so those that were not selected run first."""
    ensemble = started(kind)
    if ensemble.has_failed:
        pytest.skip("an earlier step has failed")

    try:
        while step not in ensemble.passed:
            due = STEPS[kind][len(ensemble.passed)]
            due(ensemble)
            ensemble.passed.append(due)
    except BaseException:
        ensemble.has_failed = True
        print(*map(ensemble.tail, ensemble.members))
        raise
