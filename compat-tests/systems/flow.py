"""A real system that works in the background while a scenario troubles its ensemble."""

import asyncio
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

from harness.server import wait_for

# The first start may have to download the system.
START_S = 900
FINISH_S = 180


def flow_command(system: str) -> list[str]:
    return [str(Path(__file__).resolve().parent / system / "flow.sh")]


class Flow:
    """A process that works until the file `end` exists. Closing the stack stops it."""

    def __init__(self, stack: ExitStack, end: Path, command: list[str], **environment: str) -> None:
        self.end = end
        self.log = end.with_suffix(".log")
        with self.log.open("w") as log:
            self.process = stack.enter_context(subprocess.Popen([*command, end], stdout=log, stderr=log, env=os.environ | environment))
        stack.callback(self.process.terminate)
        stack.callback(end.touch)

    def check_running(self, stage: str = "at the start") -> None:
        assert self.process.poll() is None, f"{self.end.name} exited {stage}: {self.log.read_text()[-3000:]}"

    def _has_started(self) -> bool:
        return self.end.with_suffix(".flows").exists() or "ready" in self.log.read_text().splitlines()

    def _finish(self) -> tuple[bool, str]:
        self.end.touch()
        return self.process.wait(FINISH_S) == 0, self.log.read_text()

    def wait_until_ready(self) -> None:
        wait_for(lambda: self._has_started() or self.process.poll() is not None, START_S)
        self.check_running()

    def result(self) -> str:
        """Ends the flow, which must pass, and returns the text of its last check."""
        passed, log = self._finish()
        assert passed, f"{self.end.name} exited with {self.process.returncode}: {log[-3000:]}"
        return log.rpartition("ok: ")[2].splitlines()[0]

    async def is_ready(self) -> bool:
        self.check_running()
        return self._has_started()

    async def finish(self) -> tuple[bool, str]:
        return await asyncio.to_thread(self._finish)
