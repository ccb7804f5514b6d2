"""Writes in the background, and the check that no acknowledged write is lost."""

import threading
import time
from collections.abc import Collection

from .client import Client
from .ensemble import Ensemble
from .wire import ZkError


class Load(threading.Thread):
    """Creates /NAME-0, /NAME-1 and so on. After a failure it moves to the next running member."""

    def __init__(self, ensemble: Ensemble, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.ensemble = ensemble
        self.acknowledged: list[str] = []
        self._attempts = 0
        self._is_stopping = False

    def run(self) -> None:
        turn = 0
        while not self._is_stopping:
            turn += 1
            try:
                if running := list(self.ensemble.processes):
                    self._write_through(running[turn % len(running)])
                else:
                    time.sleep(0.05)
            except ZkError:
                continue
            except OSError:
                time.sleep(0.05)

    def _write_through(self, member: int) -> None:
        with Client(self.ensemble.client(member), wait=3) as client:
            while not self._is_stopping:
                path = f"/{self.name}-{self._attempts}"
                self._attempts += 1
                client.create(path, b"x" * (self._attempts % 300))
                self.acknowledged.append(path)

    def finish(self) -> list[str]:
        self._is_stopping = True
        self.join(20)
        return self.acknowledged


def check_everything(ensemble: Ensemble, acknowledged: Collection[str]) -> int:
    """All running members must have one tree with these paths. Returns its size."""
    paths = {line.split(" ", 1)[0] for line in ensemble.trees().splitlines()}
    lost = [path for path in acknowledged if path not in paths]
    assert not lost, f"{len(lost)} of {len(acknowledged)} acknowledged writes are lost, such as {lost[:3]}"
    return len(paths)
