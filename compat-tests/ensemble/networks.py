#!/usr/bin/env python3
# scenario: name=networks needs=root,nftables load=0.4
# scenario: name=networks-drawn args="--seeds 1 2 10 13 39" needs=root,nftables minutes=2 slow="repeats a scenario of CI on sites with data, old files and many cores"
"""Replication, the admin port and the commands on each network that a site can have. With Java under test, only replication."""

import argparse
import asyncio
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import traceback
from contextlib import closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from harness import faults, hosts, network, programs, sandbox
from harness.aio import WAIT_S, AsyncEnsemble
from harness.connection import Connection
from harness.site import HOST, NETWORKS, Site
from harness.wire import Op

MEMBERS = (1, 2, 3)
ADMIN_PORT = 8080
SETTINGS = {
    # A member that waited for a dead address would not join within the test's limit.
    "cnxTimeout": 10 * WAIT_S * 1000,
    "preAllocSize": 64,
    "admin.snapshot.enabled": "true",
    # The password is "secret".
    "DigestAuthenticationProvider.superDigest": "super:lK75jTNcA+U9vtVEw5vB51mj/w4=",
}
# Prints the start of a snapshot, as a backup job would download it.
DOWNLOAD = r"""
import asyncio, sys
async def download(host, port):
    reader, writer = await asyncio.open_connection(host, port, happy_eyeballs_delay=0.1)
    writer.write(f"GET /commands/snapshot?streaming=true HTTP/1.0\r\nHost: {host}:{port}\r\n".encode())
    writer.write(b"Authorization: digest super:secret\r\n\r\n")
    print((await reader.read()).partition(b"\r\n\r\n")[2][:200])
asyncio.run(download(*sys.argv[1:]))
"""


class Trial:
    def __init__(self, site: Site, directory: Path) -> None:
        members = dict.fromkeys(MEMBERS, programs.under_test())
        self.ensemble = AsyncEnsemble(directory, members, settings=SETTINGS, network=network.Network(MEMBERS), site=site)
        assert self.ensemble.topology
        self.topology = self.ensemble.topology
        self.admin_ports = {n: ADMIN_PORT + n * (site.network == HOST) for n in MEMBERS}
        self.written: set[str] = set()

        if not programs.is_java_under_test():
            for n, member in self.ensemble.members.items():
                settings = f"admin.enableServer=true\nadmin.serverPort={self.admin_ports[n]}"
                member.config.write_text(member.config.read_text().replace("admin.enableServer=false", settings))

    async def run(self) -> None:
        async with self.ensemble:
            await self.replicate()
            for n, how in [(1, signal.SIGTERM), (3, signal.SIGKILL)]:
                await self.restart(n, how)

            if not programs.is_java_under_test():
                await self.download_snapshot()
                await self.run_commands()
                await self.replicate()
                errors = [line for member in self.ensemble.members.values() for line in member.output().splitlines() if " ERROR " in line]
                assert not errors, errors

    async def replicate(self) -> None:
        """Each running member has all earlier writes, and takes another."""
        for member in self.ensemble.members.values():
            if member.is_running:
                with closing(await Connection.open(member.address)) as connection:
                    await connection.sync()
                    assert self.written <= {f"/{name}" for name in await connection.children("/")}
                    self.written.add(await connection.create(f"/write-{len(self.written)}"))
                    await connection.call(Op.CLOSE_SESSION)

    async def restart(self, n: int, how: signal.Signals) -> None:
        async with faults.stopped(self.ensemble.members[n], how):
            await self.ensemble.settle(*(other for other in MEMBERS if other != n))
            await self.replicate()
        await self.ensemble.settle()
        await self.replicate()

    async def run_on(self, host: int, *command: str) -> str:
        environment = {**os.environ, "OXKEEPER_AUTH": "digest:super:secret", "CLIENT_JVMFLAGS": ""}
        process = await asyncio.create_subprocess_exec(
            *self.topology.prefix(host), *command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment
        )
        output, errors = await asyncio.wait_for(process.communicate(), 2 * WAIT_S)
        assert process.returncode == 0, f"{command} exits with {process.returncode}: {output.decode()}{errors.decode()}"
        return output.decode()

    async def download_snapshot(self) -> None:
        start = await self.run_on(1, sys.executable, "-I", "-c", DOWNLOAD, self.topology.listed(2), str(self.admin_ports[2]))
        assert start.startswith(("b'ZKSN", 'b"ZKSN')), start

    async def run_commands(self) -> None:
        """The operator is on the host of member 1, and names member 2 as its server line does."""
        host, port = self.topology.listed(2), self.ensemble.members[2].port

        async def tool(*arguments: str) -> str:
            return await self.run_on(1, *programs.tool(), *arguments)

        async def ask(*arguments: str) -> str:
            return await tool(*arguments, "--server", f"{host}:{port}", "--response-timeout", "20")

        status = json.loads(await ask("status", "--wait", "--timeout", str(WAIT_S), "--json"))
        assert [member["id"] for member in status["members"]] == list(MEMBERS), status
        assert await tool("4lw", host, str(port), "ruok") == "imok"
        assert "write-0" in await tool("cli", "-server", f"{host}:{port}", "ls", "/")
        assert len(json.loads(await ask("member", "list", "--json"))["members"]) == len(MEMBERS)
        assert len(set(re.findall(r"server\.\d", await ask("reload", "--all")))) == len(MEMBERS)

        with closing(await Connection.open(self.ensemble.members[3].address)) as connection:
            await ask("session", "disconnect", hex(connection.state.id))
            await asyncio.wait_for(connection.closed, WAIT_S)

        successor = await self.ensemble.settle() % len(MEMBERS) + 1
        await ask("move-leader", str(successor))
        assert await self.ensemble.settle() == successor


async def passes(name: str, site: Site) -> bool:
    with tempfile.TemporaryDirectory(prefix="networks-") as directory:
        trial = Trial(site, Path(directory))
        try:
            await trial.run()
        except (AssertionError, OSError) as error:
            traceback.print_exc()
            print(*(member.tail() for member in trial.ensemble.members.values()), sep="\n")
            print(f"FAIL {name} {error!r}", flush=True)
            return False

    print(f"PASS {name}", flush=True)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--networks", nargs="+", choices=NETWORKS, default=NETWORKS, help="each on an otherwise empty site (default: all)")
    parser.add_argument("--seeds", nargs="+", type=int, default=[], help="draw a site for each seed instead")
    options = parser.parse_args()

    sites = {f"site-{seed}": Site.draw(seed, with_network=True) for seed in options.seeds}
    sites = sites or {name: Site(network=name) for name in options.networks}
    if not sandbox.is_entered():
        if reason := network.obstacle() or hosts.obstacle():
            print(f"SKIP networks {reason}\n0 passed, 0 failed, 1 skipped")
            return 0
        # The sandbox cannot install what a site needs.
        for site in sites.values():
            site.environment()
    sandbox.enter()

    verdicts = [asyncio.run(passes(name, site)) for name, site in sites.items()]
    print(f"{verdicts.count(True)} passed, {verdicts.count(False)} failed, 0 skipped")
    return int(not all(verdicts))


if __name__ == "__main__":
    sys.exit(main())
