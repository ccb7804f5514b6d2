"""A leader whose disk hangs, while those of the others do not; a member whose disk has no room for the leader's copy.

Each member has a file system of its own, which can be frozen: without root, all is skipped
aloud. The original's process cannot end while its disk hangs, and keeps its connections: its followers wait for it.
"""

import os
import shutil
import signal
import subprocess
import time

import pytest
from harness.client import Client
from harness.disk import Disk
from harness.ensemble import OX3, OX_LEADS, Ensemble
from harness.load import check_everything
from harness.scenarios import MORE_JAVA, scenarios
from harness.server import wait_for

MIB = 64


class OnDisks(Ensemble):
    """Nobody is taken to be dead while a disk hangs: `syncLimit` is a minute."""

    def __init__(self, kinds):
        if os.geteuid() != 0:
            pytest.skip("a file system for each member needs root")
        super().__init__(kinds, extra=["syncLimit=120"])
        self.disks, self.frozen = {}, set()
        try:
            for id in kinds:
                self.disks[id] = Disk(f"{self.folder}/{id}/disk", f"{self.folder}/{id}/data", "ext4", MIB)
                with open(f"{self.folder}/{id}/data/myid", "w") as file:
                    file.write(f"{id}\n")
        except RuntimeError as error:
            self.end()
            pytest.skip(f"no file system in a file: {error}")

    def freeze(self, id):
        subprocess.run(["fsfreeze", "--freeze", f"{self.folder}/{id}/data"], check=True)
        self.frozen.add(id)

    def thaw(self, id):
        subprocess.run(["fsfreeze", "--unfreeze", f"{self.folder}/{id}/data"], check=True)
        self.frozen.remove(id)

    def end(self):
        for id in list(self.frozen):
            self.thaw(id)
        for id in list(self.processes):
            self.kill(id)
        for disk in self.disks.values():
            disk.close()
        super().end()


def leader_hangs(kinds, count=300):
    """What two others have is acknowledged at once, and stays, though the leader has none of it on its disk when it is stopped. They go
    on without it before its disk does."""
    ensemble = OnDisks(kinds)
    try:
        ensemble.start()
        leader = ensemble.leader()
        others = [id for id in kinds if id != leader]
        ensemble.freeze(leader)
        client = Client(ensemble.client(others[0]), timeout_ms=20000, wait=10)
        paths = [client.create(f"/hangs-{number}", b"x" * number) for number in range(count)]
        client.end()
        stopped = ensemble.processes.pop(leader)
        stopped.send_signal(signal.SIGTERM)
        second = ensemble.leader()
        client = Client(ensemble.client(others[1]), timeout_ms=20000, wait=10)
        paths += [client.create(f"/stopped-{number}") for number in range(count)]
        client.end()
        assert stopped.poll() is None or kinds[leader] != "ox", f"it has left what it had to write: {ensemble.tail(leader)}"
        ensemble.thaw(leader)
        stopped.wait(30)
        ensemble.start(leader)
        ensemble.leader()
        nodes = check_everything(ensemble, paths)
        return f"led by {leader} and {second}, {nodes} nodes"
    finally:
        ensemble.end()


def copy_does_not_fit(kinds):
    """The leader is not asked for everything again and again, and the member comes as soon as there is room."""
    ensemble = OnDisks(kinds)
    filler = f"{ensemble.folder}/1/data/filler"

    def said(text):
        with open(f"{ensemble.folder}/1/log") as file:
            return file.read().count(text)
    try:
        with open(filler, "wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(filler).free - (18 << 20))
        ensemble.start(2, 3)
        client = Client(ensemble.client(ensemble.leader()), timeout_ms=20000)
        paths = [client.create(f"/large-{number}", b"x" * 1_000_000) for number in range(24)]
        client.end()
        ensemble.start(1)
        wait_for(lambda: said("the disk is full"))
        time.sleep(5)
        copies = said("SNAP sync: receiving")
        assert copies == 1, f"{copies} copies"
        os.remove(filler)
        ensemble.leader()
        assert Client(ensemble.client(1)).children("/") == sorted(path[1:] for path in [*paths, "/zookeeper"])
        return "one copy in vain, and one when there was room"
    finally:
        ensemble.end()


pytestmark = pytest.mark.root
test = scenarios([
    ("ox-copy-does-not-fit", copy_does_not_fit, OX3),
    ("ox-disk-of-the-leader-hangs", leader_hangs, OX3),
    ("mixed-disk-of-the-leader-hangs", leader_hangs, OX_LEADS, MORE_JAVA),
])
