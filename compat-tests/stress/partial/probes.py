"""Sessions that follow the timers of the Java client (ClientCnxn) and record what they observe."""

from __future__ import annotations

import itertools
import math
import select
import threading
import time
from time import monotonic as now

from harness.client import Client, ZkError
from harness.wire import EPHEMERAL, PING, SEQUENTIAL, SESSION_EXPIRED

from .cluster import Cluster

# The Java client waits for a random time of up to 1 s. The mean makes runs comparable.
RECONNECT_DELAY_S = 0.5


class Connection(Client):
    """Pings after a third of the session timeout without sending. Fails after two thirds without receiving."""

    timeout_ms = last_zxid = 0

    def wait(self, until: float) -> bool:
        """Returns whether input has arrived before that time."""
        third = self.timeout_ms / 3000
        while now() < until:
            if now() >= self.sent + third:
                self.socket.sendall(PING)
                self.sent = now()
            deadline = self.received + 2 * third
            if select.select([self.socket], [], [], max(0, min(until, self.sent + third, deadline) - now()))[0]:
                return True
            if now() >= deadline:
                raise TimeoutError
        return False

    def frame(self) -> bytes:
        if self.timeout_ms:
            self.wait(math.inf)
        else:
            self.sent = now()
        frame = super().frame()
        self.received = now()
        return frame

    def call(self, op: int, body: bytes = b"", xid: int | None = None) -> bytes:
        self.sent = now()
        reply = super().call(op, body, xid)
        self.last_zxid = max(self.last_zxid, self.zxid)
        return reply


class Session(threading.Thread):
    """Owns the ephemeral znode `path`, and calls `step` at intervals. It starts on the member `home` and moves on after a failure.
    After an expiry it continues as a new session, without the znode."""

    def __init__(self, cluster: Cluster, home: int, timeout_s: int, interval_s: float = 0.1) -> None:
        super().__init__(daemon=True)
        self.home, self.timeout_s, self.interval_s = home, timeout_s, interval_s
        self.addresses = itertools.cycle(map(cluster.client, [home, *cluster.others(home)]))
        self.connection = Connection(next(self.addresses), timeout_s * 1000, wait=30)
        self.path = self.connection.create("/session-", flags=EPHEMERAL | SEQUENTIAL)
        # The periods in which the application believes that it owns the znode.
        self.owned = [[now(), math.inf]]
        self.closes, self.expired, self.stopping = 0, False, False
        self.start()

    def step(self) -> None:
        """A plain session only pings."""

    def run(self) -> None:
        while not self.stopping:
            try:
                until = now() + self.interval_s
                self.step()
                while self.connection.wait(until):
                    self.connection.frame()
            except (OSError, ZkError) as error:
                if isinstance(error, ZkError) and error.code != SESSION_EXPIRED:
                    raise
                self.owned[-1][1] = min(self.owned[-1][1], now())
                self.closes += 1
                self.reconnect()
        self.connection.drop()

    def reconnect(self) -> None:
        old = self.connection
        old.drop()
        identity = {"session": old.session, "password": old.password, "seen": old.last_zxid}
        while not self.stopping:
            time.sleep(RECONNECT_DELAY_S)
            try:
                self.connection = Connection(next(self.addresses), self.timeout_s * 1000, wait=self.timeout_s / 3, **identity)
            except ZkError:
                self.expired, identity = True, {}
            except OSError:
                continue
            else:
                self.connection.last_zxid = old.last_zxid
                if not self.expired:
                    self.owned.append([now(), math.inf])
                return

    def close(self) -> None:
        assert self.is_alive(), f"{self.path} has received an unexpected error"
        self.stopping = True


class Writer(Session):
    """Writes 1, 2, 3 and so on to `target`. `writes` has the time of each number's first attempt and of its acknowledgement."""

    def __init__(self, cluster: Cluster, home: int, timeout_s: int, size: int = 0, interval_s: float = 0.1) -> None:
        self.size, self.began = size, 0.0
        self.writes: list[tuple[float, float]] = []
        setup = Client(cluster.client(home), wait=30)
        self.target = setup.create("/counter-", b"0", SEQUENTIAL)
        setup.end()
        super().__init__(cluster, home, timeout_s, interval_s)

    def step(self) -> None:
        self.began = self.began or now()
        self.connection.set(self.target, str(len(self.writes) + 1).ljust(self.size))
        self.writes.append((self.began, now()))
        self.began = 0.0


class Reader(Session):
    """`age_s` is the greatest age of an acknowledged write that a read has missed."""

    def __init__(self, cluster: Cluster, home: int, writer: Writer) -> None:
        self.writer, self.age_s = writer, 0.0
        super().__init__(cluster, home, 30)

    def step(self) -> None:
        began = now()
        if missed := self.writer.writes[int(self.connection.get(self.writer.target)):]:
            self.age_s = max(self.age_s, began - missed[0][1])


class Rival(Session):
    """Notes when the znode of each owner is gone. From then on, it could hold that lock."""

    def __init__(self, cluster: Cluster, home: int, owners: list[Session]) -> None:
        self.owners = owners
        self.gone: dict[Session, float] = {}
        super().__init__(cluster, home, 30, interval_s=0.05)

    def step(self) -> None:
        names = self.connection.children("/")
        for owner in self.owners:
            if owner.path[1:] not in names:
                self.gone.setdefault(owner, now())

    def two_owners_s(self) -> float:
        return max((sum(max(0, min(end, now()) - max(start, gone)) for start, end in owner.owned)
                    for owner, gone in list(self.gone.items())), default=0)


class Creator(Session):
    """Creates znodes and remembers those that were acknowledged."""

    def __init__(self, cluster: Cluster, home: int) -> None:
        self.created: list[str] = []
        super().__init__(cluster, home, 30, interval_s=0.05)

    def step(self) -> None:
        self.created.append(self.connection.create("/created-", flags=SEQUENTIAL))
