"""Steps on one server that show what Oxkeeper adds. Each returns what a client or an operator sees."""

import http.client
import signal
import struct
import time
from contextlib import closing, suppress
from pathlib import Path

from harness import datafiles, wire
from harness.client import Client, ZkError, mode
from harness.live_files import finished
from harness.programs import Program
from harness.server import SETTINGS, Server, wait_for
from harness.wire import Op, integer, text
from lib.free_ports import free_ports

SET_ACL, MULTI, AUTH, GET_EPHEMERALS, SET_WATCHES_2, ADD_WATCH = 7, 14, 100, 103, 105, 106
AUTH_XID = -4
READ, ALL = 1, 31
ERRORS = {0: "ok", -5: "MarshallingError", -8: "BadArguments", -102: "NoAuth", -114: "InvalidACL"}


def configured(program: Program, home: Path, *lines: str) -> Server:
    server = Server(program, home)
    server.configure({**SETTINGS, "preAllocSize": 64, "maxSessionTimeout": 90000}, *lines)
    return server


def connect(server: Server, timeout_s: int = 40) -> Client:
    server.wait_for_mode()
    return Client(server.address, timeout_s * 1000, wait=60)


def strings(values: list[str]) -> bytes:
    return integer(len(values)) + b"".join(map(text, values))


def watches(zxid: int, exists: list[str], persistent: list[str]) -> bytes:
    return zxid.to_bytes(8) + b"".join(map(strings, [[], exists, [], persistent, []]))


def started(server: Server) -> str:
    """Starts the server, and describes its tree."""
    server.start()
    wait_for(lambda: not server.is_running or mode(server.address), 120)
    if not server.is_running:
        return "exits"

    with connect(server) as client:
        return f"serves {len(client.children('/')) - 1} znodes"


def newest(server: Server, pattern: str) -> Path:
    return max(finished(server.data / "version-2", pattern), key=lambda path: int(path.suffix[1:], 16))


def write_three_znodes(server: Server) -> None:
    with connect(server) as client:
        for name in "first", "second", "third":
            client.create(f"/{name}")


def missed_events(program: Program, home: Path) -> str:
    with configured(program, home) as server, connect(server) as writer, connect(server) as watcher:
        watcher.create("/a")
        watcher.call(ADD_WATCH, text("/a") + integer(0))
        watcher.drop()
        writer.set("/a", b"missed")

        with Client(server.address, 40000, watcher.session, watcher.password, 60, watcher.zxid) as resumed:
            resumed.call(SET_WATCHES_2, watches(watcher.zxid, [], ["/a"]))
            resumed.sync()
            return "sent" if resumed.events else "lost"


def large_reply(program: Program, home: Path) -> str:
    with configured(program, home) as server, connect(server) as client:
        for number in range(20):
            client.create(f"/{number:0900000}", flags=wire.EPHEMERAL)
        return ERRORS[client.attempt(GET_EPHEMERALS, text("/"))[0]]


def large_set_watches(program: Program, home: Path) -> str:
    with configured(program, home) as server, connect(server) as client:
        try:
            client.call(SET_WATCHES_2, watches(0, [f"/{number:0200}" for number in range(10_000)], []))
        except ConnectionError:
            return "closed"
        return "ok"


def write_behind_set_acl(program: Program, home: Path) -> str:
    """Each create follows a request that makes its parent read-only. A single success counts, because it could depend on a race."""
    read_only = integer(1) + integer(READ) + text("world") + text("anyone")
    errors = set()
    with configured(program, home) as server, connect(server) as client:
        for number in range(50):
            parent = client.create(f"/{number}")
            set_acl = wire.request(1000, SET_ACL, text(parent) + read_only + integer(-1))
            client.socket.sendall(set_acl + wire.request(1001, Op.CREATE, wire.create(f"{parent}/child")))
            client.reply(1000)
            errors.add(client.next_reply().error)
    return ERRORS[max(errors)]


def multi_above_quota(program: Program, home: Path) -> str:
    creates = b"".join(struct.pack(">i?i", Op.CREATE, False, -1) + wire.create(f"/a/{number}") for number in range(5))
    with configured(program, home, "enforceQuota=true") as server, connect(server) as client:
        client.create("/a")
        client.create("/zookeeper/quota/a")
        client.create("/zookeeper/quota/a/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=3")
        client.create("/zookeeper/quota/a/zookeeper_stats", b"count=0,bytes=0")
        client.attempt(MULTI, creates + struct.pack(">i?i", -1, True, -1))
        return f"{len(client.children('/a'))} children"


def last_sequence_number(program: Program, home: Path) -> str:
    server = configured(program, home)
    (server.data / "version-2").mkdir(parents=True)
    root, parent = (datafiles.Change(0, 0, path, b"", 0) for path in ("", "/a"))
    datafiles.write_snapshot(server.data / "version-2", 1, [datafiles.node(root, 1), datafiles.node(parent, 2**31 - 1)])

    with server, connect(server) as client:
        error, body = client.attempt(Op.CREATE, wire.create("/a/", flags=wire.SEQUENTIAL))
        return ERRORS[error] if error else wire.read_text(body).decode()


