"""Real clients and systems on ensembles whose members are replaced or killed under them.

`kafka-*` and `hbase-*` take minutes each, and the memory of their servers.
"""

import json
import os
import re
import signal
import subprocess
import threading
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness import programs
from harness.ensemble import JAVA3, OX3, Ensemble
from harness.load import check_everything
from harness.scenarios import MORE_JAVA, scenarios
from systems.flow import Flow, flow_command

from .clients_hbase import hbase_kerberos
from .kafka_security import secure_for_kafka
from .leader_changes import leader_changes, systems_leader_changes

COMPAT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..")


def addresses(ensemble):
    return ",".join(f"127.0.0.1:{ensemble.client(id)}" for id in ensemble.kinds)


def replace_all(ensemble, kind, pause=1.0):
    """One member at a time: it is stopped, and the other server goes on with its files."""
    for id in list(ensemble.kinds):
        ensemble.leader()
        time.sleep(pause)
        ensemble.kill(id, signal.SIGTERM)
        ensemble.kinds[id] = kind
        ensemble.start(id)
        ensemble.leader()


def migration(kinds):
    """Java to Oxkeeper and back under Curator and kazoo, with sessions of ten seconds: nobody but reconnects notices."""
    ensemble = Ensemble(kinds)
    loads = {}
    try:
        ensemble.start()
        ensemble.leader()
        end = f"{ensemble.folder}/end"
        commands = {"CURATOR": [*programs.installed("curator-load"), "CuratorLoad"],
                    "KAZOO": [*programs.installed("kazoo"), f"{COMPAT}/ensemble/kazoo_load.py"]}
        for name, command in commands.items():
            command += [addresses(ensemble), end]
            loads[name.lower()] = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=open(f"{ensemble.folder}/{name}", "w"), text=True)
        time.sleep(4)
        began = time.time()
        for kind in ("ox", "java"):
            replace_all(ensemble, kind)
            time.sleep(2)
        took = time.time() - began
        open(end, "w").close()
        said = {}
        for name, load in loads.items():
            out = load.communicate(timeout=60)[0]
            assert load.returncode == 0, f"{name} ended with {load.returncode}: {open(f'{ensemble.folder}/{name.upper()}').read()[-2000:]}"
            said[name] = json.loads(out.strip().splitlines()[-1])
        for name, told in said.items():
            assert told["acknowledged"] > 500, f"{name} has hardly written: {told}"
            assert (told["lost_writes"], told["lost_sessions"], told["session_kept"], told["errors"]) == (0, 0, True, ""), f"{name}: {told}"
        ensemble.trees()
        return f"six replacements in {took:.0f} s; " + "; ".join(
            f"{name}: {told['acknowledged']} acknowledged, none lost, {told['reconnects']} reconnects, session kept" for name, told in said.items())
    finally:
        for load in loads.values():
            load.kill()
        ensemble.end()


def system(name, kinds, act, again=False):
    """A whole scenario of another system, while something happens to the ensemble below it; `again` and again until that is over."""
    ensemble = Ensemble(kinds)
    try:
        ensemble.start()
        ensemble.leader()
        environment = {**os.environ, "ZK_CONNECT": addresses(ensemble), "COMPAT_LIMIT": "900"}
        done, failed, over = [], [], threading.Event()

        def acting():
            try:
                act(ensemble, done, over.is_set)
            except Exception as error:  # told below, with what the system says
                failed.append(error)
        thread = threading.Thread(target=acting)
        thread.start()
        code, end = 0, time.time() + 900
        while code == 0:
            with open(f"{ensemble.folder}/{name}", "a") as log:
                running = subprocess.Popen([f"{COMPAT}/run", name], stdout=log, stderr=log, env=environment, start_new_session=True)
                code = running.wait(end - time.time())
            if not again or not thread.is_alive():
                break
        over.set()
        thread.join(120)
        text = open(f"{ensemble.folder}/{name}", errors="replace").read()
        assert code == 0 and not failed, f"code {code}, {failed}: {text[-3000:]}"
        passed = sum(int(count) for count in re.findall(r"(?m)^(\d+) passed, ", text))
        assert passed, f"no step has run: {text[-3000:]}"
        check_everything(ensemble, [])
        return f"{passed} steps passed while {', '.join(done)}"
    finally:
        ensemble.end()


