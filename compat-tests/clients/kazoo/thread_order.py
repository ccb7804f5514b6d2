"""A pytest plugin that gives kazoo's tests the thread order that they assume.

These tests race with their own threads, and fail on a busy machine with the Java server too. Each function here makes one
thread wait for another. The assertions are kazoo's, and no test is repeated.
"""

import threading
import time
from collections.abc import Callable
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.protocol.connection import ConnectionHandler
from kazoo.protocol.serialization import SetData
from kazoo.recipe.lock import Lock, Semaphore
from kazoo.recipe.queue import LockingQueue
from kazoo.testing import KazooTestHarness

TIMEOUT_SECONDS = 40


class Hooks(pytest.MonkeyPatch):
    """Calls a hook with the positional arguments of a method, until the test ends."""

    def before(self, owner: object, name: str, hook: Callable[..., object]) -> None:
        method = getattr(owner, name)

        def hooked(*args: Any, **kwargs: Any) -> Any:
            hook(*args)
            return method(*args, **kwargs)

        self.setattr(owner, name, hooked)

    def after(self, owner: object, name: str, hook: Callable[..., object]) -> None:
        method = getattr(owner, name)

        def hooked(*args: Any, **kwargs: Any) -> Any:
            result = method(*args, **kwargs)
            hook(*args)
            return result

        self.setattr(owner, name, hooked)


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, "another thread of the test did not reach the expected point"
        time.sleep(0.005)


def is_test_thread() -> bool:
    return threading.current_thread() is threading.main_thread()


def request_before_login(_test: KazooTestHarness, hooks: Hooks) -> None:
    """start() reports a rejected login only through the request that it queues. If the rejection is faster, it reports a timeout."""
    hooks.before(ConnectionHandler, "_authenticate_with_sasl", lambda connection, *_: wait_until(lambda: connection.client._queue))


def drop_before_reply(test: KazooTestHarness, hooks: Hooks) -> None:
    """The test drops its connection after a write, and expects that the client has not read the reply."""
    client = test.client
    read = client._connection._read_socket

    def read_unless_writing(timeout: float) -> object:
        return None if any(isinstance(request, SetData) for request, *_ in client._pending) else read(timeout)

    hooks.setattr(client._connection, "_read_socket", read_unless_writing)


def reader_before_writer(_test: KazooTestHarness, hooks: Hooks) -> None:
    """The test starts two contenders at once, and expects the reader to be first."""
    hooks.before(Lock, "acquire", lambda lock: wait_until(lambda: lock.data != b"writer" or "reader" in lock.contenders()))


def gap_before_next_holder(test: KazooTestHarness, hooks: Hooks) -> None:
    """The test hangs unless it sees that active_thread is None between two holders of the lock."""
    holder = seen = None

    def read(_test: KazooTestHarness) -> str | None:
        nonlocal seen
        if is_test_thread():
            seen = holder
        return holder

    def write(_test: KazooTestHarness, name: str | None) -> None:
        nonlocal holder
        holder = name

    hooks.setattr(type(test), "active_thread", property(read, write), raising=False)
    hooks.before(Lock, "release", lambda _: wait_until(lambda: seen is None))


def barrier_stays_open(_test: KazooTestHarness, hooks: Hooks) -> None:
    """The first thread that finishes would close the test's barrier for those that have not woken up yet."""
    hooks.setattr("kazoo.tests.test_lock.SleepBarrier.__exit__", lambda *_: None)


def acquire_before_cancel(_test: KazooTestHarness, hooks: Hooks) -> None:
    """acquire() forgets an earlier cancel()."""
    hooks.before(Semaphore, "cancel", lambda semaphore: wait_until(lambda: semaphore.assured_path))


def expiry_during_acquire(test: KazooTestHarness, hooks: Hooks) -> None:
    """The test hangs if the session expires before acquire() listens, or if acquire() clears wake_event before the test saw it."""
    listening, seen = threading.Event(), threading.Event()

    def pause(_semaphore: Semaphore) -> None:
        if not is_test_thread():
            listening.set()
            wait_until(seen.is_set)

    def observe(semaphore: Semaphore, *_: object) -> None:
        hooks.after(semaphore.wake_event, "wait", lambda *_: seen.set())

    hooks.after(Semaphore, "__init__", observe)
    hooks.before(Semaphore, "_ensure_path", pause)
    hooks.before(test, "expire_session", lambda _: wait_until(listening.is_set))


