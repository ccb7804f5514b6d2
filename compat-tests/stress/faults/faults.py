#!/usr/bin/env python3
"""Real ensembles under faults: members in network namespaces on file systems of their own, clients that write down every
operation, faults by chance, and a checker. Needs root; without it, the campaign is skipped aloud.

  faults.py --server COMMAND --simulator PROGRAM [--java COMMAND] [--release COMMAND] [--seed S] [--plans N | --minutes N]
            [--members 3] [--mix ox,java,ox] [--observers ox,java] [--observer-masters] [--quorum-tls] [--clients 8]
            [--tick 500] [--round 45] [--snap-count 5000] [--faults kill,wipe] [--porcupine PROGRAM] [--linearizable-reads] [--keep]

A violation names the seed and keeps the files of its round. The last line is 'N passed, N failed, N skipped'.
"""

import argparse
import contextlib
import os
import random
import shlex
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import damage
import deposed
import linearizability
import load
import plans
import recording
from client import Gone, Session, get_request, set_request
from harness.admin import SUPER_USER_LINES, move_leader
from harness.disk import Disk
from harness.hosted import HostedServer, quorum_tls
from harness.hosts import Hosts, obstacle
from harness.live_files import each_present
from harness.programs import Program

# A busy machine may be slow; a JVM is always.
PATIENCE, PATIENCE_JAVA = 90, 240
DISK_MIB = 512
ADMIN, OBSERVER_MASTER = 8080, 2191
SETTINGS = ["initLimit=20", "syncLimit=6", "4lw.commands.whitelist=*", "preAllocSize=1024", "maxClientCnxns=0"]
# Hosts for the voters that a changed server list adds.
SPARES = 2
LINEARIZABLE = "/linearizable"
SHOWN = 10


