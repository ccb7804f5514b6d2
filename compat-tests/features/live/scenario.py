"""What the tests of `reload`, `session` and `rebalance` share. SERVER_CMD names the server."""

import asyncio
import json
import os
import tempfile
import unittest
from asyncio.subprocess import PIPE
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

from harness.aio import WAIT_S, AsyncEnsemble, Member
from harness.connection import Connection
from harness.programs import Program, installed, under_test
from lib.free_ports import free_ports


def replace(path: Path, text: str) -> None:
    """A server that watches the file never sees a part of it."""
    draft = path.with_suffix(".new")
    draft.write_text(text)
    draft.replace(path)


def configure(member: Member, settings: Mapping[str, object]) -> None:
    """`None` removes a key."""
    lines = {**dict(line.split("=", 1) for line in member.config.read_text().splitlines()), **settings}
    replace(member.config, "".join(f"{key}={value}\n" for key, value in lines.items() if value is not None))


class Scenario(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="oxkeeper-live-")))
        self.environment: dict[str, str] = {}

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)

    def prepare(self, programs: list[Program] | None = None, settings: Mapping[str, object] | None = None) -> None:
        self.ensemble = AsyncEnsemble(self.directory, dict(enumerate(programs or [under_test()] * 3, 1)), settings=settings)
        self.members = self.ensemble.members
        self.environment["OXKEEPER_SERVER"] = self.ensemble.connect_string()
        self.addAsyncCleanup(self.ensemble.__aexit__)

        for member in self.members.values():
            if member.program.command == under_test().command:
                configure(member, {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": free_ports(1)[0]})

    async def start(self, programs: list[Program] | None = None, settings: Mapping[str, object] | None = None) -> None:
        self.prepare(programs, settings)
        await self.ensemble.__aenter__()

    async def connect(self, member: int) -> Connection:
        connection = await Connection.open(self.members[member].address)
        self.addCleanup(connection.close)
        return connection

    async def run_tool(self, *arguments: object, code: int | None = 0, **environment: str) -> str:
        variables = {**os.environ, **self.environment, **environment}
        tool = await asyncio.create_subprocess_exec(under_test().command[0], *map(str, arguments), stdout=PIPE, stderr=PIPE, env=variables)
        out, errors = (text.decode() for text in await tool.communicate())
        self.assertIn(code, (None, tool.returncode), f"{arguments}:\n{out}{errors}")
        return out if "--json" in arguments else out + errors

    async def ask(self, *arguments: object, code: int = 0) -> Any:
        """Runs a command for the ensemble, and returns its JSON."""
        return json.loads(await self.run_tool(*arguments, "--json", "--response-timeout", 5, code=code))

    async def reload(self, settings: Mapping[str, object]) -> Any:
        for member in self.members.values():
            configure(member, settings)
        return (await self.ask("reload", "--all"))["servers"]

    async def crowd(self, flags: list[str], *arguments: object) -> Callable[[], Awaitable[dict[str, int]]]:
        """Starts Crowd.java, and waits for its clients. The result fetches its counts."""
        java, *rest = installed("crowd")
        process = await asyncio.create_subprocess_exec(java, *flags, *rest, *map(str, arguments), stdin=PIPE, stdout=PIPE)
        self.addAsyncCleanup(process.communicate)
        self.addCleanup(process.kill)

        async def counts() -> dict[str, int]:
            process.stdin.write(b"\n")
            return json.loads(await asyncio.wait_for(process.stdout.readline(), WAIT_S))

        await counts()
        return counts
