"""Scenarios of clients.py: real clients work on a member that stays up, while the ensemble's leader changes LEADER_CHANGES
times (default 6). None of them may be disconnected."""

import json
import os
import re
import signal
import subprocess
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from harness import programs
from harness.admin import move_leader, with_admin_servers
from harness.client import mode, word
from harness.ensemble import Ensemble
from harness.faults import freeze
from harness.server import wait_for
from systems.flow import Flow, flow_command

SURVIVOR = 1
SESSION_TIMEOUT_MS = 60000
CHANGES = int(os.environ.get("LEADER_CHANGES", "6"))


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


def change_leaders(ensemble: Ensemble, admin: dict[int, tuple[str, int]]) -> dict[str, int]:
    """Returns how often each cause occurred."""
    causes: Counter[str] = Counter()
    for _ in range(CHANGES):
        change_leader(ensemble, admin, causes)
        ensemble.leader()
        time.sleep(0.3)
    return dict(causes)


def leader_changes(kinds: dict[int, str]) -> str:
    """Curator and kazoo hold leaderships and locks."""
    ensemble, admin = with_admin_servers(kinds, SESSION_TIMEOUT_MS)
    clients: dict[str, subprocess.Popen[str]] = {}
    try:
        ensemble.start_led_by_3()
        end = Path(ensemble.folder, "end")
        commands = {"curator": [*programs.installed("curator-load"), "CuratorRecipes"],
                    "kazoo": [*programs.installed("kazoo"), str(Path(__file__).with_name("kazoo_recipes.py"))]}
        for name, command in commands.items():
            command += [f"127.0.0.1:{ensemble.client(SURVIVOR)}", str(SESSION_TIMEOUT_MS), str(end)]
            clients[name] = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        for name, client in clients.items():
            assert client.stdout and client.stdout.readline() == "ready\n", f"{name} did not start"
        causes = change_leaders(ensemble, admin)
        end.touch()
        reports = {name: json.loads(client.communicate(timeout=60)[0]) for name, client in clients.items()}
        for name, report in reports.items():
            assert (report["suspended"], report["leaderships"]) == (0, 1), f"{name} noticed a leader change: {reports}"
            assert report["counter"] == report["increments"] >= CHANGES, f"{name} lost or repeated a write: {reports}"
        ensemble.trees()
        increments = sum(report["increments"] for report in reports.values())
        return f"{causes}: no SUSPENDED, both leaderships kept, {increments} increments under a lock"
    finally:
        for client in clients.values():
            client.kill()
            client.wait()
        ensemble.end()


def connections(ensemble: Ensemble) -> set[tuple[str, str]]:
    """The address and the session of each client of the member that stays up."""
    return set(re.findall(r"/(\S+?)\[.*sid=(0x[0-9a-f]+)", word(ensemble.client(SURVIVOR), "cons")))


def systems_leader_changes(kinds: dict[int, str], systems: tuple[str, ...] = ("kafka", "flink")) -> str:
    """Kafka moves messages and a Flink job takes checkpoints, both with their default session timeouts."""
    ensemble, admin = with_admin_servers(kinds, SESSION_TIMEOUT_MS)
    stack = ExitStack()
    try:
        ensemble.start_led_by_3()
        environment = {"ZK_CONNECT": f"127.0.0.1:{ensemble.client(SURVIVOR)}", "SESSION_MS": "18000"}
        flows = {}
        for name in systems:
            flows[name] = Flow(stack, Path(ensemble.folder, name), flow_command(name), **environment)
            flows[name].wait_until_ready()
        before = connections(ensemble)
        assert len(before) > len(systems), f"two brokers and every other system must be connected: {before}"
        causes = change_leaders(ensemble, admin)
        assert before <= connections(ensemble), f"these connections were closed: {before - connections(ensemble)}"
        results = [f"{name}: {flow.result()}" for name, flow in flows.items()]
        return f"{causes}: all {len(before)} connections kept; {'; '.join(results)}"
    finally:
        stack.close()
        ensemble.end()
