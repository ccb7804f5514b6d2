"""Session passwords from `session.secretFile`."""

import asyncio
import dataclasses
import re
import secrets
import signal
import subprocess
import urllib.request
from pathlib import Path

import pytest
from harness.aio import Member, until
from harness.connection import Connection, SessionState, four_letter_word
from harness.programs import java, named, under_test
from harness.scenarios import OLDER_RELEASE
from harness.wire import ZkError
from kazoo.client import KazooClient

from .scenario import Scenario, configure

OLD = secrets.token_hex(32)
NEW = secrets.token_hex(32)
STOCK = "zookeeper"
# The three files that turn the secret on, that rotate it, and that turn it off. `None` removes the key.
CHANGES = [
    ([STOCK, OLD], [OLD, STOCK], [OLD]),
    ([OLD, NEW], [NEW, OLD], [NEW]),
    ([NEW, STOCK], [STOCK, NEW], None),
]

pytestmark = pytest.mark.oxkeeper


def admin_response(member: Member, command: str) -> str:
    (port,) = re.findall(r"admin.serverPort=(\d+)", member.config.read_text())
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/commands/{command}", timeout=30) as response:
        return response.read().decode()


class Secrets(Scenario):
    def write(self, member: int, lines: list[str] | None) -> Path:
        path = self.directory / f"{member}.secret"
        path.touch(0o600)
        path.write_text("".join(f"{line}\n" for line in lines or []))
        configure(self.members[member], {"session.secretFile": path if lines else None})
        return path

    async def load(self, member: int, lines: list[str] | None, *flags: str, code: int = 0) -> str:
        self.write(member, lines)
        return await self.run_tool("reload", "--pid", self.members[member].pid, *flags, code=code)

    async def restart(self, member: int, lines: list[str] | None) -> None:
        self.write(member, lines)
        await self.members[member].stop(signal.SIGTERM)
        self.members[member].start()
        await self.ensemble.settle()

    async def resume(self, member: int, state: SessionState) -> Connection:
        connection = await Connection.open(self.members[member].address, state)
        self.addCleanup(connection.close)
        return connection

    async def healthy(self) -> str:
        """On a busy machine, a member may be sick for a moment. A warning about passwords is never right here."""
        async def probe() -> str | None:
            text = await self.run_tool("status", "--response-timeout", 5, code=None)
            self.assertNotIn("loses its session", text)
            return text if "\nhealthy:" in text else None

        return await until("a healthy ensemble", probe)

    async def connections(self) -> dict[str, str]:
        """The member and the client's address for each connected session."""
        found = {}
        for number, member in self.members.items():
            for address, session in re.findall(r"/(\S+?)\[.*sid=(0x[0-9a-f]+)", await four_letter_word(member.address, "cons")):
                found[session] = f"{number} {address}"
        return found

    def start_c_client(self, servers: str) -> None:
        program = self.directory / "idle_client"
        subprocess.run(["gcc", "-std=gnu23", "-DTHREADED", Path(__file__).with_name("idle_client.c"), "-o", program, "-lzookeeper_mt"],
                       check=True)
        self.enterContext(subprocess.Popen([program, servers], stdin=subprocess.PIPE))

    async def start_libraries(self) -> set[str]:
        """Returns the sessions of a Java client, a C client and kazoo."""
        servers = self.ensemble.connect_string()
        await self.crowd([], "idle", 1, servers)
        self.start_c_client(servers)

        kazoo = KazooClient(servers, 30, connection_retry={"max_tries": -1, "max_delay": 0.2})
        self.addCleanup(kazoo.close)
        self.addCleanup(kazoo.stop)
        kazoo.start(60)

        async def probe() -> set[str] | None:
            sessions = set(await self.connections())
            return sessions if len(sessions) == 3 else None

        return await until("three sessions", probe)

    async def wait_for_sessions(self, sessions: set[str], left: dict[str, str]) -> dict[str, str]:
        """Waits until each session has a connection that is not among those that it has `left`, and returns these."""
        async def probe() -> dict[str, str] | None:
            new = {session: address for session, address in (await self.connections()).items() if left.get(session) != address}
            return new if sessions <= new.keys() else None

        return await until("the clients to resume their sessions", probe, 60)

    async def reconnect(self, sessions: set[str]) -> None:
        before = await self.wait_for_sessions(sessions, {})
        for session in sessions:
            await self.ask("session", "disconnect", session)
        await self.wait_for_sessions(sessions, before)

    @pytest.mark.java("curator")
    @pytest.mark.needs("c_client")
    @pytest.mark.slow(reason="waits for real client libraries after each reload", minutes=1)
    async def test_libraries_keep_their_sessions_through_reloads(self) -> None:
        await self.start()
        sessions = await self.start_libraries()

        for accept, issue, remove in CHANGES:
            for lines in (accept, issue):
                for member in self.members:
                    await self.load(member, lines)
                    status = await self.healthy()
            self.assertRegex(status, r"still have a password of \w+: [3-9]")

            await self.reconnect(sessions)
            for member in self.members:
                await self.load(member, remove)
            self.assertNotIn("password", await self.healthy())
            await self.reconnect(sessions)

    @pytest.mark.java("curator")
    @pytest.mark.needs("c_client")
    @pytest.mark.slow(reason="restarts members 27 times, and waits for the clients each time", minutes=2)
    async def test_libraries_keep_their_sessions_through_restarts(self) -> None:
        await self.start()
        sessions = await self.start_libraries()

        for lines in (lines for change in CHANGES for lines in change):
            for member in self.members:
                await self.restart(member, lines)
                await self.wait_for_sessions(sessions, {})
                await self.healthy()
        await self.reconnect(sessions)

    async def test_mistakes_are_named_and_nothing_shows_the_secret(self) -> None:
        await self.start()
        owner = await self.connect(1)
        computable = dataclasses.replace(owner.state)

        self.assertIn("have session passwords of zookeeper", await self.load(1, [OLD], code=1))
        for member in self.members:
            await self.load(member, [OLD, STOCK])
        owner = await self.resume(2, owner.state)
        for member in self.members:
            await self.load(member, [OLD], "--force")

        for member in self.members:
            with self.assertRaises(ZkError):
                await self.resume(member, computable)
        await owner.create("/lock", flags=1)

        shown = await self.load(3, [NEW])
        shown += await self.run_tool("status", "--response-timeout", 5, code=1)
        self.assertIn("a client of server.1, server.2 loses its session if it reconnects to server.3,", shown)

        for command in (("check", "--no-data", self.members[3].config), ("status", "--wait", "--timeout", 1), ("rebalance",)):
            self.assertIn("loses its session if it reconnects to server.3,", await self.run_tool(*command, code=1))

        shown += await self.load(3, [NEW[:31]], code=1)
        shown += await self.run_tool("check", "--no-data", self.members[3].config, code=2)
        self.assertEqual(shown.count("line 1 is neither the word zookeeper nor a secret of at least 32 characters"), 2)

        config = self.members[3].config
        self.write(3, [OLD]).chmod(0o644)
        self.assertIn("warning: every user of this host can read", await self.run_tool("check", "--no-data", config, code=1))
        self.assertIn("ignores session.secretFile", await self.run_tool("check", "--no-data", "--for-java", "3.9", config, code=2))
        self.write(3, [OLD]).unlink()
        self.assertRegex(await self.run_tool("server", config, code=1), r"cannot read \S+3.secret \(session.secretFile\)")

        first = self.members[1]
        for command in ("configuration", "environment", "system_properties", "initial_configuration", "monitor"):
            shown += admin_response(first, command)
        shown += "".join(await asyncio.gather(*(four_letter_word(first.address, word) for word in ("conf", "envi", "srvr+"))))
        shown += "".join(member.output() for member in self.members.values())
        for secret in (OLD, NEW):
            self.assertNotIn(secret[:16], shown)

    @pytest.mark.java
    @pytest.mark.needs("release:6d85273")
    @OLDER_RELEASE
    async def test_beside_java_and_a_release_without_secrets(self) -> None:
        await self.start([under_test(), named("release-6d85273"), java()])
        state = (await self.connect(1)).state
        for member in (2, 3, 1):
            await (await self.resume(member, state)).sync()
        self.assertNotIn("secret", await self.healthy())

        await self.load(1, [STOCK, OLD])
        self.assertIn("warning: server.3 is Apache ZooKeeper", await self.healthy())
        for member in (1, 3, 2):
            await (await self.resume(member, state)).sync()

        await self.load(1, [OLD, STOCK])
        status = await self.run_tool("status", "--response-timeout", 5, code=1)
        self.assertIn("a client of server.1 loses its session if it reconnects to server.2, server.3,", status)
