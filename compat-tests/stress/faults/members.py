"""Members of an ensemble: each on a host and a file system of its own."""

import glob
import os
import re
import shlex
import signal
import struct
import subprocess
import time
import zlib
from pathlib import Path

from client import Gone, Session
from harness.client import mode, word
from harness.hosts import run
from harness.programs import Program
from harness.server import REACTORS, Server

QUORUM, ELECTION, CLIENT = 2888, 3888, 2181
STANDALONE_CLIENT, ADMIN = 2182, 8080


class Member:
    def __init__(self, network, n, count, kind, command, folder, disk, tick, extra=()):
        self.network, self.n, self.kind, self.folder, self.disk = network, n, kind, folder, disk
        self.process, self.paused = None, False
        self.home = disk.mount if disk else f"{folder}/disk"
        self.server = Server(Program(tuple(shlex.split(command))), folder)
        self.server.prefix = network.prefix(n)
        self.server.data = Path(self.home, "data")
        os.makedirs(f"{folder}/conf", exist_ok=True)
        lines = [f"dataDir={self.home}/data", f"tickTime={tick}", "initLimit=20", "syncLimit=6", f"admin.enableServer={str(kind != 'java').lower()}",
                 "4lw.commands.whitelist=*", "preAllocSize=1024", "maxClientCnxns=0", f"reactorThreads={REACTORS}"]
        if n % 2 == 1:
            # The trees are small: as leaders these bring others up to date from their log files, the others copy everything.
            lines.append("snapshotSizeFactor=100")
        self.settings, self.logs_whole_from = lines + list(extra), 0
        self.write_config("standalone.cfg", [f"clientPort={STANDALONE_CLIENT}"])
        self.configure(count)
        self.prepare()

    def write_config(self, name, lines):
        with open(f"{self.folder}/conf/{name}", "w") as file:
            file.write("\n".join(self.settings + lines) + "\n")

    def configure(self, count):
        servers = [f"server.{m}={self.network.address(m)}:{QUORUM}:{ELECTION}:participant" for m in range(1, count + 1)]
        self.write_config("zoo.cfg", [f"clientPort={CLIENT}", *servers])

    def prepare(self):
        self.server.write_myid(self.n)
        run("sync", "--file-system", self.home)

    def start(self, standalone=False):
        self.server.config = Path(self.folder, "conf", "standalone.cfg" if standalone else "zoo.cfg")
        self.process = self.server.start()
        self.paused = False

    def send(self, number):
        self.server.send(number)

    def kill(self, number=signal.SIGKILL):
        self.resume()
        try:
            self.server.kill(number)
        except subprocess.TimeoutExpired:
            self.server.kill()
        self.process = None

    def pause(self):
        self.send(signal.SIGSTOP)
        self.paused = True

    def resume(self):
        if self.paused:
            self.send(signal.SIGCONT)
            self.paused = False

    def ended(self):
        """The exit code if it has ended without being asked to."""
        return self.process.poll() if self.process else None

    def said(self, count=40):
        return self.server.tail(count)

    def address(self):
        return self.network.address(self.n), CLIENT

    def word(self, command, wait=2.0):
        return word(self.address(), command, wait)

    def mode(self):
        return mode(self.address())

    def digests(self):
        """zxid -> digest of the tree, of those it keeps."""
        return dict(re.findall(r"^([0-9a-f]+): (-?\d+)$", self.word("hash"), re.M))

    def distrust_older_logs(self):
        """After a data fault, the logs so far may have gaps."""
        if found := re.search(r"^Zxid: (\w+)", self.word("srvr", wait=30), re.M):
            self.logs_whole_from = int(found.group(1), 16) + 1

    def logged(self, since):
        """zxid -> bytes of each transaction in the log files, from a zxid on, as far as nothing is missing between them."""
        records, since = {}, max(since, self.logs_whole_from)
        for name in glob.glob(f"{self.home}/data/version-2/log.*"):
            with open(name, "rb") as file:
                data = file.read()
            at = 16
            while at + 12 <= len(data):
                checksum, length = struct.unpack_from(">qi", data, at)
                if length <= 0 or at + 12 + length + 1 > len(data) or data[at + 12 + length] != 0x42:
                    break
                body = data[at + 12:at + 12 + length]
                if zlib.adler32(body) != checksum:
                    break
                zxid = struct.unpack_from(">q", body, 12)[0]
                records[zxid] = body
                at += 12 + length + 1
        if self.kind == "java":
            # It keeps its logs when everything is copied to it, and lacks what others wrote meanwhile: the copy is a snapshot whose
            # transaction is in no log of its own.
            snapshots = [int(name.rsplit(".", 1)[1], 16) for name in glob.glob(f"{self.home}/data/version-2/snapshot.*")]
            since = max([since] + [zxid for zxid in snapshots if zxid not in records])
        return {zxid: body for zxid, body in records.items() if zxid >= since}

    def nodes(self, paths):
        """path -> (value, mzxid, version), through this member, caught up."""
        history = []
        session = Session({self.n: self.address()}, lambda members: self.n, history, 5)
        for patience in range(50):
            try:
                found = {}
                session.sync("/")
                for path in paths:
                    record = session.get(path)
                    if record.outcome == "ok":
                        found[path] = (record.value, record.mzxid, record.version)
                session.end()
                return found, history[-1].zxid if history else 0
            except Gone:
                time.sleep(0.3)
        raise RuntimeError(f"member {self.n} cannot be read: {self.said(5)}")
