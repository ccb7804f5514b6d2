"""A memory shortage ends when its cause is deleted, and the server's memory follows its data."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import programs
from harness.client import Client, ZkError
from harness.server import SETTINGS, Server, wait_for
from harness.wire import QUOTA_EXCEEDED

MB = 1 << 20

pytestmark = pytest.mark.oxkeeper


@contextlib.contextmanager
def serving(home: Path, budget_mb: int) -> Iterator[tuple[Server, Client]]:
    server = Server(programs.under_test(), home)
    server.configure({**SETTINGS, "memoryBudgetInMb": budget_mb, "forceSync": "no", "preAllocSize": 1024})
    with server:
        server.wait_for_mode()
        with Client(server.address, 40000, wait=60) as client:
            yield server, client


def creates(client: Client, path: str, data: bytes = b"") -> bool:
    try:
        client.create(path, data)
    except ZkError as error:
        assert error.code == QUOTA_EXCEEDED
        return False
    return True


def value(number: int, size: int) -> bytes:
    return number.to_bytes(4) * (size // 4)


def leak(client: Client, size: int) -> int:
    """Creates znodes until the budget refuses one, and returns their number."""
    count = 0
    while creates(client, f"/{count}", value(count, size)):
        count += 1
        assert count * size < 900 * MB, "the budget is never reached"
    return count


@pytest.mark.slow(reason="fills the budget and deletes most znodes one by one; CI tests the budget with other workloads", minutes=0.5)
def test_znodes_that_remain_on_every_page_keep_neither_the_shortage_nor_the_pages(tmp_path: Path) -> None:
    # Two znodes of this size share their pages.
    size, budget_mb = 14_000, 48
    with serving(tmp_path, budget_mb) as (server, client):
        count = leak(client, size)
        full = server.memory()
        kept = range(0, min(count, budget_mb * MB // size), 2)
        for number in range(count):
            if number not in kept:
                client.delete(f"/{number}")

        wait_for(lambda: creates(client, "/again"))
        wait_for(lambda: server.memory() < full - count * size // 3)
        assert all(client.get(f"/{number}") == value(number, size) for number in kept)


def test_the_transactions_that_created_deleted_znodes_do_not_count(tmp_path: Path) -> None:
    # With the eighth of the budget that these transactions take, the remaining znodes would exceed it.
    size, budget_mb = 500_000, 256
    with serving(tmp_path, budget_mb) as (_, client):
        count = leak(client, size)
        for number in range(budget_mb * MB * 87 // 100 // size, count):
            client.delete(f"/{number}")

        wait_for(lambda: creates(client, "/again"))


def test_the_allocator_has_its_options_and_no_package_overrides_them() -> None:
    check = [programs.ROOT / "scripts/check-allocator"]
    subprocess.run([*check, *programs.tool()], check=True)
    for options in "narenas:8", "unknown:1":
        overridden = ["env", f"_RJEM_MALLOC_CONF=stats_print:true,{options}", *programs.tool()]
        assert subprocess.run([*check, *overridden], check=False).returncode == 1

    shipped = [*programs.ROOT.glob("conf/**/*"), *programs.ROOT.glob("docker/**/*"), *programs.ROOT.glob("scripts/zk*.sh")]
    assert [path for path in shipped if path.is_file() and b"MALLOC_CONF" in path.read_bytes()] == []