class Campaign:
    def __init__(self, args):
        self.args, self.random = args, random.Random(args.seed)
        self.work = tempfile.mkdtemp(prefix="oxkeeper-faults-")
        kinds = args.mix.split(",") if args.mix else ["ox"] * args.members
        has_java_voters, voters = "java" in kinds, len(kinds)
        kinds += args.observers.split(",") if args.observers else []
        self.observers = range(voters + 1, len(kinds) + 1)
        # A Java server confirms no sync: as leader it answers its own clients ahead of commits that followers have told already
        # (`CommitProcessor`, `matchSyncs` is off), and it serves its observers until it notices that it is deposed.
        self.lax = [n for n, kind in enumerate(kinds, 1) if kind == "java" or has_java_voters and n in self.observers]
        self.frames = recording.Frames()
        self.transactions = recording.Transactions(lambda: list(self.members.values()))
        self.network = Hosts(len(kinds) + SPARES)
        self.disks, self.members, self.counts, self.violations = True, {}, Counter(), []
        self.patience = PATIENCE_JAVA if "java" in kinds else PATIENCE
        self.totals, self.counter, self.waits = Counter(), Counter(), []
        self.has_java, self.spares, self.deck = "java" in kinds, {}, []
        # Of the current round. `prober` is a client that never runs: it holds the values and the history of the faults' own sessions.
        self.current_base, self.workers, self.prober = "", [], None
        extra = [f"snapCount={args.snap_count}"] + [f"linearizableReads.prefixes={LINEARIZABLE}"] * args.linearizable_reads
        extra += [f"observerMasterPort={OBSERVER_MASTER}"] * args.observer_masters
        if args.quorum_tls:
            extra += quorum_tls(self.work, [self.network.address(n) for n in range(1, len(kinds) + SPARES + 1)])
        for n, kind in enumerate(kinds, 1):
            folder = f"{self.work}/{n}"
            os.makedirs(folder)
            disk = None
            if self.disks:
                try:
                    disk = Disk(f"{folder}/image", f"{folder}/disk", ("ext4", "xfs")[n % 2], DISK_MIB)
                except RuntimeError as error:
                    print(f"SKIP full disks and power cuts: {error}", flush=True)
                    self.disks = False
            self.members[n] = self.member(n, len(kinds), kind, disk, extra)
        for n in range(len(kinds) + 1, len(kinds) + SPARES + 1):
            self.spares[n] = self.member(n, n, "ox", None, extra)

    def member(self, n, count, kind, disk, extra):
        command = {"ox": self.args.server, "java": self.args.java, "release": self.args.release}[kind]
        member = HostedServer(self.network, n, kind, Program(tuple(shlex.split(command))), Path(self.work, str(n)), disk)
        member.settings = [f"tickTime={self.args.tick}", f"admin.enableServer={str(kind != 'java').lower()}", *SETTINGS, *SUPER_USER_LINES, *extra]
        if n % 2 == 1:
            # The trees are small: as leaders these bring others up to date from their log files, the others copy everything.
            member.settings.append("snapshotSizeFactor=100")

        member.enlist(count, self.observers)
        return member

    # ---- faults: each is made, lasts, and is undone -------------------------------------------

    def some(self, most=None):
        return self.random.sample(list(self.members), self.random.randint(1, most or len(self.members) // 2))

    def voters(self):
        return [n for n in self.members if n not in self.observers]

    def leader(self):
        return next((n for n, member in self.members.items() if member.mode() == "leader"), None)

    def target(self):
        """The leader half of the time."""
        return [self.leader() or 1] if self.random.random() < 0.5 else self.some(1)

    def last(self, low, high):
        time.sleep(self.random.uniform(low, high))

    def note(self, n, text):
        """Records a step of a fault in the member's log."""
        with open(self.members[n].log, "a") as log:
            log.write(f"--- {time.strftime('%T')} campaign: {text}\n")

    def session(self, n, wait=3):
        """A session on one member. Its operations are checked with those of the round."""
        return Session({n: self.members[n].address}, lambda _: n, self.prober.history, self.frames, wait)

    def write_through(self, n, path):
        session = self.session(n, wait=1.5)
        try:
            return session.set(path, self.prober.value()).outcome == "ok"
        except Gone:
            return False
        finally:
            session.end()

    def write_through_all(self, ids, patience_s):
        """Tries until each of these members has acknowledged a write. Returns whether all have."""
        end = time.time() + patience_s
        while ids and time.time() < end:
            path = load.register(self.current_base, self.random.randrange(load.KEYS))
            ids = [n for n in ids if not (self.members[n].mode() and self.write_through(n, path))]
            time.sleep(0.2)
        return not ids

    def fault_kill(self):
        victims = self.target()
        for n in victims:
            self.members[n].kill()
        self.last(0, 4)
        for n in victims:
            self.members[n].start()

    def fault_kill_majority(self):
        victims = self.some(len(self.members))
        for n in victims:
            self.members[n].send(signal.SIGKILL)
        for n in victims:
            self.members[n].kill()
        self.last(0, 1)
        for n in victims:
            self.members[n].start()
            self.last(0, 1)

    def fault_term(self):
        [n] = self.target()
        self.members[n].kill(signal.SIGTERM)
        self.last(0, 2)
        self.members[n].start()

    def fault_move_leader(self):
        for n in self.ours([self.leader() or 1]):
            successor = self.random.choice([other for other in self.voters() if other != n])
            try:
                status = move_leader((self.network.address(n), ADMIN), successor)
            except OSError:
                status = "no answer"
            self.totals[f"move_leader: {status}"] += 1

    def fault_stop(self):
        victims = self.target()
        for n in victims:
            self.members[n].pause()
        self.last(0.5, 8)
        for n in victims:
            self.members[n].resume()

    def fault_partition(self):
        [n] = self.target()
        for other in self.members:
            if other != n:
                self.network.cut(n, other)
                self.network.cut(other, n)
        self.last(0.5, 8)
        self.network.heal()

    def fault_partition_oneway(self):
        [n] = self.target()
        outward = self.random.random() < 0.5
        for other in self.members:
            if other != n:
                self.network.cut(*((n, other) if outward else (other, n)))
        self.last(0.5, 8)
        self.network.heal()

    def fault_partition_link(self):
        one, other = self.random.sample(list(self.members), 2)
        self.network.cut(one, other)
        if self.random.random() < 0.5:
            self.network.cut(other, one)
        self.last(0.5, 8)
        self.network.heal()

    def fault_reset(self):
        [n] = self.target()
        self.network.reset(n, [other for other in self.members if other != n], self.random.uniform(0.05, 0.5))

    def fault_missed_commits(self):
        """The leader commits writes of a member that hears nothing. That member holds their client, and gets them in its next sync."""
        if not self.quiet() or (leader := self.leader()) is None:
            return
        learners = [n for n in self.members if n != leader]
        n = self.random.choice(self.ours(learners) or learners)
        others = [other for other in learners if other != n] + [leader]
        writes = [self.prober.multi(failing) for failing in (*range(load.OPERATIONS_MAX), None)]
        writes.append(set_request(load.register(self.current_base, 0), self.prober.value()))
        session = self.session(n, wait=5)
        with contextlib.suppress(Gone):
            session.connect()
            for other in others:
                self.network.cut(other, n)
            finish = session.begin(writes)
            time.sleep(0.3)
            if self.random.random() < 0.5:
                self.members[leader].kill()
                self.members[leader].start()
            else:
                for other in others:
                    self.network.hang_up(other, [n])
                time.sleep(0.5)
            self.network.heal()
            finish()
            self.totals["writes answered after missed commits"] += len(writes)
        self.network.heal()
        session.end()

    def ours(self, victims):
        """Java does not sync its snapshots, and does not start again when one is lost: its disks are left alone."""
        return [n for n in victims if self.members[n].kind != "java"]

    def fault_disk_full(self):
        for n in self.ours(self.target()):
            member = self.members[n]
            member.disk.fill()
            self.last(1, 5)
            member.disk.free()

    def fault_power(self):
        victims = self.ours(self.target() if self.random.random() < 0.7 else self.members)
        # A machine without power runs nothing: first it stops, then its disk forgets, and then it is gone.
        for n in victims:
            self.members[n].pause()
        for n in victims:
            self.members[n].disk.lose_power()
        for n in victims:
            self.members[n].send(signal.SIGKILL)
            self.members[n].kill()
            self.members[n].disk.detach()
            self.members[n].disk.attach()
        self.last(0, 2)
        for n in victims:
            self.members[n].start()

    def faults(self):
        names = ["kill", "kill", "kill_majority", "term", "stop", "partition", "partition", "partition_oneway",
                 "partition_link", "reset", "move_leader", "missed_commits", "missed_commits"]
        names += ["disk_full", "power", "power"] if self.disks else []
        faults = [(name, getattr(Campaign, f"fault_{name}")) for name in names]
        faults += [(fault.__name__, fault) for fault in deposed.FAULTS + (damage.FAULTS if self.ours(self.voters()) else [])]
        if unknown := set(self.args.faults) - dict(faults).keys():
            sys.exit(f"--faults: {', '.join(sorted(unknown))} is not one of {', '.join(dict(faults))}")
        # The rolling restarts of server_list take longer than a whole plan.
        chosen = self.args.faults or dict(faults).keys() - ({"server_list"} if self.args.plans else set())
        return [fault for fault in faults if fault[0] in chosen]

    def next_fault(self):
        """Every fault has its turn before any is repeated. The first is the one that makes Porcupine's control illegal."""
        if not self.deck:
            self.deck = self.faults()
            self.random.shuffle(self.deck)
            self.deck.sort(key=lambda fault: fault[0] == "deposed_cut" and not self.args.plans)
        return self.deck.pop()

    # ---- a round ------------------------------------------------------------------------------

    def violation(self, rule, text):
        self.violations.append((rule, text))
        print(f"VIOLATION {rule} (seed {self.args.seed}): {text}", flush=True)

    def quiet(self):
        """Everything is undone; waits until all serve and one leads."""
        self.network.heal()
        started = time.time()
        while time.time() - started < self.patience:
            for n, member in self.members.items():
                member.resume()
                if member.ended() is not None and member.kind == "java":
                    # Its known bugs are not ours.
                    self.counts["java ended by itself"] += 1
                    if self.leader() and "is older than the last zxid" in member.tail(25):
                        # It stopped between the history of a leader and its epoch, and never starts again: an operator empties the folder.
                        self.counts["java got a new folder"] += 1
                        shutil.rmtree(member.data)
                        member.prepare()
                    member.start()
                elif member.ended() is not None:
                    self.violation("ALIVE", f"member {n} ended by itself with {member.ended()}:\n{member.tail(15)}")
                    member.start()
            modes = sorted(member.mode() for member in self.members.values())
            if modes == ["follower"] * (len(self.voters()) - 1) + ["leader"] + ["observer"] * len(self.observers):
                self.waits.append(time.time() - started)
                return True
            time.sleep(0.1)
        modes = {n: member.mode() for n, member in self.members.items()}
        self.violation("LIVE", f"no ensemble within {self.patience} s of quiet: {modes}")
        return False

    def base(self, name):
        """The nodes of a round."""
        members = {n: member.address for n, member in self.members.items()}
        for _ in range(100):
            history = []
            session = Session(members, lambda all: self.random.choice(list(all)), history, self.frames, 5)
            try:
                session.create(LINEARIZABLE, b"")
                session.create(name, b"")
                for path in load.paths(name):
                    session.create(path, b"")
                session.end()
                return
            except Gone:
                time.sleep(0.3)
        raise RuntimeError("the nodes of the round cannot be made")

    def round(self, number, end):
        if not self.quiet():
            return False
        prefix = LINEARIZABLE if self.args.linearizable_reads and (number % 2 == 0 or self.args.plans) else ""
        base = f"{prefix}/r{number}-{time.time_ns()}"
        self.frames.lax = self.lax
        self.base(base)
        members = {n: member.address for n, member in self.members.items()}
        seed = self.args.seed * 1000 + number
        workers = [load.Worker(n, seed, members, base, self.counter, self.args.pause, self.frames) for n in range(self.args.clients)]
        self.current_base, self.workers = base, workers
        self.prober = load.Worker(self.args.clients, seed, members, base, self.counter, 0, self.frames)
        for worker in workers:
            worker.start()
        self.last(0.5, 1.5)
        until, did = min(time.time() + self.args.round, end), []
        violations = len(self.violations)
        while time.time() < until and len(self.violations) == violations:
            fault, inject = self.next_fault()
            did.append(fault)
            self.counts[fault] += 1
            inject(self)
            self.last(0, 3 if self.random.random() < 0.5 else 0.3)
        served = self.quiet()
        if served:
            # And it goes on: a moment of load without any fault.
            acknowledged = sum(1 for worker in workers for record in worker.history if record.outcome == "ok")
            time.sleep(2)
            if sum(1 for worker in workers for record in worker.history if record.outcome == "ok") <= acknowledged:
                self.violation("LIVE", "the ensemble says it serves, and no client is served")
        for worker in workers:
            worker.stopping = True
        for worker in workers:
            worker.join(30)
            if worker.failure or worker.is_alive():
                self.violation("CLIENT", f"client {worker.number}: {worker.failure or 'still waits'}")
        if not served:
            return False
        return self.judge(number, base, [record for worker in [*workers, self.prober] for record in list(worker.history)], did)

    def read_tree(self, member, base):
        """Reads a znode and its children after a sync, for the model to compare."""
        session = Session({member.n: member.address}, lambda members: member.n, [], self.frames, 5)
        for _ in range(50):
            try:
                session.sync("/")
                children = session.children(base) or []
                session.many([get_request(base)] + [get_request(f"{base}/{name}") for name in children])
                session.end()
                return
            except Gone:
                time.sleep(0.3)
        raise RuntimeError(f"member {member.n} cannot be read: {member.tail(5)}")

    def judge(self, number, base, history, did):
        # No write is in flight now, so every member must show the last one.
        self.frames.lax = ()
        for member in self.members.values():
            self.read_tree(member, base)
        found = []
        file = Path(self.work, f"round-{number}.recording")
        if violation := recording.judge(self.args.simulator, file, self.transactions, self.frames):
            found.append(("MODEL", violation))
        if self.args.porcupine:
            self.ask_porcupine(base, history, found)
        digests = {n: member.digests() for n, member in self.members.items()}
        for n in digests:
            for m in digests:
                for zxid in digests[n].keys() & digests[m].keys():
                    if n < m and digests[n][zxid] != digests[m][zxid]:
                        found.append(("DIGEST", f"at zxid {zxid} member {n} has {digests[n][zxid]}, member {m} {digests[m][zxid]}"))
        outcomes = Counter(record.outcome for record in history)
        self.totals.update(outcomes)
        self.totals["operations"] += len(history)
        self.totals["writes acknowledged"] += sum(r.outcome == "ok" and r.kind in ("set", "multi", "create") for r in history)
        print(f"round {number}: {len(history)} operations, {dict(outcomes)}, faults {' '.join(did)}, "
              f"{'VIOLATIONS' if found else 'well'}", flush=True)
        for rule, text in found[:SHOWN]:
            self.violation(rule, text)
        return not found

    def ask_porcupine(self, base, history, found):
        needs_sync = not base.startswith(LINEARIZABLE)
        operations = linearizability.operations(history, self.lax, needs_sync)
        self.totals["reads judged by Porcupine"] += sum(not operation["write"] for operation in operations)
        for path, verdict in linearizability.verdicts(self.args.porcupine, operations, self.work).items():
            if verdict != "Ok":
                found.append(("PORCUPINE", f"the verdict on {path} is {verdict}"))
        if needs_sync and not self.args.plans:
            # The control treats reads without a sync as linearizable too, which they are not.
            control = linearizability.verdicts(self.args.porcupine, linearizability.operations(history, self.lax, False))
            self.totals["illegal controls"] += "Illegal" in control.values()

    def make_room(self):
        """A member whose disk fills up gets a new one, while the others have everything."""
        for n, member in self.members.items():
            used = sum(each_present((Path(at, name) for at, _, names in os.walk(member.data) for name in names), os.path.getsize))
            if used > (DISK_MIB << 20) * 0.4 and self.quiet():
                self.counts["new_disk"] += 1
                member.kill()
                shutil.rmtree(member.data)
                member.prepare()
                member.start()
                self.quiet()

    def start(self):
        """A bare quorum of the highest ids starts first, so that the last voter leads."""
        late = self.voters()[:(len(self.voters()) - 1) // 2]
        for n in self.members.keys() - late:
            self.members[n].start()
        end = time.time() + self.patience
        while not self.leader() and time.time() < end:
            time.sleep(0.1)
        for n in late:
            self.members[n].start()
        self.transactions.start()

    def run(self):
        self.start()
        end, number, good = time.time() + self.args.minutes * 60, 0, 0
        while time.time() < end - 5:
            number += 1
            good += self.round(number, end)
            if self.args.plans or self.violations and not self.args.go_on:
                break
            self.make_room()
        if self.args.porcupine and not self.args.plans and self.counts["deposed_cut"] and not self.totals["illegal controls"] and not self.violations:
            self.violation("CONTROL", "Porcupine found no stale read even among the reads without a sync")
        waits = sorted(self.waits)
        print(f"seed {self.args.seed}: {number} rounds, {sum(self.counts.values())} faults {dict(sorted(self.counts.items()))}")
        print(f"{dict(self.totals)}; whole again within {waits[-1] if waits else 0:.1f} s at most, "
              f"{waits[len(waits) // 2] if waits else 0:.1f} s in the middle", flush=True)
        return number, good

    def close(self):
        """Ends and removes everything, whatever state it is in."""
        keep = self.violations or self.args.keep
        self.transactions.stopping.set()
        for member in self.members.values():
            if member.process:
                member.kill()
        for member in self.members.values():
            if keep and member.disk:
                try:
                    shutil.copytree(member.data, member.home / "data", dirs_exist_ok=True)
                except (OSError, shutil.Error) as error:
                    print(f"not all of member {member.n} could be kept: {str(error)[:200]}")
            if member.disk:
                member.disk.close()
                os.remove(member.disk.file)
        self.network.close()
        if keep:
            print(f"files kept in {self.work}")
        else:
            shutil.rmtree(self.work, ignore_errors=True)


def carry_out(args, totals):
    """Runs one ensemble. Returns how many rounds passed, and how many failed."""
    campaign = Campaign(args)
    try:
        rounds, good = campaign.run()
    finally:
        campaign.close()
    totals.update({"ensembles": 1, "with Java members": campaign.has_java, "requests": campaign.frames.requests,
                   "events": campaign.frames.events, "faults": sum(campaign.counts[name] for name in dict(campaign.faults()))})
    return good, rounds - good + (1 if campaign.violations and rounds == good else 0)


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--server", required=True)
    parser.add_argument("--simulator", required=True, help="the example `simulate`, whose model judges the rounds")
    parser.add_argument("--java", default="")
    parser.add_argument("--release", default="")
    parser.add_argument("--minutes", type=float, default=20)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 30))
    parser.add_argument("--members", type=int, default=3)
    parser.add_argument("--mix", default="")
    parser.add_argument("--observers", default="", help="their kinds, as in --mix")
    parser.add_argument("--observer-masters", action="store_true")
    parser.add_argument("--quorum-tls", action="store_true")
    parser.add_argument("--plans", type=int, default=0, help="one round on each of so many ensembles, which the seeds from --seed on draw")
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--tick", type=int, default=500)
    parser.add_argument("--round", type=float, help="seconds of faults in a round: 45, or 20 in a plan")
    parser.add_argument("--pause", type=float, default=0.01, help="longest pause of a client between operations, s")
    parser.add_argument("--snap-count", type=int, default=5000)
    parser.add_argument("--faults", type=lambda names: names.split(","), default=[], help="only these faults")
    parser.add_argument("--porcupine", default="", help="the program built from porcupine/")
    parser.add_argument("--linearizable-reads", action="store_true", help="every other round uses a linearizable prefix")
    parser.add_argument("--go-on", action="store_true", help="do not stop at a violation")
    parser.add_argument("--keep", action="store_true")
    args = parser.parse_args()
    args.round = args.round or (20 if args.plans else 45)
    if any(kinds and not set(kinds.split(",")) <= {"ox", "java", "release"} for kinds in (args.mix, args.observers)):
        parser.error("--mix and --observers take ox, java or release for each member")
    if args.linearizable_reads and "java" in args.mix + args.observers:
        parser.error("Java members have no linearizable reads")
    if args.plans and any(vars(args)[name] != parser.get_default(name) for name in {*vars(plans.draw(0)), "members", "minutes"} - {"seed"}):
        parser.error("with --plans, the seeds choose the members and their settings, and each ensemble runs one round")
    why = obstacle()
    if why:
        print(f"SKIP faults: {why}\n0 passed, 0 failed, 1 skipped")
        return 0
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    totals = Counter()
    good, failed = (0, 0) if args.plans else carry_out(args, totals)
    for plan in map(plans.draw, range(args.seed, args.seed + args.plans)):
        print(f"plan: {plan}", flush=True)
        passed, broke = carry_out(argparse.Namespace(**vars(args) | vars(plan)), totals)
        good += passed and not broke
        failed += broke
        if failed and not args.go_on:
            break
    print(", ".join(f"{count:d} {name}" for name, count in totals.items()))
    print(f"{good} passed, {failed} failed, 0 skipped")
    return 1 if failed or not good else 0


if __name__ == "__main__":
    sys.exit(main())