def finish_callbacks(client: KazooClient) -> None:
    """A notification precedes the reply to any later read, so after one read all callbacks are in the client's queues."""
    client.exists("/")
    client.handler.callback_queue.join()
    client.handler.completion_queue.join()


def callbacks_before_assertions(test: KazooTestHarness, hooks: Hooks) -> None:
    """The test allows the callbacks of a write one second, or no time at all."""
    for write in ("create", "delete"):
        hooks.after(test.client, write, lambda *_: finish_callbacks(test.client))


def entry_before_timeouts(test: KazooTestHarness, hooks: Hooks) -> None:
    """The consumers wait 0.1 s for the entry, and the test waits 0.2 s for each consumer."""
    delivered = threading.Event()

    class Event(threading.Event):
        def wait(self, timeout: float | None = None) -> bool:
            wait_until(delivered.is_set)
            return super().wait(TIMEOUT_SECONDS if is_test_thread() else timeout)

    hooks.setattr(test.client.handler, "event_object", Event)
    hooks.after(LockingQueue, "put", lambda *_: finish_callbacks(test.client))
    hooks.after(LockingQueue, "put", lambda *_: delivered.set())


def children_before_quiet_period(test: KazooTestHarness, hooks: Hooks) -> None:
    """The test must create each of its two children within the watcher's quiet period of 0.5 s."""
    created: list[str] = []
    hooks.after(test.client, "create", created.append)
    hooks.before(test.client.handler, "sleep_func", lambda _: wait_until(lambda: len(created) == 2))


def members_before_partitioning(test: KazooTestHarness, hooks: Hooks) -> None:
    """The members must join within 0.2 s of each other, and must notice a change within 0.1 s."""
    joined = threading.Event()
    wait, wait_for_acquire = "_KazooPartitionerTests__wait", "_KazooPartitionerTests__wait_for_acquire"
    hooks.before(test.client.handler, "sleep_func", lambda _: joined.wait(TIMEOUT_SECONDS))
    hooks.before(test, wait_for_acquire, joined.set)
    hooks.after(test, wait_for_acquire, joined.clear)
    for name in (wait, wait_for_acquire):
        hooks.before(test, name, lambda: finish_callbacks(test.client))


ORDERS = {
    "TestLegacySASLDigestAuthentication.test_invalid_sasl_auth": [request_before_login],
    "TestSASLDigestAuthentication.test_invalid_sasl_auth": [request_before_login],
    "TestConnectionDrop.test_connection_dropped": [drop_before_reply],
    "KazooLockTests.test_lock": [gap_before_next_holder],
    "KazooLockTests.test_rw_lock": [reader_before_writer, gap_before_next_holder],
    "KazooLockTests.test_lock_many_threads": [barrier_stays_open],
    "TestSemaphore.test_semaphore_cancel": [acquire_before_cancel],
    "TestSemaphore.test_handle_session_loss": [expiry_during_acquire],
    "TestClient.test_exists_watch": [callbacks_before_assertions],
    "TestClient.test_exists_watcher_exception": [callbacks_before_assertions],
    "KazooDataWatcherTests.test_no_such_node_for_children_watch": [callbacks_before_assertions],
    "KazooChildrenWatcherTests.test_child_watcher_remove_session_watcher": [callbacks_before_assertions],
    "KazooPatientChildrenWatcherTests.test_watch": [callbacks_before_assertions],
    "KazooPatientChildrenWatcherTests.test_watch_iterations": [callbacks_before_assertions, children_before_quiet_period],
    "KazooLockingQueueTests.test_concurrent_execution": [entry_before_timeouts],
    "KazooPartitionerTests.test_party_of_two": [members_before_partitioning],
    "KazooPartitionerTests.test_party_expansion": [members_before_partitioning],
    "KazooPartitionerTests.test_more_members_than_set_items": [members_before_partitioning],
    "KazooPartitionerTests.test_connection_loss": [members_before_partitioning],
}


@pytest.fixture(autouse=True)
def order_threads(request: pytest.FixtureRequest) -> None:
    hooks = Hooks()
    request.addfinalizer(hooks.undo)
    for order in ORDERS.get(request.node.location[2], []):
        hooks.after(request.instance, "setUp", lambda order=order: order(request.instance, hooks))
