"""The current ClickHouse, embedded in chdb, on ensembles with `keeperExtensions.enabled`."""

import contextlib
import json
import re
import signal
import subprocess
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from harness import programs
from harness.admin import move_leader, with_admin_servers
from harness.client import Client, ZkError, word
from harness.ensemble import OX3
from harness.scenarios import scenarios
from harness.server import wait_for

READ_FLAGS = {"FILTERED_LIST", "MULTI_READ", "MULTI_WATCHES", "PERSISTENT_WATCHES", "LIST_WITH_STAT_AND_DATA",
              "GET_CHILDREN_RECURSIVE", "MAX_REQUEST_SIZE"}
ALL_FLAGS = READ_FLAGS | {"CHECK_NOT_EXISTS", "CREATE_IF_NOT_EXISTS", "REMOVE_RECURSIVE", "CHECK_STAT", "TRY_REMOVE"}
NO_AUTH = -102


def keeper_map(name):
    return f"CREATE TABLE {name} (k UInt64, v String) ENGINE = KeeperMap('/{name}') PRIMARY KEY k"


def replicated(name):
    return f"CREATE TABLE {name} (k UInt64) ENGINE = ReplicatedMergeTree('/tables/t', '{name}') ORDER BY k"


SCRIPT = [
    keeper_map("m"),
    "INSERT INTO m SELECT number, toString(number * number) FROM numbers(200)",
    "SELECT * FROM m WHERE k IN (3, 77, 5000) ORDER BY k",
    "ALTER TABLE m UPDATE v = 'changed' WHERE k % 10 = 0",
    "DELETE FROM m WHERE k % 7 = 0",
    "SELECT * FROM m ORDER BY k",
    "SELECT generateSerialID('series') FROM numbers(5)",
    "SELECT generateSerialID('series')",
    replicated("r1"),
    replicated("r2"),
    "SELECT table, total_replicas, log_max_index, zookeeper_exception FROM system.replicas ORDER BY table",
    "DROP TABLE r1 SYNC",
    "DROP TABLE r2 SYNC",
    "DROP TABLE m SYNC",
]


