"""The launcher: one server process with its ports and files. `ensemble` and `aio` run several."""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from lib.free_ports import free_ports

from .client import mode
from .programs import Program
from .volumes import PROFILES, Volume
from .wire import Address

# As on a production host, whatever cores this one has. Java ignores the key. lib/common.sh has the same number.
REACTORS = 4
# The timeouts of the sample configuration.
SETTINGS = {
    "tickTime": 2000,
    "initLimit": 10,
    "syncLimit": 5,
    "maxClientCnxns": 0,
    "4lw.commands.whitelist": "*",
    "admin.enableServer": "false",
}


def wait_for[T](probe: Callable[[], T | None], timeout_s: float = 40, pause: float = 0.02) -> T:
    """Returns the first true result of `probe`."""
    deadline = time.monotonic() + timeout_s
    while not (result := probe()):
        assert time.monotonic() < deadline, f"the condition is still false after {timeout_s:g} s"
        time.sleep(pause)
    return result


class Server:
    """Runs inside `with`, or from `start` to `kill`. Its attributes may be replaced before a start."""

    def __init__(self, program: Program, home: str | Path, host: str = "127.0.0.1") -> None:
        self.program = program
        # A command that runs the program, such as nsenter.
        self.prefix: list[str] = []
        self.environment: Mapping[str, str] = {}
        self.process: subprocess.Popen[bytes] | None = None

        self.host = host
        # The client, quorum and election port.
        self.ports: list[int] = free_ports(3)

        self.home = Path(home)
        self.home.mkdir(parents=True, exist_ok=True)
        self.config = self.home / "zoo.cfg"
        self.data = self.home / "data"
        # None if the transaction logs are in `data`.
        self.data_log: Path | None = None
        self.volumes: list[Volume] = []
        self.log = self.home / "log"
        self.disk_control = self.home / "disk-delay"

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def port(self) -> int:
        return self.ports[0]

    @property
    def address(self) -> Address:
        return self.host, self.port

    @property
    def pid(self) -> int:
        assert self.process, "the server has not been started"
        return self.process.pid

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def peer_address(self, host: str = "") -> str:
        return f"{host or self.host}:{self.ports[1]}:{self.ports[2]}"

    def configure(self, settings: Mapping[str, object], *lines: str) -> None:
        """Writes zoo.cfg. `None` removes a key. The lines come last, so they override the settings."""
        values = {"dataDir": self.data, "dataLogDir": self.data_log, "clientPortAddress": self.host, "clientPort": self.port, **settings}
        if not any("reactorThreads=" in line for line in lines):
            values.setdefault("reactorThreads", REACTORS)

        first = [f"{key}={value}" for key, value in values.items() if value is not None]
        self.config.write_text("\n".join([*first, *lines, ""]))

    def use_volumes(self, stack: ExitStack, profile: str, file_system: str) -> None:
        """Gives each data directory, which must not be in use yet, a new volume. `stack` removes them."""
        def moved(directory: Path) -> Path:
            self.volumes.append(stack.enter_context(Volume(Path(f"{directory}-volume"), PROFILES[profile], file_system)))
            return self.volumes[-1].path / directory.name

        self.data = moved(self.data)
        self.data_log = self.data_log and moved(self.data_log)

    def write_myid(self, number: int) -> None:
        self.data.mkdir(parents=True, exist_ok=True)
        (self.data / "myid").write_text(f"{number}\n")

    def start(self) -> subprocess.Popen[bytes]:
        command = [*self.prefix, *self.program.command, str(self.config)]
        environment = {**os.environ, **self.environment}
        if self.program.jvm_flags:
            environment["JVMFLAGS"] = " ".join(self.program.jvm_flags)

        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment)
        return self.process

    def send(self, number: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(number)

    def kill(self, how: signal.Signals = signal.SIGKILL, timeout_s: float = 30) -> None:
        """Returns when the process has exited."""
        self.send(how)
        if self.process:
            self.process.wait(timeout_s)

    def wait_for_mode(self, timeout_s: float = 60) -> str:
        """Waits until the server serves, and returns its role."""
        deadline = time.monotonic() + timeout_s
        while not (role := mode(self.address)):
            assert self.is_running and time.monotonic() < deadline, f"the server does not serve:\n{self.tail()}"
            time.sleep(0.05)
        return role

    def output(self) -> str:
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def tail(self, lines: int = 25) -> str:
        return "".join(self.output().splitlines(keepends=True)[-lines:])

    def memory(self, field: str = "VmRSS") -> int:
        """Returns the resident bytes, or with `VmHWM` their peak."""
        return int(Path(f"/proc/{self.pid}/status").read_text().split(f"{field}:")[1].split()[0]) * 1024


def enlist(members: Mapping[int, Server]) -> dict[str, str]:
    """Writes each member's myid. Returns the settings that make them an ensemble."""
    for number, member in members.items():
        member.write_myid(number)
    return {f"server.{number}": member.peer_address() for number, member in members.items()}
