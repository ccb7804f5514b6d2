"""For each shipped alert, the outage that it is for, on real servers. Each outage has its own servers and its own job."""

import contextlib
import os
import resource
import shlex
import socket
import ssl
import struct
import subprocess
import time
import zlib
from collections.abc import Callable
from pathlib import Path

from features.alerts.monitored import SPEED, WATCHES, Job
from harness import datafiles, wire
from harness.client import Client, ZkError, mode
from harness.datafiles import Change, node, write_snapshot
from harness.faults import paused, slow_disk
from harness.programs import installed, tool
from harness.server import Server, wait_for
from harness.wire import Op, integer, text

Outage = Callable[[Job], None]
# Each outage, with the alerts that it must prove.
OUTAGES: dict[Outage, set[str]] = {}

IDLE_MS = 900_000
IDLE_SESSIONS = {"maxSessionTimeout": IDLE_MS}
FREQUENT_REHEARSALS = {"rehearsal.intervalMs": 60_000 // SPEED}
AUTH, AUTH_XID = 100, -4


def proves(*alerts: str) -> Callable[[Outage], Outage]:
    def register(outage: Outage) -> Outage:
        OUTAGES[outage] = set(alerts)
        return outage

    return register


def connect(job: Job, server: Server) -> Client:
    return job.cleanup.enter_context(Client(server.address, IDLE_MS, wait=60))


def leader_first(members: list[Server]) -> list[Server]:
    return sorted(members, key=lambda member: member.wait_for_mode() != "leader")


def with_mounts(*commands: str) -> list[str]:
    """Returns a prefix that runs these commands in a mount namespace of its own."""
    return ["unshare", "--mount", "sh", "-ec", "\n".join([*commands, 'exec "$@"']), "sh"]


def on_small_disk(server: Server) -> list[str]:
    return with_mounts(f"mount -t tmpfs -o size=40m data {shlex.quote(str(server.data))}")


def on_faulty_disk(server: Server) -> list[str]:
    return [*installed("slow_disk"), str(server.disk_control)]


def leave_free(server: Server, free_bytes: int) -> Path:
    """Fills the disk of `on_small_disk`, and returns the file that does so."""
    filler = Path(f"/proc/{server.pid}/root{server.data}/filler")
    space = os.statvfs(filler.parent)
    assert space.f_blocks * space.f_frsize == 40 << 20, "the server does not run on its small disk"

    with filler.open("ab") as file:
        file.write(bytes(space.f_bavail * space.f_frsize - free_bytes))
    return filler


def write_until_full(server: Server, client: Client) -> None:
    with contextlib.suppress(OSError):
        for _ in range(100):
            client.set("/", bytes(100_000))
    wait_for(lambda: "waiting for free space" in server.output(), 60)


def with_snapshot(job: Job, zxid: int, cversions: dict[str, int], data: bytes = b"") -> Server:
    """Returns a server that has not started, with these znodes."""
    server = job.server()
    (server.data / "version-2").mkdir()

    nodes = [node(Change(1, 0, path, data, 0), cversion) for path, cversion in cversions.items()]
    write_snapshot(server.data / "version-2", zxid, [node(Change(0, 0, "", b"", 0)), *nodes])
    return server


def fail_to_authenticate(server: Server) -> None:
    with Client(server.address, wait=60) as client, contextlib.suppress(ZkError, ConnectionError):
        client.call(AUTH, integer(0) + text("unknown") + text("secret"), AUTH_XID)


# ---- ensembles ---------------------------------------------------------------------------------


@proves("ZooKeeperDown", "ZooKeeperFollowersMissing", "OxkeeperNoRedundancy", "ZooKeeperNoLeader")
def members_die(job: Job) -> None:
    members = job.ensemble(3)
    job.start()
    job.shows({"Leaders": 1, "Voters that can still fail": 1, "Servers down": 0, "Sick servers": 0, "Servers stopped by a guard": 0})
    _, first, second = leader_first(members)

    first.kill()
    job.fires("ZooKeeperDown", "ZooKeeperFollowersMissing", "OxkeeperNoRedundancy")
    job.shows({"Servers serving clients": 2, "Servers down": 1, "Voters that can still fail": 0})

    second.kill()
    job.fires("ZooKeeperNoLeader")
    job.shows({"Servers serving clients": 0, "Leaders": 0, "Voters that can still fail": None, "Clients": None, "Znodes": None})


@proves("ZooKeeperSeveralLeaders")
def members_have_different_lists(job: Job) -> None:
    job.ensemble(1)
    job.ensemble(1)
    job.start()

    job.fires("ZooKeeperSeveralLeaders")
    job.shows({"Leaders": 2})


@proves("ZooKeeperElections")
def a_needed_member_keeps_crashing(job: Job) -> None:
    crashing, other = job.ensemble(2)
    job.start()

    def crash() -> None:
        crashing.kill()
        wait_for(lambda: not mode(other.address), pause=0.2)
        crashing.start()
        other.wait_for_mode()

    job.fires("ZooKeeperElections", meanwhile=crash)


@proves("OxkeeperMemberSick", "OxkeeperPeerSick")
def a_followers_disk_hangs(job: Job) -> None:
    members = job.ensemble(3, {**IDLE_SESSIONS, "syncLimit": 40})
    for member in members:
        member.prefix = on_faulty_disk(member)
    job.start()
    leader, follower, _ = leader_first(members)

    with slow_disk(follower):
        connect(job, leader).create("/a")
        job.fires("OxkeeperMemberSick", "OxkeeperPeerSick")
        job.shows({"Sick servers": 1, "Voters that can still fail": 0})


@proves("OxkeeperElectionWouldFail")
def another_program_has_a_quorum_port(job: Job) -> None:
    members = job.ensemble(3, FREQUENT_REHEARSALS)
    job.start()
    follower = leader_first(members)[1]

    def take_port() -> socket.socket | None:
        with contextlib.suppress(OSError):
            return socket.create_server((follower.host, follower.ports[1]))
        return None

    with wait_for(take_port):
        job.fires("OxkeeperElectionWouldFail")
        job.shows({"Servers serving clients": 3, "Voters that can still fail": 0})


@proves("OxkeeperElectionWouldBeSlow")
def a_followers_disk_is_slow(job: Job) -> None:
    members = job.ensemble(3, FREQUENT_REHEARSALS)
    for member in members:
        member.prefix = on_faulty_disk(member)
    job.start()

    with slow_disk(leader_first(members)[1], 0.6):
        job.fires("OxkeeperElectionWouldBeSlow")


@proves("OxkeeperSessionSecretsDiffer")
def a_member_lacks_the_session_secret(job: Job) -> None:
    *others, _ = job.ensemble(3)
    secret = job.home / "secret"
    secret.touch(0o600)
    secret.write_text(os.urandom(32).hex())
    for member in others:
        member.config.write_text(f"{member.config.read_text()}session.secretFile={secret}\n")
    job.start()

    job.fires("OxkeeperSessionSecretsDiffer")


@proves("OxkeeperStaleReads")
def a_follower_hears_nothing(job: Job) -> None:
    members = job.ensemble(2, {"syncLimit": 60})
    job.start()

    with paused(leader_first(members)[0]):
        job.fires("OxkeeperStaleReads")


@proves("OxkeeperGuard", "OxkeeperRepaired")
def a_members_files_are_damaged(job: Job) -> None:
    damaged, *others = members = job.ensemble(3)
    job.start()
    connect(job, damaged).create("/a")

    for member in members:
        member.kill()
    for snapshot in damaged.data.glob("version-2/snapshot.*"):
        snapshot.write_bytes(b"damaged" * 100)

    damaged.start()
    job.fires("OxkeeperGuard")
    job.shows({"Servers stopped by a guard": 1, "Servers serving clients": 0})

    for member in others:
        member.start()
    job.fires("OxkeeperRepaired")


# ---- disks -------------------------------------------------------------------------------------


@proves("OxkeeperDiskLow", "OxkeeperDiskFillsUp", "OxkeeperDiskFull")
def the_disk_fills_up(job: Job) -> None:
    server = job.standalone(IDLE_SESSIONS, on_small_disk)
    client = connect(job, server)

    leave_free(server, 2 << 20)
    before = job.fires("OxkeeperDiskLow", "OxkeeperDiskFillsUp")

    filler = leave_free(server, 0)
    write_until_full(server, client)
    after = job.fires("OxkeeperDiskFull")
    assert after == {**before, "OxkeeperDiskFull": after["OxkeeperDiskFull"]}, f"{before} became {after}"
    job.shows({"Servers serving clients": 0, "Servers down": 0, "Sick servers": 1, "Least free disk space": 0, "Znodes": None})

    filler.unlink()
    wait_for(lambda: not job.firing(), 120, pause=1)


@proves("OxkeeperMemberSick", "ZooKeeperOutstandingRequests")
def a_standalone_servers_disk_hangs(job: Job) -> None:
    server = job.standalone(IDLE_SESSIONS, on_faulty_disk)
    client = connect(job, server)

    with slow_disk(server):
        for _ in range(600):
            client.send(Op.SET_DATA, wire.set_data("/", b""))
        job.fires("OxkeeperMemberSick", "ZooKeeperOutstandingRequests")
        job.shows({"Sick servers": 1, "Servers serving clients": 1, "Outstanding requests": 600})


@proves("ZooKeeperSlowWrites", "OxkeeperSlowDisk")
def the_disk_is_slow(job: Job) -> None:
    server = job.standalone(IDLE_SESSIONS, on_faulty_disk)
    client = connect(job, server)

    with slow_disk(server, 0.7):
        job.fires("ZooKeeperSlowWrites", "OxkeeperSlowDisk", meanwhile=lambda: client.set("/", b""))


@proves()
def the_disk_stalls_once(job: Job) -> None:
    server = job.standalone(IDLE_SESSIONS, on_faulty_disk)
    client = connect(job, server)

    with slow_disk(server, 0.8):
        client.set("/", b"")
    time.sleep(600 / SPEED)

    assert job.prometheus.query(f'updatelatency{{job="{job.name}",quantile="0.99"}} > 500'), "the stall is not in the quantile"
    # The host's disk may be nearly full, and a busy host may miss scrapes.
    fired = f'ALERTS{{job="{job.name}",alertstate="firing",alertname!~"OxkeeperDisk.*|ZooKeeperDown"}}'
    assert not job.prometheus.query(f"count_over_time({fired}[1h])"), "an alert has fired"


@proves("ZooKeeperSnapshotsFail")
def snapshots_cannot_be_written(job: Job) -> None:
    server = job.standalone({**IDLE_SESSIONS, "snapCount": 4, "dataLogDir": job.home / "logs"}, lambda _: with_mounts())
    client = connect(job, server)

    snapshots = str(server.data / "version-2")
    subprocess.run(["nsenter", "--mount", f"--target={server.pid}", "mount", "--bind", "-o", "ro", snapshots, snapshots], check=True)
    job.fires("ZooKeeperSnapshotsFail", meanwhile=lambda: client.set("/", b""))


@proves("OxkeeperDropsLogLines", "OxkeeperDropsAuditEvents")
def the_disk_of_the_logs_is_full(job: Job) -> None:
    logs = job.home / "logs"
    logs.mkdir(parents=True)
    quoted = shlex.quote(str(logs))
    prefix = with_mounts(f"mount -t tmpfs -o size=4k logs {quoted}", f"head -c 4096 /dev/zero >{quoted}/server", f"exec >>{quoted}/server")
    server = job.standalone({**IDLE_SESSIONS, "audit.enable": "true", "audit.file": logs / "audit"}, lambda _: prefix)
    client = connect(job, server)

    def log_something() -> None:
        client.set("/", b"")
        fail_to_authenticate(server)

    job.fires("OxkeeperDropsLogLines", "OxkeeperDropsAuditEvents", meanwhile=log_something)


# ---- data --------------------------------------------------------------------------------------


@proves(
    "OxkeeperZxidsRunOut", "OxkeeperSequenceRunsOut", "OxkeeperCertificateExpiresSoon", "OxkeeperCertificateExpiresNow",
    "OxkeeperClientCertificateExpiresSoon", "OxkeeperBackupTooOld", "OxkeeperWritesSetAside", "OxkeeperDamagedFile",
)
def a_server_is_neglected(job: Job) -> None:
    server = with_snapshot(job, 0xFFF00000, {"/queue": 2**31 - 1000})
    store = server.home / "store.pem"
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", "-"]
    store.write_bytes(subprocess.check_output(["openssl", "req", "-x509", *key, "-subj", "/CN=localhost", "-days", "1"], stderr=subprocess.DEVNULL))

    tls = {"secureClientPortAddress": server.host, "secureClientPort": server.ports[1], "ssl.keyStore.location": store, "ssl.trustStore.location": store}
    job.configure(server, {**tls, **IDLE_SESSIONS, "backup.metricsFile": server.home / "never-written"})
    job.start()

    # This directory is the only record of writes that were set aside.
    (server.data / "version-2/kept-1").mkdir()
    for snapshot in list(server.data.glob("version-2/snapshot.*")):
        snapshot.unlink(missing_ok=True)

    context = ssl.create_default_context(cafile=store)
    context.load_cert_chain(store)
    client = job.cleanup.enter_context(Client((server.host, server.ports[1]), wait=60, handshake=False))
    client.socket = context.wrap_socket(client.socket, server_hostname="localhost")
    client.shake_hands(wire.hello(IDLE_MS))
    job.fires(*OUTAGES[a_server_is_neglected])


@proves("ZooKeeperDigestMismatch")
def the_log_has_another_digest(job: Job) -> None:
    # Java logs wrong digests for a path like this one, so the server starts.
    server = with_snapshot(job, 1, {"/é": 0})
    header = struct.pack(">qiqqi", datafiles.SESSION_ID, 1, 2, 0, Op.SET_DATA)
    entry = header + wire.set_data("/é", b"new", 1) + struct.pack(">iq", 2, 12345)
    record = zlib.adler32(entry).to_bytes(8) + text(entry) + b"B"
    (server.data / "version-2/log.2").write_bytes(datafiles.HEADER.pack(b"ZKLG", datafiles.FORMAT_VERSION, 0) + record + bytes(1024))

    job.configure(server, {})
    job.start()
    job.fires("ZooKeeperDigestMismatch")


@proves("OxkeeperCorruption")
def a_bit_flips_in_memory(job: Job) -> None:
    data = os.urandom(32)
    server = with_snapshot(job, 1, {"/a": 0}, data)
    job.configure(server, {"tickTime": 500})
    job.start()

    mappings = [line.split() for line in Path(f"/proc/{server.pid}/maps").read_text().splitlines()]
    with open(f"/proc/{server.pid}/mem", "r+b", buffering=0) as memory:
        for addresses in (fields[0] for fields in mappings if fields[1] == "rw-p" and len(fields) == 5):
            start, end = (int(address, 16) for address in addresses.split("-"))
            with contextlib.suppress(OSError):
                content = os.pread(memory.fileno(), end - start, start)
                at = -1
                while (at := content.find(data, at + 1)) >= 0:
                    os.pwrite(memory.fileno(), bytes([data[0] ^ 1]), start + at)

    job.fires("OxkeeperCorruption")


@proves("OxkeeperSizeNearLimit")
def a_znode_grows(job: Job) -> None:
    client = connect(job, job.standalone(IDLE_SESSIONS))
    client.create("/large", bytes(900_000))

    job.fires("OxkeeperSizeNearLimit")
    assert 0.8 < (job.overview()["Largest share of jute.maxbuffer"] or 0) < 0.9


# ---- clients and resources ---------------------------------------------------------------------


@proves("ZooKeeperSessionsExpire", "ZooKeeperAuthenticationFails", "ZooKeeperQuotaExceeded", "OxkeeperRefusesRequests", "ZooKeeperManyWatches")
def clients_misbehave(job: Job) -> None:
    server = job.standalone({**IDLE_SESSIONS, "tickTime": 500, "enforceQuota": "true", "requestRate.prefixes": "/limited=1"})
    client = connect(job, server)
    client.create("/small")
    subprocess.run([*tool(), "cli", "-server", f"{server.host}:{server.port}", "setquota", "-N", "1", "/small"], check=True, capture_output=True)

    for number in range(WATCHES + 1):
        client.send(Op.EXISTS, text(f"/watched-{number}") + b"\1")
    client.sync()

    def misbehave() -> None:
        for _ in range(4):
            Client(server.address, 1000, wait=60).drop()
            fail_to_authenticate(server)
            client.attempt(Op.CREATE, wire.create("/small/child"))
            client.attempt(Op.GET_DATA, text("/limited") + b"\0")

    job.fires(*OUTAGES[clients_misbehave], meanwhile=misbehave)


@proves("ZooKeeperFileDescriptors", "ZooKeeperConnectionsRejected")
def a_client_leaks_connections(job: Job) -> None:
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    server = job.standalone({**IDLE_SESSIONS, "forceSync": "no"}, lambda _: ["prlimit", "--nofile=2048"])

    def leak() -> None:
        with contextlib.suppress(OSError):
            while True:
                connect(job, server)

    job.fires("ZooKeeperFileDescriptors", "ZooKeeperConnectionsRejected", meanwhile=leak)


@proves("OxkeeperMemoryNearLimit")
def memory_runs_short(job: Job) -> None:
    # The server reads its limit from plain files, so that the test needs no cgroup.
    cgroup = job.home / "cgroup"
    (cgroup / "memory").mkdir(parents=True)
    server = job.standalone(prefix=lambda _: with_mounts(f"mount --bind {shlex.quote(str(cgroup))} /sys/fs/cgroup"))

    for file in ("memory.max", "memory/memory.limit_in_bytes"):
        (cgroup / file).write_text(str(server.memory()))
    job.fires("OxkeeperMemoryNearLimit")
