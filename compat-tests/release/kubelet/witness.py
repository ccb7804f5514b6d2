"""A client that holds a lock and writes throughout a scenario, and remembers what the ensemble has acknowledged."""

import itertools
import threading
import time
import uuid
from dataclasses import dataclass

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException
from release.kubernetes.control_plane import background, wait

WRITE_INTERVAL_SECONDS = 1


@dataclass(frozen=True)
class Write:
    name: str
    zxid: int
    leaders_time_ms: int
    acknowledged_at: float


class Witness:
    def __init__(self, client: KazooClient) -> None:
        self.client = client
        self.root = f"/witness-{uuid.uuid4().hex}"
        self.session = client.client_id[0]
        self.writes: list[Write] = []
        self.states: list[str] = []
        self._is_stopped = threading.Event()

        client.add_listener(self.states.append)
        client.ensure_path(f"{self.root}/writes")
        self._lock = client.Lock(f"{self.root}/lock")
        self._lock.acquire()

        background(self._write)
        self.await_write()

    def _write(self) -> None:
        for name in map(str, itertools.count()):
            if self._is_stopped.wait(WRITE_INTERVAL_SECONDS):
                return
            try:
                _, stat = self.client.create(f"{self.root}/writes/{name}", include_data=True)
            except KazooException:
                # The write may or may not have happened.
                continue
            self.writes.append(Write(name, stat.czxid, stat.ctime, time.monotonic()))

    def await_write(self) -> Write:
        """Returns a write that was sent after this call began."""
        count = len(self.writes) + 2

        def has_written() -> bool:
            self.check_session()
            return len(self.writes) >= count

        wait("a write is acknowledged", has_written, 600)
        return self.writes[-1]

    def check_session(self) -> None:
        assert KazooState.LOST not in self.states, "the client has lost its session"

    def check(self, member: KazooClient) -> None:
        """This member must have every acknowledged write, and the lock of the first session."""
        acknowledged = {write.name for write in self.writes.copy()}
        member.sync("/")

        lost = acknowledged - self.written(member)
        assert not lost, f"{len(lost)} of {len(acknowledged)} acknowledged writes are lost"

        lock = member.exists(f"{self._lock.path}/{self._lock.node}")
        assert lock and lock.ephemeralOwner == self.session, "the client has lost its lock"

    def written(self, member: KazooClient) -> set[str]:
        return set(member.get_children(f"{self.root}/writes"))

    def summary(self) -> str:
        pauses = [later.acknowledged_at - earlier.acknowledged_at for earlier, later in itertools.pairwise(self.writes)]
        return f"{len(self.writes)} writes, {self.states.count(KazooState.SUSPENDED)} disconnects, longest pause {max(pauses):.0f} s"

    def stop(self) -> None:
        self._is_stopped.set()
        self.client.remove_listener(self.states.append)
        self.client.stop()
