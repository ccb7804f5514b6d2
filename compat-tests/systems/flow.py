"""A real system that works in the background while a scenario troubles its ensemble."""

import asyncio
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

from harness.aio import WAIT_S


class Flow:
    """A process that works until the file `end` exists."""

    def __init__(self, stack: ExitStack, end: Path, command: list[str], **environment: str) -> None:
        self.end = end
        self.log = end.with_suffix(".log")
        with self.log.open("w") as log:
            self.process = stack.enter_context(subprocess.Popen([*command, end], stdout=log, stderr=log, env=os.environ | environment))
        stack.callback(self.process.terminate)
        stack.callback(end.touch)

    async def is_ready(self) -> bool:
        assert self.process.poll() is None, self.log.read_text()[-2000:]
        return self.end.with_suffix(".flows").exists() or "ready" in self.log.read_text().splitlines()

    async def finish(self) -> tuple[bool, str]:
        self.end.touch()
        return await asyncio.to_thread(self.process.wait, WAIT_S) == 0, self.log.read_text()
