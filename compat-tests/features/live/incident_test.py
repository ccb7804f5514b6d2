"""The commands for an incident, when the usual ways to a member are closed."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
from contextlib import suppress

import pytest
from harness import network, wire
from harness.aio import until
from harness.client import Client
from harness.programs import java, under_test

from .scenario import Scenario, configure

AUTH, AUTH_XID = 100, -4
SECURED = {"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest", "4lw.commands.whitelist": "srvr",
           "DigestAuthenticationProvider.superDigest": "super:lK75jTNcA+U9vtVEw5vB51mj/w4="}

OTHER_HOSTS = pytest.mark.slow(reason="repeats the commands of a test of CI beside other members or networks", minutes=0.5)

pytestmark = pytest.mark.oxkeeper


@pytest.mark.root
@pytest.mark.java
@pytest.mark.needs("ip")
@pytest.mark.parametrize("name", [
    "cut_off_member", "stranger", "own_host",
    *(pytest.param(name, marks=OTHER_HOSTS) for name in ("frozen_member", "java_member", "trial_observer", "nat")),
])
def test_on_separate_hosts(name: str) -> None:
    if obstacle := network.obstacle():
        pytest.skip(obstacle)
    java()  # The sandbox cannot download it.
    subprocess.run([sys.executable, "-B", "-m", "features.live.separate_hosts", f"Hosts.test_{name}"], check=True, timeout=300)


class Incidents(Scenario):
    async def test_an_operator_who_has_blocked_itself_can_undo_that(self) -> None:
        self.prepare(settings=SECURED)
        self.environment["OXKEEPER_AUTH"] = "digest:super:secret"
        for member in self.members.values():
            member.start()
        await self.ask("status", "--wait", "--timeout", 60)

        for client in ("127.0.0.1", "0.0.0.0/0", "digest:super"):
            await self.ask("session", "block", client)
            self.assertEqual((await self.ask("session"))["blocked"], [client])
            await self.ask("session", "unblock", client)

        await self.reload({"blockedClients": "127.0.0.1"})
        await self.reload({"blockedClients": None})

        await self.ask("session", "block", "127.0.0.1")
        await self.members[1].stop()
        await self.members[2].stop()
        self.assertEqual((await self.ask("session", "unblock", "127.0.0.1", code=1))["unblocked"], "127.0.0.1")

    async def test_without_a_status_report_an_unblock_needs_no_session(self) -> None:
        await self.start(settings={"statusReport.enabled": "false", "4lw.commands.whitelist": "srvr,ruok"})
        ports = {n: member.config.read_text().split("admin.serverPort=")[1].split()[0] for n, member in self.members.items()}
        admins = [f"--admin={n}=127.0.0.1:{port}" for n, port in ports.items()]
        for command in ("block", "unblock"):
            await self.ask("session", *admins, command, "127.0.0.1")
        await self.connect(1)

    async def test_without_a_status_report_a_missing_login_is_named(self) -> None:
        self.prepare(settings=SECURED)
        for member in self.members.values():
            member.start()
        for n, member in self.members.items():
            await until(f"member {n} to serve", member.mode)

        self.assertIn("The server requires a login", await self.run_tool("status", code=None))

    async def test_the_servers_user_needs_no_admin_port(self) -> None:
        self.prepare(settings={"admin.requireAdministrator": "true"})
        for member in self.members.values():
            configure(member, {"admin.enableServer": "false"})
        await self.ensemble.__aenter__()

        for way in ((), ("--pid", self.members[1].pid)):
            await self.ask("session", *way, "expire", hex((await self.connect(2)).state.id))
            await self.ask("rebalance", *way)
        for command in (("reload",), ("reload", "--all"), ("log-level", "--all", "info"), ("move-leader",)):
            await self.ask(*command)
        self.assertRegex(self.members[3].log.read_text(), r"expire_session.*caller=.*uid:\d+")

        await self.members[1].stop(signal.SIGTERM)
        await self.ask("session", "--pid", self.members[1].pid, code=2)

    @pytest.mark.root
    async def test_the_local_socket_serves_no_other_user_and_none_without_the_files(self) -> None:
        await self.start([under_test()])
        name = f"\0oxkeeper/{self.members[1].pid}/{os.stat('/proc/self/ns/pid').st_ino}/admin"
        for user, expected in ((65534, b""), (0, b"HTTP/1.1 401")):
            with socket.socket(socket.AF_UNIX) as caller, suppress(BrokenPipeError, ConnectionResetError):
                caller.settimeout(10)
                os.seteuid(user)
                try:
                    caller.connect(name)
                finally:
                    os.seteuid(0)
                caller.sendall(b"GET /sessions HTTP/1.1\r\nAuthorization: directory guessed\r\n\r\n")
                self.assertEqual(caller.recv(12), expected)

    async def test_no_reactor_lets_a_blocked_session_resume(self) -> None:
        await self.start([under_test()], {"reactorThreads": 4})
        await self.ask("session", "block", "digest:bob")
        address = self.members[1].address
        with Client(address) as bob, suppress(wire.ZkError):
            bob.call(AUTH, wire.integer(0) + wire.text("digest") + wire.text("bob:pw"), AUTH_XID)
        await asyncio.sleep(1)

        for _ in range(8):
            await self.connect(1)
            with self.assertRaises(OSError):
                Client(address, session=bob.session, password=bob.password)

        await self.ask("session", "unblock", "digest:bob")
        Client(address, session=bob.session, password=bob.password).end()
