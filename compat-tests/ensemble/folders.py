"""Members that come with the wrong dataDir: an older copy of their own, or that of another ensemble; or with one in which the other kind
of server has left old files beside a copy.

Scenarios of Java alone show what the original does.
"""

import glob
import os
import re
import shutil
import signal
import struct
import time

from harness.client import Client, mode, word
from harness.ensemble import JAVA3, OX3, Ensemble
from harness.faults import freeze
from harness.load import check_everything
from harness.scenarios import MORE_JAVA, ONLY_JAVA, VARIANT, scenarios
from harness.server import wait_for

from .reconfig import Dynamic


def epochs_are(folder, epoch):
    """A folder whose next leader begins with the epoch behind this one."""
    os.makedirs(f"{folder}/version-2", exist_ok=True)
    for name in ("acceptedEpoch", "currentEpoch"):
        with open(f"{folder}/version-2/{name}", "w") as file:
            file.write(str(epoch))


def write(ensemble, id, name, count):
    """Writes through a member; returns the paths."""
    client = Client(ensemble.client(id), timeout_ms=20000, wait=20)
    paths = [client.create(f"/{name}-{number}", b"x" * number) for number in range(count)]
    client.end()
    return paths


def older_copy(kinds):
    """Member 1 is started with a copy of its folder from before: of this term, and of an earlier one. It gets what it lacks, and
    what it has then is enough to lead."""
    ensemble = Ensemble(kinds)
    data, old = f"{ensemble.folder}/1/data", f"{ensemble.folder}/old"
    try:
        ensemble.start()
        ensemble.leader()
        paths = write(ensemble, 1, "before", 50)
        ensemble.kill(1)
        shutil.copytree(data, old)
        ensemble.start(1)
        for term in range(2):
            leader = ensemble.leader()
            paths += write(ensemble, 1, f"term-{term}", 600)
            ensemble.kill(1)
            shutil.rmtree(data)
            shutil.copytree(old, data)
            ensemble.start(1)
            ensemble.leader()
            check_everything(ensemble, paths)
            # With it and one other there is a quorum again.
            dies = leader if leader != 1 else 3
            ensemble.kill(dies)
            ensemble.leader()
            nodes = check_everything(ensemble, paths)
            ensemble.start(dies)
        return f"{nodes} nodes, twice from 50"
    finally:
        ensemble.end()


def folder_of_another(kind, epoch):
    """The folder of an ensemble of one, in an epoch of its own, and what was written there."""
    other = Dynamic({1: kind}, ["standaloneEnabled=false"])
    try:
        other.write(1, [other.line(1)])
        # Epoch files without a snapshot would count as damage.
        other.start(1)
        other.wait(1, "leader")
        other.kill(1, signal.SIGTERM)
        epochs_are(f"{other.folder}/1/data", epoch - 1)
        other.start(1)
        other.wait(1, "leader")
        write(other, 1, "strange", 80)
        other.kill(1, signal.SIGTERM)
        shutil.move(f"{other.folder}/1/data", f"{other.folder}.data")
        return f"{other.folder}.data"
    finally:
        other.end()


def settled(ensemble, patience=10):
    """Waits until everybody that still runs serves, but not for ever. Returns how many of our nodes and of the strange ones each has that
    does."""
    end = time.time() + patience
    while time.time() < end and not all(role for id, role in ensemble.modes().items() if ensemble.processes[id].poll() is None):
        time.sleep(0.1)
    found = {}
    for id, role in ensemble.modes().items():
        if role:
            paths = [line.split(" ", 1)[0] for line in ensemble.tree(id).splitlines()]
            found[id] = sum(path.startswith("/ours") for path in paths), sum(path.startswith("/strange") for path in paths)
    return found


