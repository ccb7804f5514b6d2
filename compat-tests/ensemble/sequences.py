#!/usr/bin/env python3
"""Repeats sequences of the exhaustive check on real processes. After each step, the same members must serve the same writes."""
# scenario: args="$OXKEEPER --count 3" needs=oxkeeper,rust,java,cc minutes=9 slow="compiles the optimized simulator"
# scenario: name=sequences-long args=$OXKEEPER needs=oxkeeper,rust,java,cc minutes=15 slow="compiles the simulator, and runs 20 of its sequences on real processes"

import argparse
import asyncio
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from harness import programs
from harness.aio import AsyncEnsemble, until
from harness.connection import Connection, four_letter_word
from harness.wire import Op

SETTINGS = {"tickTime": 500, "initLimit": 10, "syncLimit": 6, "preAllocSize": 64}
# Longer than syncLimit, after which a member forgets a peer that has stopped.
REST_S = 4
# The znodes of an empty tree, as `srvr` counts them.
BUILT_IN_NODES = 5
RECOVER_FLAGS = {"Recover": [], "RecoverEmpty": ["--empty"], "RecoverSuperseded": ["--superseded"], "Rejoin": ["--rejoin"]}
ALONE = {"StartStandalone": "", "StartAlone": "standaloneEnabled=false\n"}
# The check begins with member 2 as the leader. Whether a stop begins a new epoch depends on that.
DEPLOYMENT = ["Stop 3: [] | [] | stopped", "Start 3: [] | [] | []", "Write 1: [0] | [0] | [0]"]


class Site:
    def __init__(self, ensemble, directory, binary):
        self.members = ensemble.members
        self.binary = binary
        self.image = directory / "image"
        self.configs = {n: member.config.read_text() for n, member in self.members.items()}
        self.clock_days = dict.fromkeys(self.members, 0)
        self.transactions = 0

    async def take(self, action, n, other=None):
        member = self.members[n]
        if action.startswith("Start"):
            await self.start(n, ALONE.get(action))
        elif action == "Stop":
            await member.stop(signal.SIGTERM)
            member.config.write_text(self.configs[n])
        elif action in ("Write", "Connect"):
            await self.request(n, action == "Write")
        elif action in RECOVER_FLAGS:
            await self.run_tool(n, "recover", "--yes", *RECOVER_FLAGS[action])
        elif action == "Restore":
            await self.run_tool(n, "restore", "--replace", "--from-log-dir", self.image, self.image)
        elif action == "JavaWithout":
            await self.run_java(self.members.keys() - {n})
        elif action.startswith("Clock"):
            self.set_clock(n, 1 if action == "ClockAhead" else -1)
        elif action == "Copy":
            copy(member.data, self.members[other].data)
        else:
            copy(*{"Save": (member.data, self.image), "RollBack": (self.image, member.data), "Wipe": (None, member.data)}[action])

    async def start(self, n, lines_alone=None):
        member = self.members[n]
        if lines_alone is not None:
            member.config.write_text(re.sub(rf"(?m)^server\.[^{n}].*\n", "", self.configs[n]) + lines_alone)
        member.start()
        await until(f"member {n} to start", member.answers)

    async def request(self, n, writes):
        await until(f"member {n} to serve", self.members[n].mode)
        with closing(await Connection.open(self.members[n].address)) as connection:
            if writes:
                await connection.create(f"/{self.transactions}")
            await connection.call(Op.CLOSE_SESSION)
        self.transactions += 1

    async def run_tool(self, n, *arguments):
        command = [*self.members[n].prefix, self.binary, *arguments, self.members[n].config]
        done = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stdout + done.stderr

    async def run_java(self, pair):
        for n in pair:
            self.members[n].program = programs.java()
            await self.start(n)
        await self.request(min(pair), writes=True)

        for n in pair:
            await self.members[n].stop()
            self.members[n].program = programs.oxkeeper(self.binary)

    def set_clock(self, n, days):
        self.clock_days[n] += days
        self.members[n].prefix = [*programs.installed("wrong_clock"), f"CLOCK_ERROR_S={86400 * self.clock_days[n]}"]

    async def counts(self):
        """A session would be a transaction that the sequence does not have, so this asks only for the number of znodes."""
        found = [re.search(r"Node count: (\d+)", await four_letter_word(member.address, "srvr")) for member in self.members.values()]
        return [match and int(match[1]) - BUILT_IN_NODES for match in found]

    async def expect(self, served):
        expected = [None if writes is None else len(writes) for writes in served]

        async def is_steady():
            if await self.counts() != expected:
                return False
            waits = any(count is None and member.is_running for count, member in zip(expected, self.members.values(), strict=True))
            await asyncio.sleep(REST_S if waits else 1)
            return await self.counts() == expected

        try:
            await until("the members to settle", is_steady, timeout_s=40)
        except TimeoutError:
            raise AssertionError(f"the members serve {await self.counts()} writes") from None

    async def compare(self, served):
        for member, writes in zip(self.members.values(), served, strict=True):
            if writes is not None:
                with closing(await Connection.open(member.address)) as connection:
                    names = set(await connection.children("/")) - {"zookeeper"}
                assert names == set(map(str, writes)), f"a member serves {names}"


