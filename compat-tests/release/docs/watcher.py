"""Keeps asking every member's address what it serves, so that a procedure cannot hide a second tree between two steps."""

import ctypes
import re
import socket
import ssl
import threading
from dataclasses import dataclass
from pathlib import Path

from lab import ADDRESSES, Lab

PLAIN_PORT, SECURE_PORT = 2181, 2281
INTERVAL_SECONDS = 0.25
TIMEOUT_SECONDS = 2
CLONE_NEWNET = 0x40000000


@dataclass(frozen=True)
class Answer:
    host: str
    port: int
    mode: str
    lacks_znodes: bool


class Watcher:
    """A thread on the lab's network that sends `srvr` to the client ports of the running zk hosts."""

    def __init__(self, lab: Lab) -> None:
        self.answers: set[Answer] = set()
        self.znodes_min = 0
        """The number of znodes that the ensemble is known to have. A tree with fewer is another tree."""
        self._lab = lab
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._watch)
        self._thread.start()

    def stop(self) -> None:
        self._ending.set()
        self._thread.join()

    def _watch(self) -> None:
        with self._lab.network.open() as network:
            if ctypes.CDLL(None).setns(network.fileno(), CLONE_NEWNET) != 0:
                raise OSError("cannot enter the lab's network")

        while not self._ending.wait(INTERVAL_SECONDS):
            self._ask_all()
        self._ask_all()

    def _ask_all(self) -> None:
        roots = {host: root for host, root in self._lab.roots().items() if host.startswith("zk")}
        for host, root in roots.items():
            for port in (PLAIN_PORT, SECURE_PORT):
                znodes_min = self.znodes_min
                if found := re.search(r"Mode: (\S+)\nNode count: (\d+)", _srvr(host, port, root)):
                    self.answers.add(Answer(host, port, found[1], int(found[2]) < znodes_min))


def _srvr(host: str, port: int, root: Path) -> str:
    """Empty if no server answers. On the secure port, it presents the host's own certificate."""
    try:
        with (
            socket.create_connection((ADDRESSES[host], port), TIMEOUT_SECONDS) as plain,
            _with_tls(plain, host, root) if port == SECURE_PORT else plain as connection,
        ):
            connection.sendall(b"srvr")
            return b"".join(iter(lambda: connection.recv(4096), b"")).decode()
    except OSError:
        return ""


def _with_tls(connection: socket.socket, host: str, root: Path) -> socket.socket:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(root / "etc/zookeeper/members-ca.pem")
    context.load_cert_chain(root / "etc/zookeeper/host.pem")
    return context.wrap_socket(connection, server_hostname=host)
