"""`oxkeeper session` and `oxkeeper rebalance`."""

import asyncio
import dataclasses
import signal
from time import monotonic

import pytest
from harness.connection import Connection
from harness.programs import java, under_test
from harness.session import LIBRARIES, Session
from harness.wire import ZkError

from .scenario import Scenario

EPHEMERAL_SEQUENTIAL = 3

pytestmark = pytest.mark.oxkeeper


class Sessions(Scenario):
    def session(self, *members: int, timeout_s: float = 30, jitter_s: float = 0) -> Session:
        library = dataclasses.replace(LIBRARIES["java"], jitter_s=jitter_s)
        session = Session([self.members[n].address for n in members], timeout_s, library)
        self.addCleanup(session.close)
        return session

    async def free_lock(self, owner: Session, rival: Connection, path: str, *flags: str) -> None:
        await owner.create(path)
        held = await owner.create(f"{path}/z-", flags=EPHEMERAL_SEQUENTIAL)
        await owner.get(path, watch=True)
        await rival.create(f"{path}/a-", flags=EPHEMERAL_SEQUENTIAL)
        await rival.get(held, watch=True)

        shown = (await self.ask("session", "show", path))["session"]
        self.assertEqual((shown["id"], shown["ephemeral_paths"], shown["watched_paths"]), (hex(owner.state.id), [held], [path]))

        await self.ask("session", "expire", *flags, shown["id"])
        async with asyncio.timeout(20):
            while not (rival.events and owner.expired_at):
                await asyncio.sleep(0.01)
        (only,) = [connection for connection in owner.connections if hex(connection.state.id) == shown["id"]]
        self.assertLess(only.closed_at, rival.received_at)

    async def test_an_owner_that_reconnects_at_once_is_cut_off_before_its_rival_gets_the_lock(self) -> None:
        await self.start(settings={"reactorThreads": 2})
        for members in ((1, 2, 3), (3, 1, 2)):
            await self.free_lock(self.session(*members), await self.connect(3), f"/lock{members[0]}")

        self.assertRegex(self.members[3].log.read_text(), "running an admin command.*expire_session.*caller=.*127.0.0.1")
        await self.ask("session", "expire", "0x1234", code=1)

    @pytest.mark.java
    async def test_beside_a_java_leader(self) -> None:
        await self.start([under_test(), under_test(), java()])
        on_java = await self.connect(3)
        await self.free_lock(self.session(1, 2), on_java, "/lock", "--force")
        await self.ask("session", "expire", hex((await self.connect(1)).state.id), code=1)

        self.assertIn("Apache ZooKeeper", (await self.ask("session", "expire", hex(on_java.state.id), code=1))["error"])
        await on_java.sync()
        await self.ask("session", "expire", "--force", hex(on_java.state.id))
        await asyncio.wait_for(on_java.closed, 10)

        servers = (await self.ask("reload", "--all", code=1))["servers"]
        self.assertEqual([server["error"] is None for server in servers], [True, True, False])
        await self.ask("rebalance", "--drain", 3, code=1)

    async def test_disconnect_and_block(self) -> None:
        await self.start([under_test()])
        client = await self.connect(1)
        await self.ask("session", "disconnect", hex(client.state.id))
        await asyncio.wait_for(client.closed, 10)

        client = await Connection.open(client.address, client.state)
        self.assertEqual((await self.ask("session", "block", "127.0.1.0/24"))["connections"], 0)
        self.assertEqual((await self.ask("session", "block", "127.0.0.1"))["connections"], 1)
        await asyncio.wait_for(client.closed, 10)
        await self.ask("session", "unblock", "127.0.0.1")
        await self.connect(1)

        await self.reload({"blockedClients": "127.0.0.0/8"})
        await self.ask("session", "unblock", "127.0.0.0/8", code=1)
        with self.assertRaises(OSError):
            await self.connect(1)

    async def test_the_list_names_a_member_that_has_lost_a_block(self) -> None:
        await self.start()
        await self.ask("session", "block", "sasl:bob")
        self.assertEqual((await self.ask("session"))["not_blocked_on"], {"sasl:bob": []})

        await self.members[2].stop()
        self.members[2].start()
        await self.ensemble.settle()
        self.assertEqual((await self.ask("session"))["not_blocked_on"], {"sasl:bob": [2]})

    async def test_a_local_session_can_be_expired_but_not_moved(self) -> None:
        await self.start(settings={"localSessionsEnabled": "true"})
        client = await self.connect(1)
        self.assertEqual((await self.ask("rebalance", "--drain", 1, code=1))["moves"], [])

        await self.ask("session", "expire", hex(client.state.id))
        with self.assertRaises(ZkError):
            await Connection.open(client.address, client.state)

    async def test_a_drain_keeps_short_sessions_and_stops_if_clients_come_back(self) -> None:
        await self.start()
        mobile = [self.session(1, 2, 3, timeout_s=4, jitter_s=1) for _ in range(8)]
        pinned = [self.session(2, timeout_s=6, jitter_s=1) for _ in range(30)]
        await asyncio.gather(*(session.connected() for session in mobile + pinned))

        self.assertEqual(len((await self.ask("rebalance", "--drain", 2, code=1))["moves"]), 10)
        self.assertEqual(len((await self.ask("rebalance", "--drain", 1))["moves"]), 8)
        self.assertFalse(any(session.expired_at for session in mobile + pinned))

    @pytest.mark.java("curator")
    @pytest.mark.slow(reason="900 Java sessions need the whole machine", minutes=3)
    async def test_rebalance_spreads_900_java_sessions_after_a_rolling_restart(self) -> None:
        await self.start()
        counts = await self.crowd(["-Dzookeeper.sasl.client=false"], "idle", 900, self.ensemble.connect_string())
        for member in self.members.values():
            await member.stop(signal.SIGTERM)
            await asyncio.sleep(4)
            member.start()
            await self.ensemble.settle()
        self.assertIn("rebalance", str((await self.ask("status", "--wait"))["warnings"]))

        before = await counts()
        plan = await self.ask("rebalance", "--dry-run")
        self.assertEqual(await counts(), before)

        began = monotonic()
        result = await self.ask("rebalance")
        print(result["members"], f"{len(result['moves'])} closed in {monotonic() - began:.0f} s")
        self.assertGreater(monotonic() - began, len(result["moves"]) / 50)
        self.assertLessEqual(len(result["moves"]), len(plan["moves"]) * 1.1)

        clients = [member["clients"] for member in (await self.ask("status"))["members"]]
        self.assertTrue(sum(clients) == 900 and all(270 <= count <= 330 for count in clients), clients)
        self.assertEqual((await counts())["expired"], 0)
        self.assertEqual((await self.ask("rebalance"))["moves"], [])