def copy(source, target):
    shutil.rmtree(target / "version-2", ignore_errors=True)
    if source and (source / "version-2").exists():
        shutil.copytree(source / "version-2", target / "version-2")


async def repeat(lines, binary, slots):
    """Returns whether the processes do what these lines of the simulator say. The files of a failure stay."""
    sequence = ", ".join(line.split(":")[0] for line in lines)
    directory = Path(tempfile.mkdtemp(prefix="sequence."))
    async with slots, AsyncEnsemble(directory, dict.fromkeys((1, 2, 3), programs.oxkeeper(binary)), settings=SETTINGS) as ensemble:
        site = Site(ensemble, directory, binary)
        try:
            for line in [*DEPLOYMENT, *lines]:
                step, shown = line.split(": ")
                action, *numbers = step.split()
                served = [json.loads(text) if text.startswith("[") else None for text in shown.split(" | ")]
                await site.take(action, *map(int, numbers))
                await site.expect(served)
            await site.compare(served)
        except (AssertionError, OSError) as error:
            print(f"FAIL {sequence}\n  expected {line}, but {error}; see {directory}", flush=True)
            return False

    shutil.rmtree(directory)
    print(f"ok {sequence}: {shown}", flush=True)
    return True


async def repeat_all(predictions, binary, jobs):
    slots = asyncio.Semaphore(jobs)
    return await asyncio.gather(*(repeat(lines, binary, slots) for lines in predictions))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("oxkeeper", type=programs.executable)
    parser.add_argument("sequences", nargs="*", help="steps as the simulator prints them; by default random ones")
    parser.add_argument("--simulator", type=programs.executable, default=programs.ROOT / "scripts/simulate")
    parser.add_argument("--seed", type=int, default=os.environ.get("SEQUENCES_FROM", "0"), help="the seed of the first random sequence")
    parser.add_argument("--count", type=int, default=20)
    parser.add_argument("--jobs", type=int, default=5)
    args = parser.parse_args()

    drawn = [["--sequences", "3", "--draw", str(args.seed + n)] for n in range(args.count)]
    given = [["--sequence", sequence] for sequence in args.sequences]
    predictions = [subprocess.check_output([args.simulator, *flags], text=True).splitlines() for flags in given or drawn]
    results = asyncio.run(repeat_all(predictions, args.oxkeeper, args.jobs))

    print(f"{results.count(True)} passed, {results.count(False)} failed, 0 skipped")
    return not all(results)


if __name__ == "__main__":
    sys.exit(main())
