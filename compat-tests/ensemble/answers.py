"""What members tell their operators: an ensemble of the original and one of ours, with a leader, followers and an observer, are asked
the same, by every four-letter word and every command of the admin server. Values that differ by nature are compared by their form.
"""

import json
import re
import urllib.error
import urllib.request

import pytest
from harness.client import Client, mode, word
from harness.ensemble import Ensemble
from harness.scenarios import MORE_JAVA, scenarios
from harness.server import wait_for
from lib.free_ports import free_ports

WORDS = ("conf", "cons", "dirs", "dump", "gtmk", "hash", "isro", "mntr", "ruok", "srvr", "stat", "wchc", "wchp", "wchs")
COMMANDS = ("configuration", "connections", "dirs", "dump", "get_trace_mask", "hash", "initial_configuration", "is_read_only", "leader",
            "observers", "ruok", "server_stats", "stats", "stat_reset", "voting_view", "watches", "watches_by_path", "watch_summary", "zabstate",
            "last_snapshot")


# Of the original alone: its queues (src/telemetry/metrics/unused.rs), and how it writes its own configuration into its tree.
THEIRS = re.compile("learner_handler_qp|zookeeper_write_per_namespace|built on")
# Metrics of ZooKeeper 3.10, which the referee lacks.
NEWER = re.compile("zk_op_count_|zk_ttl_node_")


def form(text):
    """The text without its numbers, days and paths."""
    text = re.sub(r"\b[A-Z][a-z]{2} [A-Z][a-z]{2}(?= \d\d \d\d:)", "DAY", text)
    text = re.sub(r"/tmp/ensemble-\w+/\d", "DIR", text)
    text = re.sub(r"0x[0-9a-f]+", "#", text)
    return re.sub(r"-?\d+(\.\d+(E-?\d+)?)?", "#", text)


def lines(text):
    """In no order, and each once: sessions may share a moment in which they expire."""
    return sorted({line for line in form(text).splitlines() if line and not THEIRS.search(line) and not NEWER.match(line)})


def shape(value):
    if isinstance(value, dict):
        # The original keeps a moment at which no session expires any more, until it has come.
        if moments := value.get("expiry_time_to_session_ids"):
            value["expiry_time_to_session_ids"] = {moment: sessions for moment, sessions in moments.items() if sessions}
        # Members have numbers for names: all forms of them, whoever leads.
        shapes = {}
        for key, each in value.items():
            if key != "version" and (each := shape(each)) not in shapes.setdefault(form(key), []):
                shapes[form(key)].append(each)
        return {key: sorted(each, key=repr) for key, each in shapes.items()}
    if isinstance(value, list):
        return [shape(each) for each in value]
    if isinstance(value, str):
        return form(value)
    return value if value is None or isinstance(value, bool) else "number"


def ask(port, command):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/commands/{command}", timeout=10) as answer:
            return answer.status, shape(json.load(answer))
    except urllib.error.HTTPError as refusal:
        return refusal.code, form(refusal.read().decode())


def told(kind, reads_alone):
    """What a leader, a follower, an observer, and a member without a leader say, which lets clients read then, or not."""
    ensemble = Ensemble({1: kind, 2: kind, 3: kind, 4: kind})
    ensemble.environment["JVMFLAGS"] = f"-Dreadonlymode.enabled={str(reads_alone).lower()}"
    admin = dict(zip(ensemble.kinds, free_ports(4)))
    for id in ensemble.kinds:
        path = f"{ensemble.folder}/{id}/zoo.cfg"
        with open(path) as file:
            text = re.sub(r"(server\.4=.*):participant", r"\1:observer", file.read())
        text = text.replace("admin.enableServer=false", f"admin.serverPort={admin[id]}\nadmin.serverAddress=127.0.0.1")
        with open(path, "w") as file:
            file.write(text + ("peerType=observer\n" if id == 4 else ""))
    answers = {}

    def everything(role, id):
        for name in WORDS:
            # Java's dump misses a session that is touched meanwhile, and each of the three learners touches a new session once.
            repeats = 4 if (kind, name) == ("java", "dump") else 1
            answers[role, name] = lines("\n".join(word(ensemble.client(id), name) for _ in range(repeats)))
        for name in COMMANDS:
            answers[role, f"/{name}"] = ask(admin[id], name)

    try:
        ensemble.start(1, 2, 3)
        leader = ensemble.leader()
        ensemble.start(4)
        wait_for(lambda: mode(ensemble.client(4)) == "observer")
        follower = 1 if leader != 1 else 2
        for role, id in (("leader", leader), ("follower", follower), ("observer", 4)):
            client = Client(ensemble.client(id))
            client.create(f"/{role}", b"x", 1)
            everything(role, id)
            client.end()
        for id in {1, 2, 3} - {follower}:
            ensemble.kill(id)
        wait_for(lambda: mode(ensemble.client(follower)) == ("read-only" if reads_alone else ""))
        everything("alone", follower)
    finally:
        ensemble.end()
    return answers


def same_answers(kinds, reads_alone=False):
    theirs, ours = (told(kind, reads_alone) for kind in ("java", "ox"))
    if reads_alone:
        # Whoever wants to hear of a lost quorum needs a number to go by.
        ours["alone", "mntr"].remove("zk_quorum_size\t#")
    different = [what for what in theirs if theirs[what] != ours[what]]
    for what in different:
        java, ox = theirs[what], ours[what]
        if isinstance(java, list):
            java, ox = [line for line in java if line not in ox], [line for line in ox if line not in java]
        print(f"--- {what}\n  java {java}\n  ours {ox}")
    assert not different, f"{len(different)} of {len(theirs)} answers differ"
    return f"{len(theirs)} answers are alike"


def same_answers_read_only(kinds):
    return same_answers(kinds, True)


BOTH = {1: "java", 2: "ox"}
pytestmark = pytest.mark.java
test = scenarios([
    ("java-and-ox-same-answers", same_answers, BOTH),
    ("java-and-ox-same-answers-read-only", same_answers_read_only, BOTH, MORE_JAVA),
])
