"""A scenario of clients.py: Curator and kazoo hold leaderships and locks on a member that stays up, while the ensemble's
leader changes LEADER_CHANGES times (default 6). Neither library may report SUSPENDED."""

import json
import os
import shlex
import signal
import subprocess
import time
from collections import Counter
from pathlib import Path

from admin import move_leader
from failover import with_admin_servers
from scenario import Ensemble, freeze, wait_for
from zk import mode

SURVIVOR = 1
SESSION_TIMEOUT_MS = 60000


def change_leader(ensemble: Ensemble, admin: dict[int, tuple[str, int]], causes: Counter[str]) -> None:
    """Uses the cause that has occurred least. The clients' own member is only paused until it is replaced."""
    leader = ensemble.leader()
    possible = ["SIGSTOP"] if leader == SURVIVOR else ["SIGTERM", "SIGKILL"]
    cause = min([*possible, "move_leader"], key=lambda name: causes[name])
    causes[cause] += 1
    if cause == "move_leader":
        assert move_leader(admin[leader], leader % len(admin) + 1) == 200, ensemble.tail(leader)
    elif cause == "SIGSTOP":
        freeze(ensemble.processes[leader])
        wait_for(lambda: any(mode(ensemble.client(n)) == "leader" for n in ensemble.kinds if n != leader))
        ensemble.processes[leader].send_signal(signal.SIGCONT)
    else:
        ensemble.kill(leader, signal.Signals[cause])
        ensemble.leader()
        ensemble.start(leader)


def leader_changes(kinds: dict[int, str]) -> str:
    count = int(os.environ.get("LEADER_CHANGES", "6"))
    ensemble, admin = with_admin_servers(kinds, SESSION_TIMEOUT_MS)
    clients: dict[str, subprocess.Popen[str]] = {}
    try:
        ensemble.start_led_by_3()
        end = Path(ensemble.folder, "end")
        for name in ("curator", "kazoo"):
            command = shlex.split(os.environ[f"{name.upper()}_RECIPES"])
            command += [f"127.0.0.1:{ensemble.client(SURVIVOR)}", str(SESSION_TIMEOUT_MS), str(end)]
            clients[name] = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        for name, client in clients.items():
            assert client.stdout and client.stdout.readline() == "ready\n", f"{name} did not start"
        causes: Counter[str] = Counter()
        for _ in range(count):
            change_leader(ensemble, admin, causes)
            ensemble.leader()
            time.sleep(0.3)
        end.touch()
        reports = {name: json.loads(client.communicate(timeout=60)[0]) for name, client in clients.items()}
        for name, report in reports.items():
            assert (report["suspended"], report["leaderships"]) == (0, 1), f"{name} noticed a leader change: {reports}"
            assert report["counter"] == report["increments"] >= count, f"{name} lost or repeated a write: {reports}"
        ensemble.trees()
        increments = sum(report["increments"] for report in reports.values())
        return f"{dict(causes)}: no SUSPENDED, both leaderships kept, {increments} increments under a lock"
    finally:
        for client in clients.values():
            client.kill()
            client.wait()
        ensemble.end()
