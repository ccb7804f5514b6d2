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

from client import Gone, Session
from hosts import run
from zk import word  # client.py knows where it is

QUORUM, ELECTION, CLIENT = 2888, 3888, 2181
STANDALONE_CLIENT, ADMIN = 2182, 8080


class Disk:
    """A file system in a file: it can lose its power, or have no room."""

    def __init__(self, file, mount, kind, mib):
        self.file, self.mount, self.kind = file, mount, kind
        os.makedirs(mount, exist_ok=True)
        with open(file, "wb") as image:
            image.truncate(mib << 20)
        run(f"mkfs.{kind}", "-q", *(["-f"] if kind == "xfs" else ["-F", "-m", "0"]), file)
        self.attach()

    def attach(self):
        # Whoever has copied the mounts, as some scenarios do, keeps the file system alive: it would come back without power.
        end = time.time() + 300
        while run("losetup", "--associated", self.file):
            if time.time() > end:
                raise RuntimeError(f"{self.file} is still mounted in another name space")
            time.sleep(0.05)
        run("mount", "-o", "loop", self.file, self.mount)
        # Its removal may have been lost with the power.
        self.free()

    def detach(self):
        for _ in range(50):
            try:
                return run("umount", self.mount)
            except RuntimeError:
                time.sleep(0.1)
        raise RuntimeError(f"{self.mount} cannot be unmounted")

    def lose_power(self):
        run("xfs_io", "-x", "-c", "shutdown", self.mount)

    def room(self):
        space = os.statvfs(self.mount)
        return space.f_bavail * space.f_frsize

    def fill(self):
        with open(f"{self.mount}/filler", "wb") as filler:
            try:
                os.posix_fallocate(filler.fileno(), 0, max(self.room() - (64 << 10), 1))
            except OSError:
                pass

    def free(self):
        if os.path.exists(f"{self.mount}/filler"):
            os.remove(f"{self.mount}/filler")

    def close(self):
        run("umount", "-l", self.mount, check=False)


class Member:
    def __init__(self, network, n, count, kind, command, folder, disk, tick, extra=()):
        self.network, self.n, self.kind, self.folder, self.disk = network, n, kind, folder, disk
        self.command, self.process, self.paused = shlex.split(command), None, False
        self.home = disk.mount if disk else f"{folder}/disk"
        os.makedirs(f"{folder}/conf", exist_ok=True)
        lines = [f"dataDir={self.home}/data", f"tickTime={tick}", "initLimit=20", "syncLimit=6", f"admin.enableServer={str(kind != 'java').lower()}",
                 "4lw.commands.whitelist=*", "preAllocSize=1024", "maxClientCnxns=0"]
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
        os.makedirs(f"{self.home}/data", exist_ok=True)
        with open(f"{self.home}/data/myid", "w") as file:
            file.write(f"{self.n}\n")
        run("sync", "--file-system", self.home)

    def start(self, standalone=False):
        log = open(f"{self.folder}/log", "a")
        # Not `ip netns exec`: it copies the mounts of all disks, which could then not be unmounted.
        config = f"{self.folder}/conf/{'standalone' if standalone else 'zoo'}.cfg"
        command = ["nsenter", f"--net=/var/run/netns/{self.network.host(self.n)}", *self.command, config]
        self.process = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.folder)
        self.paused = False

    def send(self, number):
        # `nsenter` becomes the server itself.
        if self.process and self.process.poll() is None:
            self.process.send_signal(number)

    def kill(self, number=signal.SIGKILL):
        self.resume()
        self.send(number)
        try:
            self.process.wait(30)
        except subprocess.TimeoutExpired:
            self.send(signal.SIGKILL)
            self.process.wait(30)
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
        try:
            with open(f"{self.folder}/log", errors="replace") as file:
                return "".join(file.readlines()[-count:])
        except OSError:
            return ""

    def address(self):
        return self.network.address(self.n), CLIENT

    def word(self, command, wait=2.0):
        return word(self.address(), command, wait)

    def mode(self):
        found = re.search(r"^Mode: (\w+)", self.word("srvr"), re.M)
        return found.group(1) if found else ""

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
