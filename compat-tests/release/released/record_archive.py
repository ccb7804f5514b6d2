#!/usr/bin/env python3
"""record_archive.py PROGRAM DIRECTORY: stores a member's data directory after a SNAP sync, which has moved its older files to history-*."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness.client import Client
from harness.ensemble import OX3, Ensemble
from harness.server import wait_for

PROGRAM, OUT = sys.argv[1], Path(sys.argv[2])
# The leader keeps fewer transactions than member 1 misses, and sends none from its logs.
SETTINGS = ["preAllocSize=4", "commitLogCount=500", "snapshotSizeFactor=-1"]
MISSED = 600


def create(ensemble: Ensemble, path: str) -> None:
    client = Client(ensemble.client(3))
    client.create(path, path.encode())
    client.end()
    wait_for(lambda: ensemble.has_logged(1, path))


def record(ensemble: Ensemble) -> None:
    ensemble.start_led_by_3()
    create(ensemble, "/before")
    ensemble.kill(1, signal.SIGTERM)

    client = Client(ensemble.client(3))
    client.create("/missed")
    for number in range(MISSED):
        client.set("/missed", str(number).encode())
    client.end()

    ensemble.start(1)
    ensemble.leader()
    create(ensemble, "/after")
    export = [PROGRAM, "cli", "-server", f"127.0.0.1:{ensemble.client(1)}", "export", "-o", str(OUT / "archived.json"), "/"]
    subprocess.run(export, check=True, stdout=subprocess.DEVNULL)

    ensemble.kill(1, signal.SIGTERM)
    assert list(ensemble.files(1).glob("history-*")), "the member has made no archive"
    shutil.copytree(ensemble.files(1).parent, OUT / "archived")


if __name__ == "__main__":
    os.environ["SERVER_CMD"] = PROGRAM
    with Ensemble(OX3, extra=SETTINGS) as members:
        record(members)