def lost_acl(program: Program, home: Path) -> str:
    server = configured(program, home)
    (server.data / "version-2").mkdir(parents=True)
    root = datafiles.node(datafiles.Change(0, 0, "", b"", 0), 1)
    orphan = text("/a") + text(b"") + datafiles.NODE.pack(datafiles.ACL_ID + 1, *[0] * 9)
    datafiles.write_snapshot(server.data / "version-2", 1, [root, orphan])

    with server, connect(server) as client:
        error, _ = client.attempt(Op.GET_DATA, text("/a") + b"\0")
        return ERRORS[error]


def long_acl(program: Program, home: Path) -> str:
    entries = [integer(ALL) + text("digest") + text(f"user{number}:hash") for number in range(10_001)]
    with configured(program, home) as server, connect(server) as client:
        acls = [integer(count) + b"".join(entries[:count]) for count in (10_000, 10_001)]
        return ", ".join(ERRORS[client.attempt(Op.CREATE, wire.create(f"/{len(acl)}", acl=acl))[0]] for acl in acls)


def many_identities(program: Program, home: Path) -> str:
    accepted = 0
    with configured(program, home) as server, connect(server) as client, suppress(ZkError):
        while accepted < 200:
            client.call(AUTH, integer(0) + text("digest") + text(f"user{accepted}:secret"), AUTH_XID)
            accepted += 1
    return f"{accepted} of 200"


def slow_reader_without_pings(program: Program, home: Path, timeout_s: int) -> str:
    """Like the C client, it sends nothing while it waits for replies. It reads 54 MB of them in 12 s."""
    with configured(program, home) as server, connect(server, timeout_s) as client:
        client.create("/large", bytes(900_000))
        xids = [client.send(Op.GET_DATA, text("/large") + b"\0") for _ in range(60)]
        with suppress(ConnectionError):
            for xid in xids:
                client.reply(xid)
                time.sleep(0.2)
            client.sync()
            return "connected"

        try:
            Client(server.address, client.timeout_ms, client.session, client.password, 60).drop()
        except ZkError:
            return "expired"
        return "closed"


def damaged_record(program: Program, home: Path) -> str:
    with configured(program, home) as server:
        write_three_znodes(server)
        server.kill(signal.SIGTERM)
        log = newest(server, "log.*")
        content = log.read_bytes()
        # A record's length precedes its header of 32 bytes and the length of its path.
        length_at = content.index(b"/second") - 40
        log.write_bytes(content[:length_at] + bytes(4) + content[length_at + 4:])
        return started(server)


def shortened_log(program: Program, home: Path) -> str:
    with configured(program, home) as server:
        write_three_znodes(server)
        server.kill(signal.SIGTERM)
        with newest(server, "log.*").open("r+b") as log:
            log.truncate(log.read().index(b"/third"))
        return started(server)


def damage_while_running(program: Program, home: Path) -> str:
    with configured(program, home, "scrub.interval=1") as server:
        write_three_znodes(server)
        snapshot = newest(server, "snapshot.*")
        snapshot.write_bytes(bytes(snapshot.stat().st_size))

        with suppress(AssertionError):
            wait_for(lambda: newest(server, "snapshot.*") != snapshot, 20)
        server.kill(signal.SIGTERM)
        return started(server)


def files_removed_while_running(program: Program, home: Path) -> str:
    with configured(program, home) as server:
        write_three_znodes(server)
        for path in (server.data / "version-2").iterdir():
            path.unlink(missing_ok=True)

        with suppress(AssertionError):
            wait_for(lambda: any(server.data.glob("version-2/snapshot.*")) and mode(server.address), 20)
        server.kill(signal.SIGTERM)
        return started(server)


def second_server(program: Program, home: Path) -> str:
    with configured(program, home / "first") as first:
        write_three_znodes(first)
        second = configured(program, home / "second", f"dataDir={first.data}")
        try:
            return started(second)
        finally:
            second.kill()


def admin_call(program: Program, home: Path, command: str, host: str, *lines: str) -> tuple[int, bytes]:
    port = free_ports(1)[0]
    admin = "admin.enableServer=true", "admin.serverAddress=127.0.0.1", f"admin.serverPort={port}", "admin.snapshot.enabled=true"
    with configured(program, home, *admin, *lines) as server, closing(http.client.HTTPConnection(server.host, port, timeout=60)) as caller:
        server.wait_for_mode()
        caller.request("GET", f"/commands/{command}", headers={"Host": host, "Authorization": "digest backup:made-up"})
        response = caller.getresponse()
        return response.status, response.read()


def hidden_password(program: Program, home: Path) -> str:
    _, body = admin_call(program, home, "system_properties", "localhost", "ssl.keyStore.password=top-secret")
    return "shown" if b"top-secret" in body else "hidden"


def foreign_host(program: Program, home: Path) -> str:
    return f"HTTP {admin_call(program, home, 'snapshot', 'zookeeper.example')[0]}"


def made_up_user(program: Program, home: Path) -> str:
    enforced = "enforce.auth.enabled=true", "enforce.auth.schemes=digest"
    return f"HTTP {admin_call(program, home, 'snapshot', 'localhost', *enforced)[0]}"