def strange_folder(kinds, epoch):
    """Member 1 comes back with the folder of another ensemble, while the others are a quorum in epoch 5. What they have acknowledged must be
    left, at once and after another election, and the operator must hear of what cannot be put right. The original loses everything at
    the next election if the strange epoch is a later one: nobody but member 1 can know better, so an Oxkeeper that is member 1 has to."""
    ensemble, count = Ensemble(kinds), 200
    data, strange = f"{ensemble.folder}/1/data", folder_of_another(kinds[1], epoch)
    try:
        ensemble.start()
        ensemble.leader()
        for id in kinds:
            ensemble.kill(id)
        for id in kinds:
            epochs_are(f"{ensemble.folder}/{id}/data", 4)
        ensemble.start()
        ensemble.leader()
        write(ensemble, 2, "ours", count // 2)
        ensemble.kill(1)
        leader = ensemble.leader()
        write(ensemble, 2, "ours-too", count // 2)
        shutil.rmtree(data)
        shutil.move(strange, data)
        ensemble.start(1)
        at_once = settled(ensemble)
        ensemble.kill(leader)
        time.sleep(1)
        ensemble.start(leader)
        later = settled(ensemble, patience=20)
        if 2 in later or kinds[1] == "ox":
            write(ensemble, 2, "later", 1)
        else:
            with open(f"{ensemble.folder}/2/log", errors="replace") as file:
                assert "lacks committed transactions" in file.read(), f"member 2 neither serves nor refuses the leader\n{ensemble.tail(2)}"
        ended = ensemble.processes[1].poll()
        story = f"(ours, strange) at once {at_once}, after another election {later}" + (f", member 1 has ended with {ended}" if ended else "")
        if "ox" not in kinds.values():
            return story
        whole = [at_once] + ([later] if kinds[1] == "ox" else [])
        assert all(found.get(id) == (count, 0) for found in whole for id in (2, 3)), f"{story}\n{ensemble.tail(1)}"
        told = False
        for id in kinds:
            with open(f"{ensemble.folder}/{id}/log", errors="replace") as file:
                told |= bool(re.search("data of a later epoch|digest mismatch: after|another ensemble's|differs from the leader", file.read()))
        # In the same epoch only member 1 can know, by its digests.
        assert later.get(1) == (count, 0) or told or epoch == 5 and kinds[1] != "ox", f"{story}, and nobody is told\n{ensemble.tail(1)}"
        return story
    finally:
        shutil.rmtree(strange, ignore_errors=True)
        ensemble.end()


def zxids_of(log):
    """Those of the transactions in a log file."""
    with open(log, "rb") as file:
        data = file.read()
    at, found = 16, []
    while at + 12 <= len(data) and (length := struct.unpack_from(">i", data, at + 8)[0]):
        found.append(struct.unpack_from(">q", data, at + 24)[0])
        at += 12 + length + 1
    return found


def before_a_copy(ensemble):
    """Member 3 leads, and will not use its log files for a learner. Returns what was written, and keeps member 2's folder of then."""
    with open(f"{ensemble.folder}/3/zoo.cfg", "a") as file:
        file.write("snapshotSizeFactor=-1\n")
    ensemble.start_led_by_3()
    paths = write(ensemble, 1, "before", 50)
    ensemble.trees()
    ensemble.kill(2)
    shutil.copytree(f"{ensemble.folder}/2/data", f"{ensemble.folder}/old")
    ensemble.start(2)
    assert ensemble.leader() == 3
    return paths + write(ensemble, 1, "also-before", 5)


def missed(ensemble):
    """What member 1 misses: the end of an epoch. The first transaction of the next one fits behind any, so no zxid shows that hole."""
    paths = write(ensemble, 3, "missed", 600)
    ensemble.kill(3)
    ensemble.start(3)
    wait_for(lambda: mode(ensemble.client(3)) == "leader")
    return paths


def leads_the_old(ensemble, paths):
    """An Oxkeeper leads with member 1's folder, and member 2 comes with its own of before the copy: it must not be led across the hole."""
    for id in list(ensemble.processes):
        ensemble.kill(id)
    shutil.rmtree(f"{ensemble.folder}/2/data")
    shutil.move(f"{ensemble.folder}/old", f"{ensemble.folder}/2/data")
    ensemble.kinds[1] = "ox"
    with open(f"{ensemble.folder}/1/zoo.cfg", "a") as file:
        file.write("snapshotSizeFactor=1000\n")
    ensemble.start(1, 2)
    assert ensemble.leader() == 1
    ensemble.start(3)
    ensemble.leader()
    return f"{check_everything(ensemble, paths)} nodes"


def hole_in_a_log(kinds):
    """A Java server that gets a copy while it runs writes on in the log file that it has open: the hole is inside that file."""
    ensemble = Ensemble(kinds)
    try:
        paths = before_a_copy(ensemble)
        ensemble.trees()
        freeze(ensemble.processes[1])
        wait_for(lambda: "zk_synced_followers\t1" in word(ensemble.client(3), "mntr"))
        paths += missed(ensemble)
        ensemble.processes[1].send_signal(signal.SIGCONT)
        wait_for(lambda: "zk_synced_followers\t2" in word(ensemble.client(3), "mntr"))
        ensemble.leader()
        paths += write(ensemble, 1, "after", 5)
        wait_for(lambda: ensemble.has_logged(1, paths[-1]))
        logs = [zxids_of(log) for log in glob.glob(f"{ensemble.folder}/1/data/version-2/log.*")]
        assert [(zxids[0], 0x200000001 in zxids) for zxids in logs] == [(0x100000001, True)], logs
        assert not ensemble.has_logged(1, "/missed-300")
        return leads_the_old(ensemble, paths)
    finally:
        ensemble.end()


def copy_is_cut_off(kinds, has_epoch):
    """An Oxkeeper dies when a copy is written and its old files still stand. A Java server goes on there, and then an Oxkeeper again.
    Before the copy's epoch is written, the Java server refuses the folder, as it does its own, until an Oxkeeper has started on it."""
    ensemble = Ensemble(kinds)
    data = f"{ensemble.folder}/1/data/version-2"
    try:
        paths = before_a_copy(ensemble)
        ensemble.kill(1)
        shutil.copytree(data, f"{data}.before")
        paths += missed(ensemble)
        ensemble.start(1)
        ensemble.leader()
        ensemble.kill(1)
        # The folder of that moment: what was there before, the copy, its two marks, and the epochs.
        copy = os.path.basename(max(glob.glob(f"{data}/snapshot.*"), key=os.path.getmtime))
        for name in [copy, "acceptedEpoch"] + ["currentEpoch"] * has_epoch:
            shutil.copy(f"{data}/{name}", f"{data}.before")
        shutil.rmtree(data)
        shutil.move(f"{data}.before", data)
        for mark in ("begun-copy", "incomplete-copy"):
            with open(f"{data}/{mark}", "w") as file:
                file.write(copy.removeprefix("snapshot.") + "\n")
        if not has_epoch:
            ensemble.kinds[1] = "java"
            ensemble.start(1)
            assert ensemble.processes[1].wait(60) == 1 and "is older than the last zxid" in ensemble.tail(1), ensemble.tail(1)
            ensemble.kinds[1] = "ox"
            ensemble.start(1)
            ensemble.leader()
            ensemble.kill(1)
        ensemble.kinds[1] = "java"
        ensemble.start(1)
        ensemble.leader()
        paths += write(ensemble, 1, "after", 5)
        wait_for(lambda: ensemble.has_logged(1, paths[-1]))
        check_everything(ensemble, paths)
        said = leads_the_old(ensemble, paths)
        left = sorted(os.listdir(data))
        assert glob.glob(f"{data}/history-*/log.100000001") and "begun-copy" not in left, left
        return said
    finally:
        ensemble.end()


JAVA_AMONG_OX, OX_AMONG_JAVA = {1: "java", 2: "ox", 3: "ox"}, {1: "ox", 2: "java", 3: "java"}
test = scenarios([
    (f"{who}-{name}", run, kinds, *marks)
    for name, run in [("older-copy", older_copy), ("strange-later-epoch", lambda kinds: strange_folder(kinds, 9)),
                      ("strange-same-epoch", lambda kinds: strange_folder(kinds, 5))]
    for who, kinds, *marks in [("java", JAVA3, ONLY_JAVA), ("ox", OX3, *([VARIANT] if name == "strange-later-epoch" else [])),
                               ("java-among-ox", JAVA_AMONG_OX, MORE_JAVA), ("ox-among-java", OX_AMONG_JAVA, MORE_JAVA)]
] + [
    (f"{who}-strange-earlier-epoch", lambda kinds: strange_folder(kinds, 2), kinds, *marks)
    for who, kinds, *marks in [("java", JAVA3, ONLY_JAVA), ("ox", OX3, VARIANT)]
] + [
    ("java-leaves-a-hole-in-a-log", hole_in_a_log, JAVA_AMONG_OX),
    ("java-finds-a-cut-off-copy", lambda kinds: copy_is_cut_off(kinds, True), OX_AMONG_JAVA, MORE_JAVA),
    ("java-finds-a-copy-without-its-epoch", lambda kinds: copy_is_cut_off(kinds, False), OX_AMONG_JAVA, MORE_JAVA),
])
