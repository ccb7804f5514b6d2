"""A server costs and answers the same with many reactors as with one. The tests count, and time nothing."""

import contextlib
import re
import signal
import socket
import ssl
import struct
import subprocess
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from harness import wire
from harness.client import Client, word
from harness.programs import installed, under_test
from harness.server import SETTINGS, Server, wait_for
from harness.site import Site
from harness.wire import Op, text
from lib.free_ports import free_ports

MB = 1 << 20
MANY = {"reactorThreads": 64}
SET_WATCHES = 101

pytestmark = [pytest.mark.oxkeeper, pytest.mark.needs("cc", "openssl"), pytest.mark.load(1)]


@contextlib.contextmanager
def serving(home: Path, settings: Mapping[str, object], environment: Mapping[str, str] | None = None) -> Iterator[Server]:
    server = Server(under_test(), home)
    server.environment = environment or Site(cores=96).environment()
    server.configure({**SETTINGS, "reactorThreads": None, **settings})
    with server:
        server.wait_for_mode()
        yield server


def wake_ups(server: Server, prefix: str) -> list[int]:
    """The voluntary context switches of each thread whose name has this prefix."""
    counts = []
    for path in sorted(Path(f"/proc/{server.pid}/task").glob("*/status")):
        with contextlib.suppress(OSError):
            if (status := path.read_text()).startswith(f"Name:\t{prefix}"):
                counts.append(int(status.split("\nvoluntary_ctxt_switches:")[1].split()[0]))
    return counts


def reactors_sleep(server: Server) -> bool:
    before = wake_ups(server, "reactor-")
    time.sleep(2.5)
    return wake_ups(server, "reactor-") == before


def watchers(server: Server, path: str) -> list[Client]:
    clients = [Client(server.address) for _ in range(64)]
    for client in clients:
        client.call(Op.GET_DATA, text(path) + b"\1")
    return clients


def test_idle_reactors_sleep_and_still_close_a_silent_connection(tmp_path: Path) -> None:
    admin = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": free_ports(1)[0]}
    with serving(tmp_path, {**admin, "nio.sessionlessCnxnTimeout": 2000, "request_throttle_max_requests": 100}) as server:
        wait_for(lambda: reactors_sleep(server))
        assert len(wake_ups(server, "reactor-")) == 4

        with socket.create_connection(server.address, timeout=30) as silent:
            assert silent.recv(1) == b""


def test_a_write_wakes_only_its_watchers_and_counts_once(tmp_path: Path) -> None:
    with serving(tmp_path, MANY) as server, Client(server.address) as writer:
        writer.create("/watched")
        clients = watchers(server, "/watched")
        assert word(server.address, "wchp", 20).count("0x") == len(clients)
        wait_for(lambda: reactors_sleep(server))

        before = wake_ups(server, "reactor-")
        for number in range(20):
            writer.create(f"/other{number}")
        assert sum(now > earlier for now, earlier in zip(wake_ups(server, "reactor-"), before, strict=True)) <= 4

        writer.set("/watched", b"")
        assert all(wire.read_reply(client.frame()).xid == wire.EVENT_XID for client in clients)
        counts = dict(re.findall(r"zk_(cnt|sum)_node_changed_watch_count\t(\d+)", word(server.address, "mntr", 20)))
        assert counts == {"cnt": "1", "sum": "64"}


def test_reactors_share_the_memory_of_watched_paths(tmp_path: Path) -> None:
    paths = b"".join(text(f"/{number:0200}") for number in range(4000))
    request = struct.pack(">qii", 0, 0, 4000) + paths + wire.integer(0)

    # A copy of the paths for each reactor would exceed half of this budget.
    with serving(tmp_path, {**MANY, "memoryBudgetInMb": 128}) as server:
        clients = [Client(server.address) for _ in range(64)]
        before = server.memory()
        for client in clients:
            client.call(SET_WATCHES, request)

        assert "Total watches:256000" in word(server.address, "wchs", 20)
        wait_for(lambda: server.memory() < before + 40 * MB)


def test_freed_memory_returns_without_a_budget(tmp_path: Path) -> None:
    with serving(tmp_path, {}) as server, Client(server.address) as client:
        before = server.memory()
        for number in range(100):
            client.create(f"/{number}", bytes(900_000))
        for number in range(100):
            client.delete(f"/{number}")

        wait_for(lambda: server.memory() < before + 30 * MB)


def test_events_precede_their_data_under_random_delays(tmp_path: Path) -> None:
    delays = {"LD_PRELOAD": installed("delays")[0], "DELAY_ONE_IN": "20", "DELAY_MAX_US": "2000"}
    with serving(tmp_path, MANY, delays) as server, Client(server.address) as writer:
        writer.create("/watched")
        clients = watchers(server, "/watched")

        for _ in range(20):
            writer.set("/watched", b"")
            for client in clients:
                xid = client.send(Op.GET_DATA, text("/watched") + b"\1")
                assert [wire.read_reply(client.frame()).xid for _ in range(2)] == [wire.EVENT_XID, xid]


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_handshakes_use_several_threads_and_skip_clients_that_have_left(tmp_path: Path, version: ssl.TLSVersion) -> None:
    store = tmp_path / "store.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost", "-keyout", store, "-out", store],
                   check=True, capture_output=True)
    context = ssl.create_default_context(cafile=store)
    context.maximum_version = version
    hello = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="localhost").do_handshake()

    address = ("127.0.0.1", free_ports(1)[0])
    tls = {"secureClientPortAddress": address[0], "secureClientPort": address[1], "ssl.clientAuth": "none",
           "ssl.keyStore.location": store, "ssl.trustStore.location": store}
    with serving(tmp_path, tls) as server:
        before = wake_ups(server, "tls-")
        for _ in range(16):
            with context.wrap_socket(socket.create_connection(address, timeout=30), server_hostname="localhost") as secure:
                secure.sendall(b"ruok")
                assert secure.recv(4) == b"imok"
        assert sum(now > earlier for now, earlier in zip(wake_ups(server, "tls-"), before, strict=True)) == 8

        server.send(signal.SIGSTOP)
        wait_for(lambda: "\tT (stopped)" in Path(f"/proc/{server.pid}/status").read_text())
        with socket.create_connection(address, timeout=30) as gone:
            gone.sendall(hello.read())
            gone.shutdown(socket.SHUT_WR)
            server.send(signal.SIGCONT)
            assert gone.recv(1) == b""
