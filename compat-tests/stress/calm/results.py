"""The results directory. It runs a trial only if it lacks the outcome, so a campaign resumes where it was interrupted."""

import asyncio
import hashlib
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from harness import programs
from harness.aio import AsyncEnsemble

from .outcome import Outcome
from .plan import Plan
from .trial import JVM_FLAGS

ATTEMPTS = 4
# After a void run, its job rests for this long and then ever longer, which takes load off the machine.
REST_S = 20
TRIAL_LIMIT_S = 600
# JVMs that start together would starve the trials that are under way.
JVM_START_S = 0.8
JVM_ZNODES_PER_S = 150_000


class TrialError(Exception):
    pass


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:10]


class Results:
    """DIRECTORY/PLAN/SERVER-RUN has an outcome and the members' logs. Plans and Oxkeeper programs are named by their hashes."""

    def __init__(self, directory: Path, oxkeeper: Path | None) -> None:
        self.directory = directory.resolve()
        self.directory.mkdir(parents=True, exist_ok=True)
        self._class_archive = self.directory / "java.jsa"
        self._starting = asyncio.Lock()

        # The copy keeps a rebuild from changing the program under a campaign.
        self.oxkeeper: Path | None = None
        if oxkeeper:
            self.oxkeeper = self.directory / f"oxkeeper-{digest(oxkeeper.read_bytes())}" / "oxkeeper"
            if not self.oxkeeper.exists():
                self.oxkeeper.parent.mkdir(exist_ok=True)
                Path(shutil.copy(oxkeeper, self.oxkeeper.with_suffix(".part"))).replace(self.oxkeeper)

    async def prepare(self) -> None:
        """Installs the programs, and records the classes that a Java leader loads, with which later JVMs start faster."""
        programs.installed("slow_disk")
        follower = programs.java(*JVM_FLAGS)
        leader = programs.java(*JVM_FLAGS, f"-XX:ArchiveClassesAtExit={self._class_archive}")
        if not self._class_archive.exists():
            with tempfile.TemporaryDirectory() as scratch:
                async with AsyncEnsemble(Path(scratch), {1: follower, 2: leader}) as ensemble:
                    await ensemble.members[2].stop(signal.SIGTERM)

    def plan_file(self, plan: Plan) -> Path:
        path = self.directory / digest(str(plan).encode()) / "plan.toml"
        if not path.exists():
            path.parent.mkdir(exist_ok=True)
            path.write_text(str(plan))
        return path

    async def java(self, plan: Plan, run: int) -> Outcome:
        return await self._outcome(plan, f"java-{run}", len(plan.members))

    async def ours(self, plan: Plan, run: int) -> Outcome:
        assert self.oxkeeper
        return await self._outcome(plan, f"{self.oxkeeper.parent.name}-{run}", len(plan.java_members), self.oxkeeper)

    async def _outcome(self, plan: Plan, name: str, jvms: int, *oxkeeper: Path) -> Outcome:
        plan_file = self.plan_file(plan)
        directory = plan_file.with_name(name)
        stored = directory / "outcome.json"
        if stored.exists():
            return Outcome.parse(stored.read_text())

        start_s = JVM_START_S + jvms * (JVM_START_S + plan.site.znodes / JVM_ZNODES_PER_S)
        for attempt in range(ATTEMPTS):
            await asyncio.sleep(attempt * REST_S)
            await self._starting.acquire()
            asyncio.get_running_loop().call_later(start_s, self._starting.release)
            if directory.exists():
                directory.replace(tempfile.mkdtemp(prefix=f"void-{name}-", dir=directory.parent))
            directory.mkdir()

            try:
                text = await run_trial(max(trouble.end_s for trouble in plan.troubles), plan_file, directory, self._class_archive, *oxkeeper)
            except TrialError as error:
                print(f"void run in {directory}: {error}", flush=True)
                continue

            stored.with_suffix(".part").write_text(text)
            stored.with_suffix(".part").replace(stored)
            return Outcome.parse(text)
        raise TrialError(f"{ATTEMPTS} void runs in {directory}")


async def run_trial(trouble_s: float, plan_file: Path, directory: Path, *arguments: Path) -> str:
    log = directory / "trial.log"
    with log.open("w") as errors:
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "stress.calm.trial", plan_file, directory, *arguments,
            cwd=programs.COMPAT, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors,
        )

    try:
        output, _ = await asyncio.wait_for(process.communicate(), trouble_s + TRIAL_LIMIT_S)
    except TimeoutError:
        raise TrialError("it did not end") from None
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()

    if process.returncode:
        raise TrialError(log.read_text().strip().rpartition("\n")[2])
    return output.decode()
