"""Reconfiguration and a leader crash under pipelined writes, the load at which reactors read the quorum links."""

import struct
import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial

from harness.client import Client, text
from harness.ensemble import OX3, REPLY_SECONDS
from harness.scenarios import scenarios
from harness.server import wait_for

from .failover import VERSION_OFFSET
from .reconfig import Dynamic

SET_DATA = 5
DEPTH = 64
WRITES_PER_PHASE = 10 * DEPTH


class Writer:
    """Sets one znode through one member. Each write names its version, so a lost, repeated or reordered write fails."""

    def __init__(self, port: int) -> None:
        self.port, self.path, self.acknowledged = port, f"/through-{port}", 0
        client = Client(port, wait=REPLY_SECONDS)
        client.create(self.path)
        client.end()

    def read_version(self, client: Client) -> int:
        client.sync()
        (version,) = struct.unpack_from(">i", client.exists(self.path), VERSION_OFFSET)
        assert version >= self.acknowledged, f"{self.path} has version {version}, but {self.acknowledged} was acknowledged"
        return version

    def write_batch(self, client: Client) -> None:
        versions = range(self.acknowledged, self.acknowledged + DEPTH)
        body = text(self.path) + text("x")
        client.socket.sendall(b"".join(text(struct.pack(">ii", n, SET_DATA) + body + struct.pack(">i", n)) for n in versions))
        for version in versions:
            client.reply(version)
            self.acknowledged += 1

    def run(self, stop: threading.Event) -> None:
        """Reconnects when the connection closes. Fails on an error reply or a timeout."""
        while not stop.is_set():
            try:
                client = Client(self.port, wait=REPLY_SECONDS)
                with closing(client.socket):
                    self.acknowledged = self.read_version(client)
                    while not stop.is_set():
                        self.write_batch(client)
            except ConnectionError:
                stop.wait(0.05)


@contextmanager
def under_load(writers: list[Writer]) -> Iterator[None]:
    """Every writer must make progress before and after the block."""
    stop = threading.Event()
    with ThreadPoolExecutor(len(writers)) as pool:
        runs: list[Future[None]] = []

        def wait_for_progress() -> None:
            goals = {writer: writer.acknowledged + WRITES_PER_PHASE for writer in writers}
            wait_for(lambda: any(run.done() for run in runs) or all(w.acknowledged >= goal for w, goal in goals.items()))

        try:
            runs += [pool.submit(writer.run, stop) for writer in writers]
            wait_for_progress()
            yield
            wait_for_progress()
        finally:
            stop.set()
            for run in runs:
                run.result()


def members_change(reactor_threads: int, kinds: dict[int, str]) -> str:
    """Member 1 leaves, returns as an observer and becomes a voter. Then the leader is killed and restarted."""
    ensemble = Dynamic(kinds, [f"reactorThreads={reactor_threads}", "syncLimit=20"])
    try:
        for member in kinds:
            ensemble.write(member, [ensemble.line(n) for n in kinds])
        ensemble.start_led_by_3()
        writers = [Writer(ensemble.client(member)) for member in kinds]
        with under_load(writers):
            ensemble.reconfig(2, leaving="1")
            ensemble.agree(2, 3)
            ensemble.reconfig(2, joining=ensemble.line(1, "observer"))
            ensemble.wait_for_roles([2, 3], [1])
        with under_load(writers):
            ensemble.reconfig(2, joining=ensemble.line(1))
            ensemble.agree(*kinds)
            leader = ensemble.leader()
        with under_load(writers):
            ensemble.kill(leader)
            ensemble.leader()
            ensemble.start(leader)
            ensemble.leader()
        ensemble.trees()
        count = sum(writer.read_version(Client(writer.port, wait=REPLY_SECONDS)) for writer in writers)
        return f"{count} writes in order, and equal trees"
    finally:
        ensemble.end()


test = scenarios([
    ("ox-pipelined-one-reactor", partial(members_change, 1), OX3),
    ("ox-pipelined-three-reactors", partial(members_change, 3), OX3),
])
