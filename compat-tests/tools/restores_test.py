"""What a restore means for the clients that were connected, and for a snapshot that was downloaded during writes."""

import signal
import struct
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest
from harness import programs, wire
from harness.admin import with_admin_servers
from harness.client import Client, word
from harness.ensemble import OX3, Ensemble
from harness.leaks import in_multis
from harness.scenarios import MORE_JAVA
from harness.server import wait_for
from harness.wire import Address, Op, ZkError

pytestmark = pytest.mark.oxkeeper

PARTS = [f"/part{number}" for number in range(10)]


def tool(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*programs.tool(), *map(str, arguments)], capture_output=True, text=True, timeout=120, check=False)


def start(ensemble: Ensemble) -> None:
    """The others start when member 1 answers, as after a restore."""
    ensemble.start(1)
    wait_for(lambda: word(ensemble.client(1), "ruok"))
    for n in list(ensemble.kinds)[1:]:
        ensemble.start(n)

    for member in ensemble.members.values():
        member.wait_for_mode()


def stop(ensemble: Ensemble) -> None:
    for n in list(ensemble.processes):
        ensemble.kill(n, signal.SIGTERM)


def take_lock(client: Client) -> int:
    """Returns the fencing token."""
    stat = client.exists(client.create("/lock", flags=wire.EPHEMERAL))
    assert stat
    return int(struct.unpack(">q", stat[:8])[0])


@pytest.mark.parametrize(("members", "is_damaged"), [(1, False), (1, True), (3, False), (3, True)])
def test_the_owner_of_a_removed_lock_cannot_resume_and_tokens_keep_growing(members: int, is_damaged: bool) -> None:
    with Ensemble(dict(list(OX3.items())[:members])) as ensemble:
        start(ensemble)
        owner, backup = Client(ensemble.client(1)), Path(ensemble.folder, "backup")
        owner.create("/kept")
        assert tool("backup", ensemble.config(1), backup, "--server", f"127.0.0.1:{ensemble.client(1)}").returncode == 0

        for number in range(50):
            owner.create(f"/lost{number}")
        token = take_lock(owner)
        stop(ensemble)
        for file in ensemble.files(1).glob("*.*") if is_damaged else []:
            file.write_bytes(b"damaged")

        restored = tool("restore", backup, ensemble.config(1), "--replace")
        assert restored.returncode == 0, restored.stderr
        start(ensemble)

        rival = Client(ensemble.client(1))
        assert take_lock(rival) > token
        assert rival.exists("/kept") and not rival.exists("/lost0")
        with pytest.raises(ZkError, match=str(wire.SESSION_EXPIRED)):
            Client(ensemble.client(1), session=owner.session, password=owner.password, seen=owner.zxid)


def download_beside_multis(ensemble: Ensemble, admin: Address) -> Path:
    client, is_done = Client(ensemble.client(1), wait=60), Event()
    paths = [*PARTS, *(f"{part}/{number}" for part in PARTS for number in range(3000))]
    in_multis(client, ((Op.CREATE, wire.create(path, b"0")) for path in paths))

    def write() -> None:
        while not is_done.is_set():
            in_multis(client, ((Op.SET_DATA, wire.set_data(part, b"%d" % client.xid)) for part in PARTS))

    file = Path(ensemble.folder, "download")
    request = urllib.request.Request(f"http://{admin[0]}:{admin[1]}/commands/snapshot", headers={"Authorization": "digest a:b"})
    with ThreadPoolExecutor() as pool:
        writes = pool.submit(write)
        try:
            file.write_bytes(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60).read())
        finally:
            is_done.set()
        writes.result()
    return file


@pytest.mark.parametrize("reader", ["ox", pytest.param("java", marks=[pytest.mark.java, MORE_JAVA])])
def test_a_download_during_writes_is_one_state(reader: str) -> None:
    ensemble, admins = with_admin_servers({1: "ox"}, 60000)
    with ensemble:
        start(ensemble)
        file = download_beside_multis(ensemble, admins[1])
        stop(ensemble)

        ensemble.files(1).rename(Path(ensemble.folder, "old"))
        assert tool("restore", file, ensemble.files(1).parent).returncode == 0
        assert [snapshot.read_bytes() for snapshot in ensemble.files(1).glob("snapshot.*")] == [file.read_bytes()]

        ensemble.kinds[1] = reader
        start(ensemble)
        client = Client(ensemble.client(1))
        assert len({client.get(part) for part in PARTS}) == 1
        assert len(client.children(PARTS[-1])) == 3000
