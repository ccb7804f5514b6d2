"""Clients keep their connections through `move_leader` and a crash. After a Java leader, only those that do not write do."""

import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from harness import programs
from harness.admin import move_leader, with_admin_servers
from harness.client import Client
from harness.ensemble import IDLE_MS, OX3
from harness.faults import slow_disk
from harness.scenarios import scenarios

from .secure import configure

VERSION_OFFSET = 32


def write_until(stop: threading.Event, client: Client, path: str) -> int:
    """Fails if the connection closes, or if a write does not take effect exactly once."""
    client.create(path)
    count = 0
    while not stop.wait(0.005):
        client.set(path, b"x")
        count += 1
        assert struct.unpack_from(">i", client.exists(path), VERSION_OFFSET) == (count,)
    return count


def leader_moves(kinds: dict[int, str]) -> str:
    """Member 3 hands over to member 2, which is then killed. The clients are on members 1 and 3."""
    ensemble, admin = with_admin_servers(kinds, IDLE_MS)
    stop = threading.Event()
    try:
        ensemble.start_led_by_3()
        clients = {n: Client(ensemble.client(n), IDLE_MS, wait=60) for n in (1, 3)}
        with ThreadPoolExecutor() as pool:
            try:
                writers = [pool.submit(write_until, stop, client, f"/from-{n}") for n, client in clients.items()]
                time.sleep(0.5)
                assert move_leader(admin[1], 2) == 409, "a follower has accepted move_leader"
                assert move_leader(admin[3], 2) == 200, ensemble.tail(3)
                assert ensemble.leader() == 2
                time.sleep(0.5)
                if kinds[2] == "java":
                    # It tells no member of a session's move, so an unanswered write would cost its connection.
                    stop.set()
                    wait(writers)
                ensemble.kill(2)
                ensemble.leader()
                time.sleep(0.5)
            finally:
                stop.set()
            count = sum(writer.result() for writer in writers)
        for n, client in clients.items():
            client.set(f"/from-{n}", b"last")
        ensemble.trees()
        return f"{count} writes, each applied once, and no connection closed"
    finally:
        ensemble.end()


def idle_leader_moves(kinds: dict[int, str]) -> str:
    """The leadership goes round twice while nobody writes. Every member has a client. Then two members pass it back and forth."""
    ensemble, admin = with_admin_servers(kinds, IDLE_MS)
    try:
        ensemble.start_led_by_3()
        clients = [Client(ensemble.client(n), IDLE_MS, wait=60) for n in kinds]
        assert move_leader(admin[3], 1, body="id=2") == 400, "a parameter in the body was ignored"
        for _ in range(6):
            leader = ensemble.leader()
            assert move_leader(admin[leader], leader % 3 + 1) == 200, ensemble.tail(leader)
            for client in clients:
                client.ping()
        down = ensemble.leader() % 3 + 1
        ensemble.kill(down)
        for _ in range(4):
            leader = ensemble.leader()
            assert move_leader(admin[leader], 6 - leader - down) == 200, ensemble.tail(leader)
        return "no connection closed"
    finally:
        ensemble.end()


def slow_successor_leads(kinds: dict[int, str]) -> str:
    """Each epoch file takes the successor longer than a silent one would be given (SICK-6)."""
    ensemble, admin = with_admin_servers(kinds, IDLE_MS)
    ensemble.prefix = lambda n: [*programs.installed("slow_disk"), str(ensemble.members[n].disk_control)]
    with ensemble:
        for n in kinds:
            configure(ensemble, n, ["initLimit=30"])
        ensemble.start_led_by_3()

        with slow_disk(ensemble.members[2], 1.5):
            assert move_leader(admin[3], 2) == 200, ensemble.tail(3)
        assert ensemble.leader() == 2, ensemble.tail(1)
        return "the others waited for it"


test = scenarios([
    ("ox-leader-moves", leader_moves, OX3),
    ("ox-idle-leader-moves", idle_leader_moves, OX3),
    ("ox-slow-successor-leads", slow_successor_leads, OX3, pytest.mark.root, pytest.mark.needs("cc")),
    ("leader-moves-to-java", leader_moves, {1: "ox", 2: "java", 3: "ox"}),
])