def flow(kinds, secure=False):
    """Kafka's brokers live through six replacements; messages go in and come out all the while, and no session of theirs expires."""
    ensemble = Ensemble(kinds)
    stack = ExitStack()
    try:
        more = secure_for_kafka(ensemble) if secure else {}
        ensemble.start()
        ensemble.leader()
        kafka = Flow(stack, Path(ensemble.folder, "kafka"), flow_command("kafka"), **{"ZK_CONNECT": addresses(ensemble), **more})
        kafka.wait_until_ready()
        began = time.time()
        for kind in ("ox", kinds[1]):
            replace_all(ensemble, kind, pause=4)
            time.sleep(4)
        took = time.time() - began
        kafka.result()
        text = kafka.log.read_text()
        assert "PASS kafka/flow" in text, text[-3000:]
        # Kafka's ACLs keep an anonymous client from reading the whole tree.
        if not secure:
            check_everything(ensemble, [])
        said = next(line for line in text.splitlines() if "consumed in order" in line)
        return f"six replacements in {took:.0f} s: {said.partition('ok: ')[2]}; no session has expired"
    finally:
        stack.close()
        ensemble.end()


def members_die(ensemble, done, over):
    """kill -9 of the leader, then of a follower, and so on; each comes back at once."""
    while not over():
        time.sleep(20)
        if over():
            break
        leader = ensemble.leader()
        victim = leader if len(done) % 2 == 0 else next(id for id in ensemble.kinds if id != leader)
        ensemble.kill(victim)
        time.sleep(1)
        ensemble.start(victim)
        ensemble.leader()
        done.append("the leader was killed" if victim == leader else "a follower was killed")


def members_are_replaced(ensemble, done, over):
    time.sleep(15)
    for kind in ("ox", "java"):
        replace_all(ensemble, kind, pause=4)
        done.append(f"every member became {kind}")


LIBRARIES = pytest.mark.java("curator"), pytest.mark.needs("kazoo")
KAFKA = pytest.mark.java("kafka")
HEAVY = pytest.mark.slow(reason="runs Kafka, HBase or Flink for minutes, and their JVMs need the whole machine", minutes=5)
pytestmark = pytest.mark.load(1)
test = scenarios([
    ("migration", migration, JAVA3, *LIBRARIES, MORE_JAVA),
    ("leader-changes", leader_changes, OX3, *LIBRARIES),
    ("systems-leader-changes", systems_leader_changes, OX3, KAFKA, HEAVY),
    ("kafka-leader-changes", lambda kinds: systems_leader_changes(kinds, ("kafka",)), OX3, KAFKA, HEAVY),
    ("kafka-members-die", lambda kinds: system("kafka", kinds, members_die), OX3, KAFKA, HEAVY),
    ("hbase-members-die", lambda kinds: system("hbase", kinds, members_die), OX3, pytest.mark.java("hbase"), HEAVY),
    ("hbase-kerberos", hbase_kerberos, JAVA3, *LIBRARIES, pytest.mark.java("hbase"), pytest.mark.needs("kdc"), HEAVY),
    ("kafka-flow", flow, JAVA3, KAFKA, HEAVY),
    ("kafka-secure-flow", lambda kinds: flow(kinds, secure=True), dict.fromkeys(JAVA3, "java38"), KAFKA, HEAVY),
    ("kafka-migration", lambda kinds: system("kafka", kinds, members_are_replaced, again=True), JAVA3, KAFKA, HEAVY),
])
