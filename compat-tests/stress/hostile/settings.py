"""The server and the client with the settings of these scenarios."""

import resource
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from harness.client import Client
from harness.programs import Program
from harness.server import SETTINGS, Server

connect = partial(Client, timeout_ms=30000, wait=30)


@contextmanager
def standalone(program: Program, flags: str = "") -> Iterator[Server]:
    with tempfile.TemporaryDirectory(prefix="oxkeeper-hostile.") as home:
        server = Server(program, home)
        server.environment = {"SERVER_JVMFLAGS": flags}
        server.configure({**SETTINGS, "tickTime": 500, "maxSessionTimeout": 120000, "preAllocSize": 1024, "extendedTypesEnabled": "true"})
        with server:
            server.wait_for_mode()
            yield server


def raise_file_limit() -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
