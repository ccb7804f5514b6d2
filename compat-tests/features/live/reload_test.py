"""`oxkeeper reload`: each kind of key takes effect, and a bad file changes nothing."""

import asyncio
import re
from pathlib import Path
from time import monotonic

import pytest
from harness.aio import until
from harness.connection import Connection, four_letter_word
from harness.live_files import finished
from harness.programs import Program, under_test
from harness.session import LIBRARIES, Session
from harness.wire import ZkError

from .scenario import Scenario, configure, replace

MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule required"

pytestmark = pytest.mark.oxkeeper


def usage(pid: int) -> dict[str, int]:
    status = Path(f"/proc/{pid}/status").read_text()
    fields = {name: int(re.findall(rf"{name}:\s+(\d+)", status)[0]) for name in ("RssAnon", "Threads")}
    return {**fields, "files": len(list(Path(f"/proc/{pid}/fd").iterdir()))}


async def can_create(connection: Connection) -> bool:
    try:
        await connection.create("/n", flags=3)
    except ZkError:
        return False
    return True


class Reload(Scenario):
    async def test_limits_apply_at_once_and_status_names_them(self) -> None:
        await self.start([under_test()])
        client = await self.connect(1)

        (report,) = await self.reload({"maxClientCnxns": 1, "memoryBudgetInMb": 1, "tickTime": 500, "4lw.commands.whitelist": "conf"})
        self.assertEqual(report["needs_restart"], [{"key": "tickTime", "from": "2000", "to": "500"}])
        self.assertFalse(await can_create(client))
        with self.assertRaises(OSError):
            await self.connect(1)
        self.assertIn("not in the whitelist", await four_letter_word(client.address, "ruok"))
        self.assertRegex(str((await self.ask("status", code=1))["warnings"]), "memoryBudgetInMb.*maxClientCnxns")

        await self.reload({"maxClientCnxns": 0, "memoryBudgetInMb": None, "connection_throttle_tokens": 1,
                           "connection_throttle_fill_time": 600000})
        self.assertTrue(await can_create(client))
        await self.connect(1)
        with self.assertRaises(OSError):
            await self.connect(1)

    async def test_a_dry_run_reports_what_the_reload_does_and_applies_nothing(self) -> None:
        await self.start([under_test()])
        client = await self.connect(1)
        by_pid = ("reload", "--pid", self.members[1].process.pid)
        configure(self.members[1], {"memoryBudgetInMb": 1, "tickTime": 500, "requestRate.prefixes": "/a/*=5", "maxClientCnxn": 5})

        for flags in ((), ("--dry-run",)):
            self.assertIn("did you mean maxClientCnxns", await self.run_tool(*by_pid, *flags, code=1))
        self.assertIn("would change memoryBudgetInMb", await self.run_tool(*by_pid, "--dry-run", "--force"))
        preview = await self.ask("reload", "--dry-run", "--force")
        self.assertRegex(str(preview), "limits no subtree.*reached already")
        self.assertTrue(await can_create(client))

        self.assertEqual(await self.ask("reload", "--force"), {**preview, "dry_run": False})
        self.assertFalse(await can_create(client))

    async def test_a_change_of_quorum_tls_warns_against_a_plain_restart(self) -> None:
        await self.start([under_test()])
        by_pid = ("reload", "--pid", self.members[1].process.pid)

        configure(self.members[1], {"tickTime": 500})
        self.assertNotIn("portUnification", await self.run_tool(*by_pid))
        configure(self.members[1], {"sslQuorum": "true"})
        self.assertIn("rejoins only if all have portUnification=true", await self.run_tool(*by_pid))
        self.assertIn("portUnification=true", await self.run_tool(*by_pid, "--json"))

    async def test_mistakes_in_passwords_are_reported_without_the_passwords(self) -> None:
        jaas = self.directory / "jaas.conf"
        replace(jaas, f'Server {{ {MODULE} user_app="old"; }};')
        await self.start([Program(under_test().command, (f"-Djava.security.auth.login.config={jaas}",))])

        for value, code, expected in (("“hush”", 0, "typographic"), ('"a\nhush"', 0, "line break"), ('"a${hush}"', 1, "user_app"),
                                      ("a\nhush", 1, "on line 2")):
            replace(jaas, f"Server {{ {MODULE} user_app={value}; }};")
            said = await self.run_tool("reload", "--pid", self.members[1].process.pid, code=code)
            self.assertIn(expected, said)
            self.assertNotIn("hush", said + self.members[1].log.read_text())

    async def test_a_truncated_super_digest_is_refused_unless_it_is_already_in_use(self) -> None:
        key, whole = "DigestAuthenticationProvider.superDigest", "super:lK75jTNcA+U9vtVEw5vB51mj/w4="
        await self.start([under_test()], {key: whole[:-4]})
        await self.reload({"maxClientCnxns": 7})
        await self.reload({key: whole})

        configure(self.members[1], {key: whole[:-4]})
        self.assertIn("no password matches", str(await self.ask("reload", code=1)))
        await self.reload({key: None})

    async def test_autopurge_can_be_turned_on(self) -> None:
        await self.start([under_test()], {"snapCount": 10, "preAllocSize": 64})
        client = await self.connect(1)
        while len(snapshots := finished(self.members[1].data, "version-2/snapshot.*")) < 6:
            await can_create(client)

        async def is_purged() -> bool:
            return sum(path.exists() for path in snapshots) <= 3

        await self.reload({"autopurge.purgeInterval": 1})
        await until("the purge", is_purged)

    async def test_a_delaying_rate_slows_the_flood_and_spares_the_quiet_client(self) -> None:
        await self.start([under_test()])
        busy, quiet = await self.connect(1), await self.connect(1)
        await self.reload({"requestRate.perIdentity": 200, "requestRate.delay": "true"})

        began = monotonic()
        flood = asyncio.gather(*(busy.set("/", b"x") if n % 2 else busy.get("/") for n in range(1000)))
        await asyncio.sleep(0.5)
        for _ in range(20):
            await quiet.get("/")
        self.assertFalse(flood.done(), "the quiet client waited behind the flood")

        await asyncio.wait_for(flood, 10)
        self.assertGreater(monotonic() - began, 3.9)

    async def test_a_delay_beyond_the_session_timeout_costs_no_connection(self) -> None:
        await self.start([under_test()], {"requestRate.prefixes": "/=1", "requestRate.delay": "true"})
        sessions = [Session([self.members[1].address], 6, LIBRARIES[name]) for name in ("java", "kazoo", "go") * 4]
        for session in sessions:
            self.addCleanup(session.close)

        await asyncio.gather(*(session.get("/") for session in sessions))
        self.assertEqual({len(session.connections) for session in sessions}, {1})

    async def test_quorum_logins_change_only_in_a_safe_order(self) -> None:
        jaas = self.directory / "jaas.conf"

        def write(accepted: str, own: str) -> None:
            users = " ".join(f'user_{name}="{name}"' for name in accepted)
            replace(jaas, f'QuorumServer {{ {MODULE} {users}; }}; QuorumLearner {{ {MODULE} username="{own}" password="{own}"; }};')

        write("a", "a")
        settings = {f"quorum.auth.{key}": "true" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")}
        await self.start([Program(under_test().command, (f"-Djava.security.auth.login.config={jaas}",))] * 3, settings)

        write("b", "b")
        await self.ask("reload", "--all", code=1)
        for accepted, own in (("ab", "a"), ("ab", "b"), ("b", "b")):
            write(accepted, own)
            await self.reload({})

        await self.members[3].stop()
        self.members[3].start()
        await self.ensemble.settle()

    @pytest.mark.slow(reason="reloads a thousand times", minutes=3)
    async def test_a_thousand_reloads_under_load_leak_nothing_and_are_atomic(self) -> None:
        jaas = self.directory / "jaas.conf"
        good_jaas = f'Server {{ {MODULE} user_app="secret"; }};'
        replace(jaas, good_jaas)
        await self.start([Program(under_test().command, (f"-Djava.security.auth.login.config={jaas}",))] * 3,
                         {"reactorThreads": 2, "watchCatchUp.maxBytes": 0})
        member = self.members[3]
        probe = await self.connect(3)

        async def work(client: Connection) -> None:
            while True:
                await asyncio.gather(client.set("/", b""), *(client.get("/") for _ in range(4)), asyncio.sleep(0.02))

        load = [asyncio.create_task(work(await self.connect(n))) for n in (1, 2, 3, 3)]
        applied, samples = 0, {}
        for n in range(1000):
            # One mistake is found while zoo.cfg is read, and the other after several parts have prepared.
            mistake = {2: "line", 5: "JAAS"}.get(n % 6)
            replace(jaas, "Server {" if mistake == "JAAS" else good_jaas.replace("secret", str(n)))
            configure(member, {"maxClientCnxns": 100 + n, "diskReserveInMb": n % 2 * 10**9, "blockedClients": f"sasl:u{n}",
                               "requestRate.perIdentity": 10000 + n, "requestRate.delay": "true",
                               "slowRequest.threshold": "soon" if mistake == "line" else 0})

            way = ("--pid", member.process.pid) if n % 4 else ("--server", self.ensemble.connect_string(3), "--response-timeout", 5)
            said = await self.run_tool("reload", *way, code=1 if mistake else 0)
            self.assertIn(mistake or "changed maxClientCnxns", said)
            applied = applied if mistake else n

            self.assertIn(f"maxClientCnxns={100 + applied}\n", await four_letter_word(member.address, "conf", 10))
            self.assertEqual(await can_create(probe), applied % 2 == 0, n)
            if n in (301, 997):
                samples[n] = usage(member.process.pid)

        self.assertEqual((await self.ask("session"))["blocked"], [f"sasl:u{applied}"])
        self.assertEqual([task.exception() for task in load if not task.cancel()], [])
        print(samples)
        for name, slack in {"RssAnon": 4096, "Threads": 2, "files": 4}.items():
            self.assertLessEqual(samples[997][name], samples[301][name] + slack, name)
