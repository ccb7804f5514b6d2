"""An application's view of three members, through kazoo. These scenarios need neither Java nor root."""

import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from queue import Queue
from threading import Event

import pytest
from harness.ensemble import OX3, REPLY_SECONDS, Ensemble
from harness.server import wait_for
from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, ConnectionLoss, NoAuthError
from kazoo.protocol.states import EventType, WatchedEvent
from kazoo.security import make_digest_acl

SESSION_SECONDS = 30
WRITERS_PER_MEMBER = 2
WRITES_PER_PHASE = 20

pytestmark = pytest.mark.smoke


@pytest.fixture
def ensemble() -> Iterator[Ensemble]:
    with Ensemble(OX3, extra=[f"maxSessionTimeout={SESSION_SECONDS * 1000}", "snapCount=100"]) as started:
        started.start_led_by_3()
        yield started


@contextmanager
def connect(ensemble: Ensemble, *members: int, timeout_s: float = SESSION_SECONDS) -> Iterator[KazooClient]:
    """The client tries the members in the given order."""
    hosts = [f"127.0.0.1:{ensemble.members[n].port}" for n in members]
    client = KazooClient(hosts, timeout_s, randomize_hosts=False, connection_retry={"max_tries": -1, "max_delay": 0.2})
    client.start(REPLY_SECONDS)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def write(ensemble: Ensemble, first_member: int, acknowledged: list[str], stop: Event) -> None:
    """Creates znodes until `stop` is set. The session must last that long."""
    with connect(ensemble, first_member, *(ensemble.members.keys() - {first_member})) as client:
        ephemeral = client.create("/writer-", ephemeral=True, sequence=True)

        while not stop.wait(0.02):
            try:
                acknowledged.append(client.create_async("/write-", sequence=True).get(timeout=REPLY_SECONDS))
            except ConnectionLoss:
                continue

        assert client.get(ephemeral)[1].ephemeralOwner == client.client_id[0]


@contextmanager
def writers(ensemble: Ensemble) -> Iterator[None]:
    """Clients write through every member before, during and after the block. Then all members must have their writes."""
    members = list(ensemble.members) * WRITERS_PER_MEMBER
    acknowledged: list[list[str]] = [[] for _ in members]
    stop = Event()

    def await_progress() -> None:
        goal = max(map(len, acknowledged)) + WRITES_PER_PHASE
        wait_for(lambda: min(map(len, acknowledged)) >= goal or any(task.done() for task in tasks))

    with ThreadPoolExecutor(len(members)) as pool:
        tasks = [pool.submit(write, ensemble, n, paths, stop) for n, paths in zip(members, acknowledged, strict=True)]
        try:
            await_progress()
            yield
            await_progress()
        finally:
            stop.set()

    for task in tasks:
        task.result()

    written = [path for paths in acknowledged for path in paths]
    stored = {line.split()[0] for line in ensemble.trees().splitlines()}
    assert len(set(written)) == len(written), "a sequence number was assigned twice"
    assert set(written) <= stored


def test_transactions_watches_and_acls_span_members(ensemble: Ensemble) -> None:
    with connect(ensemble, 1) as writer, connect(ensemble, 2) as reader:
        events: Queue[WatchedEvent] = Queue()
        reader.create("/config", b"old")
        reader.get("/config", watch=events.put)

        def commit(version: int) -> list[object]:
            transaction = writer.transaction()
            transaction.create("/secret", b"key", acl=[make_digest_acl("app", "password", all=True)])
            transaction.set_data("/config", b"new", version)
            return list(transaction.commit())

        assert isinstance(commit(version=7)[1], BadVersionError)
        assert writer.exists("/secret") is None

        assert commit(version=0)[0] == "/secret"
        assert events.get(timeout=REPLY_SECONDS).type == EventType.CHANGED
        assert reader.get("/config")[0] == b"new"

        with pytest.raises(NoAuthError):
            reader.get("/secret")
        reader.add_auth("digest", "app:password")
        assert reader.get("/secret")[0] == b"key"


def test_a_lock_keeps_its_owner_when_the_leader_is_killed(ensemble: Ensemble) -> None:
    with connect(ensemble, 3, 1) as owner, connect(ensemble, 2) as rival:
        held = owner.Lock("/lock")
        assert held.acquire(timeout=REPLY_SECONDS)

        with writers(ensemble):
            ensemble.kill(3)
            ensemble.leader()

        assert not rival.Lock("/lock").acquire(blocking=False)
        held.release()
        assert rival.Lock("/lock").acquire(timeout=REPLY_SECONDS)


def test_a_lock_passes_on_when_its_session_expires(ensemble: Ensemble) -> None:
    with connect(ensemble, 1, timeout_s=4) as owner, connect(ensemble, 2) as rival:
        assert owner.Lock("/lock").acquire(timeout=REPLY_SECONDS)
        states: list[str] = []
        owner.add_listener(states.append)

        ensemble.kill(1)
        assert rival.Lock("/lock").acquire(timeout=REPLY_SECONDS)

        ensemble.start(1)
        wait_for(lambda: "LOST" in states)


def test_a_rolling_restart_loses_no_write_or_session(ensemble: Ensemble) -> None:
    with writers(ensemble):
        for n in ensemble.members:
            ensemble.kill(n, signal.SIGTERM)
            ensemble.start(n)
            ensemble.leader()


def test_a_crash_of_all_members_loses_no_write_or_session(ensemble: Ensemble) -> None:
    with writers(ensemble):
        for n in ensemble.members:
            ensemble.kill(n)

        ensemble.start()
        ensemble.leader()