class ClickHouse:
    """A process with one connection to one member. `options` are the elements of its <zookeeper> section."""

    def __init__(self, ensemble, member, **options):
        self.port, directory = ensemble.client(member), tempfile.mkdtemp(dir=ensemble.folder)
        self.log = Path(directory, "clickhouse.log")
        if "root" in options:
            client = Client(self.port)
            client.sync()
            if not client.exists(options["root"]):
                client.create(options["root"])
            client.end()
        elements = "".join(f"<{name}>{value}</{name}>" for name, value in options.items())
        Path(directory, "config.xml").write_text(
            f"<clickhouse><zookeeper><node><host>127.0.0.1</host><port>{self.port}</port></node>{elements}</zookeeper>"
            f"<logger><level>debug</level><log>{self.log}</log><async>0</async></logger>"
            "<keeper_map_path_prefix>/maps</keeper_map_path_prefix></clickhouse>")
        self.process = subprocess.Popen([*programs.installed("chdb"), Path(__file__).with_name("shell.py"), directory], cwd=directory,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        try:
            self.process.communicate(timeout=60)
        finally:
            self.process.kill()

    def attempt(self, query):
        print(query, file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def query(self, query):
        result = self.attempt(query)
        assert "rows" in result, f"{query}: {result}"
        return result["rows"]

    def session(self):
        """Connects if necessary."""
        self.query("SELECT generateSerialID('probe')")
        return re.findall(r"Connected to ZooKeeper at \S+ with session_id (\d+)", self.log.read_text())[-1]

    def flags(self):
        """The flags that ClickHouse has logged as enabled for its current session."""
        session = self.session()
        return set(re.findall(r"feature flag (\w+): enabled", self.log.read_text().split(f"with session_id {session}")[-1]))

    def run_script(self):
        """Returns the results, and the number of requests that the server has received."""
        session = self.session()
        word(self.port, "srst")
        results = [self.query(query) for query in SCRIPT]
        requests = int(re.search(r"Received: (\d+)", word(self.port, "srvr"))[1])
        assert self.session() == session, "the session was lost"
        return results, requests


@contextlib.contextmanager
def started(kinds, properties=""):
    """Yields an ensemble that member 3 leads, and the addresses of its admin servers."""
    ensemble, admin = with_admin_servers(kinds, 60000)
    ensemble.environment["SERVER_JVMFLAGS"] = properties
    try:
        for member in kinds:
            with open(f"{ensemble.folder}/{member}/zoo.cfg", "a") as config:
                print("keeperExtensions.enabled=true", f"keeperExtensions.availabilityZone=zone-{member}", sep="\n", file=config)
        ensemble.start_led_by_3()
        yield ensemble, admin
    finally:
        ensemble.end()


def migrate_to_java(ensemble):
    """Java replays each member's log, and compares its digest with that of every transaction."""
    before, replayed = ensemble.trees(), 0
    for member in ensemble.kinds:
        ensemble.kill(member, signal.SIGTERM)
        ensemble.kinds[member] = "java"
        config = Path(ensemble.folder, str(member), "zoo.cfg")
        config.write_text(config.read_text() + "admin.enableServer=false\n")
        ensemble.start(member)
        ensemble.leader(120)
        assert ensemble.trees() == before, f"the tree has changed with member {member}"
        assert "zk_digest_mismatches_count\t0" in word(ensemble.client(member), "mntr")
        log = config.with_name("log").read_text()
        assert "igests are not matching" not in log
        replayed += sum(map(int, re.findall(r"(\d+) txns loaded", log)))
    assert replayed > 500, f"Java has replayed only {replayed} transactions"


def change_leaders(ensemble, admin, clickhouse):
    """Members 2 and 3 take turns, by hand-over and by SIGKILL. Each serial number must be assigned exactly once."""
    session, stop, count = clickhouse.session(), threading.Event(), 0

    def work():
        nonlocal count
        while not stop.wait(0.02):
            assert clickhouse.query("SELECT generateSerialID('changes')") == str(count)
            clickhouse.query(keeper_map("busy") if count % 2 == 0 else "DROP TABLE busy SYNC")
            count += 1

    with ThreadPoolExecutor() as pool:
        worker = pool.submit(work)
        try:
            for change in range(20):
                wait_for(lambda before=count: count > before or worker.done())
                if (leader := ensemble.leader()) != 1 and change % 4 == 3:
                    ensemble.kill(leader)
                    ensemble.leader()
                    ensemble.start(leader)
                else:
                    assert move_leader(admin[leader], 3 if leader == 2 else 2) == 200, ensemble.tail(leader)
                assert ensemble.leader() != leader
        finally:
            stop.set()
        worker.result()
    assert clickhouse.session() == session, "the session was lost"


def same_as_java(kinds):
    tracing = {"pass_opentelemetry_tracing_context": 1}
    variants = [{}, {"use_xid_64": 1}, tracing, {"use_compression": 1}, {"use_xid_64": 1, "use_compression": 1, **tracing}]
    with started(kinds) as (ensemble, admin):
        runs = []
        for index, options in enumerate(variants):
            with ClickHouse(ensemble, index % 3 + 1, root=f"/run-{index}", **options) as clickhouse:
                assert clickhouse.flags() == ALL_FLAGS, (options, clickhouse.flags())
                runs.append(clickhouse.run_script())
        with ClickHouse(ensemble, 1, use_xid_64=1) as clickhouse:
            change_leaders(ensemble, admin, clickhouse)
        migrate_to_java(ensemble)
        with ClickHouse(ensemble, 1, root="/java") as clickhouse:
            assert not clickhouse.flags()
            version, (expected, on_java) = clickhouse.query("SELECT version()"), clickhouse.run_script()
        # The path and the data of each znode that the runs have left. The stats differ in their zxids and times.
        # Each ClickHouse also names one znode after its random server id.
        tree = re.sub(r"(?<=/clickhouse/sessions/zookeeper/)[0-9a-f-]{36}", "ID", ensemble.trees())
        left = {tuple(re.findall(rf"^/{root}(/(?!\S*probe).*) \w+$", tree, re.MULTILINE)) for root in ["java", *map("run-{}".format, range(len(runs)))]}
        assert len(left) == 1 and all(left), left
    for options, (results, requests) in zip(variants, runs):
        for query, result, wanted in zip(SCRIPT, results, expected):
            assert result == wanted, f"{options}: {query}: {result!r} instead of {wanted!r}"
        assert 2 * requests <= on_java, f"{options}: {requests} requests, and {on_java} on Java"
    return f"ClickHouse {version} sends {max(requests for _, requests in runs)} requests, and {on_java} to Java"


def java_leads(kinds):
    with started(kinds) as (ensemble, admin), ClickHouse(ensemble, 1, root="/mixed", use_xid_64=1) as clickhouse:
        assert clickhouse.flags() == ALL_FLAGS
        before, _ = clickhouse.run_script()
        stock = Client(ensemble.client(1), 60000, wait=60)
        assert move_leader(admin[3], 2) == 200 and ensemble.leader() == 2
        stock.create("/still-connected")
        assert clickhouse.flags() == READ_FLAGS
        after, requests = clickhouse.run_script()
        assert all(old == new for query, old, new in zip(SCRIPT, before, after) if "Serial" not in query)
        ensemble.trees()
        assert "zk_digest_mismatches_count\t0" in word(ensemble.client(2), "mntr")
    return f"{requests} requests with the read flags"


def secured(kinds):
    with started(kinds) as (ensemble, _), ClickHouse(ensemble, 1, root="/secured", identity="owner:secret", use_xid_64=1) as owner:
        assert owner.flags() == ALL_FLAGS
        owner.run_script()
        owner.query(keeper_map("kept"))
        anonymous = Client(ensemble.client(1))
        anonymous.get("/keeper/feature_flags")
        for op in (501, 503, 507):
            try:
                anonymous.call(op, b"\0\0\0\x0d/secured/maps\xff\xff\xff\xff")
                raise AssertionError(f"opcode {op} has ignored the ACL")
            except ZkError as error:
                assert error.code == NO_AUTH, error
        with ClickHouse(ensemble, 2, root="/secured", identity="other:secret") as other:
            result = other.attempt("SELECT generateSerialID('series')")
            assert "Not authenticated" in result.get("error", ""), result
    return "only the owner has access"


def limits(kinds):
    with started(kinds, "-Djute.maxbuffer=20000") as (ensemble, _), ClickHouse(ensemble, 2) as clickhouse:
        session = clickhouse.session()
        assert Client(clickhouse.port).get("/keeper/availability_zone") == b"zone-2"
        clickhouse.query(keeper_map("m"))
        oversize = clickhouse.attempt("INSERT INTO m SETTINGS insert_keeper_max_retries = 0 VALUES (1, repeat('x', 30000))")
        assert "Bad arguments" in oversize.get("error", ""), oversize
        for start in range(0, 1000, 100):
            clickhouse.query(f"INSERT INTO m SELECT number, 'x' FROM numbers({start}, 100)")
        assert int(clickhouse.query("SELECT count() FROM m")) == 1000, "a read above jute.maxbuffer is incomplete"
        clickhouse.query(replicated("r1"))
        # ClickHouse's own limit allows these znodes in one removeRecursive, but their deletes exceed jute.maxbuffer.
        client = Client(clickhouse.port)
        for index in range(400):
            client.create(f"/tables/t/temp/{index:0100}")
        clickhouse.query("DROP TABLE r1 SYNC")
        assert "/tables/t" not in ensemble.trees()
        assert clickhouse.session() == session, "the session was lost"
    return "the session survives an oversize request, and a large subtree is removed in steps"


def history(kinds):
    with started(kinds) as (ensemble, _), ClickHouse(ensemble, 1, use_xid_64=1) as clickhouse:
        session = int(clickhouse.session())
        for query in (replicated("r1"), replicated("r2"), "DROP TABLE r1 SYNC", "DROP TABLE r2 SYNC"):
            clickhouse.query(query)
        command = [*programs.tool(), "history", "/tables", f"{ensemble.folder}/1/zoo.cfg"]
        lines = subprocess.check_output(command, text=True, timeout=60).splitlines()
    # A createIfNotExists without effect must not appear, and a removeRecursive must appear for each znode.
    znodes = set()
    for line in lines:
        _, _, author, operation, path, *_ = line.split()
        assert int(author, 16) == session and (path in znodes) == (operation != "create"), line
        if operation in ("create", "delete"):
            znodes ^= {path}
    assert znodes == {"/tables"} and len(lines) > 100, (znodes, len(lines))
    return f"{len(lines)} changes add up to the tree"


pytestmark = [
    pytest.mark.oxkeeper,
    pytest.mark.java,
    pytest.mark.needs("venv"),
    pytest.mark.slow(reason="downloads the current ClickHouse, whose version is not pinned", minutes=2),
]
test = scenarios([
    ("same-as-java", same_as_java, OX3),
    ("java-leads", java_leads, {1: "ox", 2: "java", 3: "ox"}),
    ("secured", secured, OX3),
    ("limits", limits, OX3),
    ("history", history, OX3),
])
