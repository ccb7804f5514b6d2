"""Restarts and pauses healthy members between writes. No member may log an ERROR, and neither the logs nor `status` may advise
stopping or recovering one. RESTART_ROUNDS (300) rounds are spread over RESTART_ENSEMBLES (6) ensembles; RESTART_SEED (1) draws them.
"""

import os
import re
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from random import Random

import pytest
from harness import programs
from harness.client import Client
from harness.ensemble import OX3, REPLY_SECONDS, Ensemble
from harness.faults import paused
from harness.load import check_everything
from harness.wire import ZkError

ROUNDS = int(os.environ.get("RESTART_ROUNDS", "300"))
ENSEMBLES = int(os.environ.get("RESTART_ENSEMBLES", "6"))
SEED = int(os.environ.get("RESTART_SEED", "1"))
# The timeouts of the sample configuration.
TIMEOUTS = ["tickTime=2000", "initLimit=10", "syncLimit=5"]
ALARM = re.compile(r" ERROR |(?i:\b(stop (the|this|it|one|all|that|server)|recover|clone|same myid|two servers)\b)")
SEQUENTIAL = 2
PAUSE_S = 3
WAIT_S = 120


class Rounds(Ensemble):
    def __init__(self, number: int) -> None:
        super().__init__(OX3, extra=TIMEOUTS)
        self.random = Random(f"restarts {SEED} {number}")
        self.acknowledged: list[str] = []
        self.alarms: list[str] = []
        self.read = dict.fromkeys(self.members, 0)

    def restart(self, n: int, down_s: float = 0) -> None:
        self.kill(n, self.random.choice([signal.SIGTERM, signal.SIGKILL]))
        time.sleep(down_s)
        self.start(n)

    def restart_during_pause(self, frozen: int, restarted: int) -> str:
        """The frozen member finds several greetings when it wakes, and dials back for each."""
        with paused(self.members[frozen]):
            self.restart(restarted)
            time.sleep(PAUSE_S)
        return f"member {restarted} restarts while member {frozen} is paused"

    def disturb(self) -> str:
        one, other = self.random.sample(list(self.members), 2)
        seconds = self.random.choice([0, 0.3, 1.2, PAUSE_S])

        match self.random.randrange(4):
            case 0:
                return self.restart_during_pause(3, 1)
            case 1:
                return self.restart_during_pause(one, other)
            case 2:
                self.restart(one, seconds)
                return f"member {one} is down for {seconds} s"
            case _:
                with paused(self.members[one]):
                    time.sleep(seconds)
                return f"member {one} is paused for {seconds} s"

    def status(self, *arguments: str) -> tuple[int, str]:
        servers = ",".join(f"127.0.0.1:{member.port}" for member in self.members.values())
        command = [*programs.tool(), "status", "--server", servers, "--response-timeout", "5", *arguments]
        done = subprocess.run(command, capture_output=True, text=True, timeout=2 * WAIT_S, check=False)
        return done.returncode, done.stdout + done.stderr

    def write(self) -> None:
        """A member may still be changing its role, so a write can fail."""
        for n in self.members:
            with suppress(OSError, ZkError), Client(self.client(n), wait=REPLY_SECONDS) as client:
                self.acknowledged.append(client.create("/write-", flags=SEQUENTIAL))

    def note(self, after: str, source: str, text: str) -> None:
        self.alarms += [f"{after}: {source}: {line}" for line in text.splitlines() if ALARM.search(line)]

    def read_logs(self, after: str) -> None:
        for n in self.members:
            text = self.log(n)
            end = text.rfind("\n") + 1
            self.note(after, f"member {n}", text[self.read[n]:end])
            self.read[n] = end

    def run(self, rounds: int) -> None:
        self.start()
        self.leader(WAIT_S)

        for _ in range(rounds):
            self.write()
            event = self.disturb()
            self.note(event, "status", self.status()[1])

            code, text = self.status("--wait", "--timeout", str(WAIT_S))
            assert code == 0, f"{event}: {text}"
            self.note(event, "status --wait", text)
            self.read_logs(event)

        # A member decides on a duplicate id after it has watched the connection for a while.
        time.sleep(PAUSE_S)
        self.leader(WAIT_S)
        check_everything(self, self.acknowledged)
        self.read_logs("at the end")


def run_ensemble(number: int) -> Rounds:
    with Rounds(number) as ensemble:
        ensemble.run(len(range(number, ROUNDS, ENSEMBLES)))
    return ensemble


@pytest.mark.oxkeeper
@pytest.mark.load(1)
@pytest.mark.slow(reason="300 restarts and pauses take minutes", minutes=6)
def test_restarts_and_pauses_raise_no_alarm(record_property):
    with ThreadPoolExecutor(ENSEMBLES) as pool:
        ensembles = list(pool.map(run_ensemble, range(ENSEMBLES)))

    alarms = [alarm for ensemble in ensembles for alarm in ensemble.alarms]
    assert not alarms, "\n".join(alarms)

    writes = sum(len(ensemble.acknowledged) for ensemble in ensembles)
    assert writes >= ROUNDS
    record_property("summary", f"{ROUNDS} rounds, {writes} writes")
