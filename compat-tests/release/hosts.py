#!/usr/bin/env python3
"""hosts.py OXKEEPER [NAME...]: the server and the tools on a host with other users, other servers and little space."""
# scenario: args=$OXKEEPER needs=oxkeeper,root load=0.2

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import traceback
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "lib"))
from free_ports import free_ports

SERVICE, OTHER = 54301, 54302
TIMEOUT_SECONDS = 60


def as_user(user):
    return {"user": user, "group": user, "extra_groups": []}


class Host:
    """A server's files, which belong to SERVICE, on a small file system."""

    def __init__(self, program, stack):
        self.program, self.stack = program, stack
        self.home = Path(tempfile.mkdtemp(dir=program.parent))
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size=8m,uid={SERVICE},mode=755", "host", self.home], check=True)
        stack.callback(subprocess.run, ["umount", self.home], check=True)

        self.port, *self.spare_ports = free_ports(5)
        self.config = self.home / "zoo.cfg"
        self.configure()

    def configure(self, *lines):
        common = [f"dataDir={self.home}/data", f"dataLogDir={self.home}/logs", f"clientPort={self.port}"]
        common += ["clientPortAddress=127.0.0.1", "admin.enableServer=false", "admin.serverAddress=127.0.0.1", "preAllocSize=64"]
        self.config.write_text("\n".join([*common, *lines]))

    def attempt(self, *arguments, user=SERVICE):
        return subprocess.run([self.program, *arguments], cwd=self.home, env={"ZOOCFGDIR": self.home, "PATH": os.defpath},
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT_SECONDS, check=False, **as_user(user))

    def run(self, *arguments, user=SERVICE, code=0, says=""):
        done = self.attempt(*arguments, user=user)
        assert done.returncode == code and says in done.stdout, f"{arguments}: exit code {done.returncode}: {done.stdout}"

    def cli(self, *arguments):
        self.run("cli", "--server", f"127.0.0.1:{self.port}", *arguments)

    @contextlib.contextmanager
    def process(self, command, user, **options):
        with subprocess.Popen(command, cwd=self.home, stdin=subprocess.PIPE, **as_user(user), **options) as process:
            try:
                yield process
            finally:
                process.terminate()

    @contextlib.contextmanager
    def serving(self, user=SERVICE, name=None):
        command = [name or self.program, "server", self.config]
        with self.process(command, user, executable=self.program, stdout=subprocess.DEVNULL) as server:
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while "Mode:" not in self.attempt("4lw", "127.0.0.1", str(self.port), "srvr").stdout:
                assert server.poll() is None and time.monotonic() < deadline, "the server does not start"
                time.sleep(0.05)
            yield

    def write(self, user=SERVICE):
        with self.serving(user):
            self.cli("create", "-s", "/n")

    def java(self, config, user):
        """A process with the command line of a Java server."""
        return self.process(["sh", "-c", "read -r _", "org.apache.zookeeper.server.quorum.QuorumPeerMain", config], user)

    def newest_log(self):
        return max(self.home.glob("logs/version-2/log.*"), key=lambda log: int(log.suffix[1:], 16))

    @contextlib.contextmanager
    def unchanged(self):
        def state():
            return {path: (path.stat().st_ino, path.stat().st_ctime_ns) for path in self.home.rglob("*")}

        before = state()
        yield
        assert state() == before, "a file was changed"

    def expect_refusals(self, code, says):
        with self.unchanged():
            self.run("server", self.config, code=code, says=says)
            self.run("init", self.config, "--force", code=1, says=says)
            self.run("recover", "--yes", code=1, says=says)


def java_of_another_user(host):
    host.write()
    with host.java(host.config, OTHER):
        host.expect_refusals(2, "which names it")

    # The working directory of another user's process cannot be read.
    with host.java("zoo.cfg", OTHER):
        host.write()
        os.chown(host.newest_log(), OTHER, OTHER)
        host.expect_refusals(2, "cannot see which directories")

    (host.home / "other.cfg").write_text(f"dataDir={host.home}/other")
    with host.java(host.home / "other.cfg", OTHER):
        host.write()


def invisible_writer(host):
    host.write()
    with host.newest_log().open("r+b"):
        host.expect_refusals(3, "open for writing")
    with host.newest_log().open("rb"):
        host.write()


def hidden_processes(host):
    host.write()
    subprocess.run(["mount", "-t", "proc", "-o", "hidepid=2", "proc", "/proc"], check=True)
    host.stack.callback(subprocess.run, ["umount", "/proc"], check=True)

    os.chown(host.newest_log(), OTHER, OTHER)
    host.run("init", host.config, "--force", code=1, says="as root")
    host.write()
    host.run("init", host.config, "--force")


def ports_in_use(host):
    host.run("init", "--myid", "1")
    taken, *free = host.spare_ports
    member = ["initLimit=5", "syncLimit=5", "electionPortBindRetry=1",
              f"server.1=127.0.0.1:{free[0]}:{taken}", f"server.2=127.0.0.1:{free[1]}:{free[2]}"]

    with socket.create_server(("127.0.0.1", taken)):
        for code, lines in (1, [f"clientPort={taken}"]), (4, ["admin.enableServer=true", f"admin.serverPort={taken}"]), (14, member):
            host.configure(*lines, "audit.enable=true", "audit.file=audit.log")
            with host.unchanged():
                host.run("server", host.config, code=code, says=str(taken))


def check_knows_whose_port_it_is(host):
    with host.serving(name="coordinator"):
        host.run("check", host.config, user=0, says="a server is using the data directory")

        # The second process looks like a server on other data.
        for name, taken in zip(["cat", host.program], host.spare_ports, strict=False):
            port = socket.create_server(("127.0.0.1", taken))
            with port, host.process([name], OTHER, executable="cat", pass_fds=[port.fileno()]) as other:
                port.close()
                host.configure(f"clientPort={taken}")
                host.run("check", host.config, user=0, code=2, says=f"by process {other.pid}")


def ports_are_held(host):
    # The second start finds the closed connections of the first. It then blocks on the audit log, just before the load.
    host.run("init", "--myid", "1")
    quorum, election = host.spare_ports[:2]
    member = ["initLimit=5", "syncLimit=5", "standaloneEnabled=false", f"server.1=127.0.0.1:{quorum}:{election}"]
    host.configure(*member)
    host.write()
    os.mkfifo(host.home / "audit")
    os.chown(host.home / "audit", SERVICE, SERVICE)
    host.configure(*member, "audit.enable=true", "audit.file=audit")

    with host.process([host.program, "server", host.config], SERVICE, stdout=subprocess.DEVNULL) as server:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while Path(f"/proc/{server.pid}/wchan").read_text() not in ("wait_for_partner", "fifo_open"):
            assert server.poll() is None and time.monotonic() < deadline, "the server does not open the audit log"
            time.sleep(0.05)

        for port in host.port, election:
            for attempt in socket.create_server, socket.create_connection:
                with contextlib.suppress(OSError), attempt(("127.0.0.1", port)):
                    raise AssertionError(f"{attempt.__name__} succeeds on port {port}")


def refused_start_purges_nothing(host):
    while len(list(host.home.glob("data/version-2/snapshot.*"))) < 4:
        host.write()
    host.configure("autopurge.purgeInterval=1", "audit.enable=true")
    with socket.create_server(("127.0.0.1", host.port)), host.unchanged():
        host.run("server", host.config, code=1, says="result=failure")

    host.write()
    assert not (host.home / "data/version-2/snapshot.0").exists()


def late_credentials(host):
    with host.unchanged():
        host.run("server", host.config, "-Djava.security.auth.login.config=late.conf", code=1, says="late.conf")

    host.configure(f"secureClientPort={host.spare_ports[0]}", "ssl.keyStore.location=late.pem", "ssl.clientAuth=none")
    with host.unchanged():
        host.run("server", host.config, code=1, says="late.pem")


def late_dynamic_configuration(host):
    for file, code in ("unmounted/servers", 1), ("misspelled", 2):
        host.configure(f"dynamicConfigFile={file}")
        host.run("server", host.config, code=code, says=file)


def root_leaves_no_files(host):
    host.configure("audit.enable=true", "audit.file=audit.log")
    host.run("init", "--myid", "1", user=0)
    host.write(user=0)
    host.run("backup", "series", "--keep", "1", "--metrics-file", "backup.prom", user=0)
    assert [path for path in host.home.rglob("*") if path.stat().st_uid != SERVICE] == [host.config]

    foreign = host.home / "foreign"
    foreign.mkdir()
    os.chown(foreign, OTHER, OTHER)
    host.run("backup", foreign, user=0)
    assert {path.stat().st_uid for path in foreign.rglob("*")} == {0}, "a third user was given the data"
    host.run("check", "--user", str(OTHER), user=0, code=2, says=f"User={SERVICE}")


def root_prepares_the_service(host):
    # A private /etc has the unit, and zoo.cfg where Debian keeps it.
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "etc", "/etc"], check=True)
    host.stack.callback(subprocess.run, ["umount", "/etc"], check=True)
    unit, config = Path("/etc/systemd/system/oxkeeper.service"), Path("/etc/zookeeper/conf/zoo.cfg")
    for file in unit, config:
        file.parent.mkdir(parents=True)
    unit.write_text(f"User={SERVICE}")
    shutil.move(host.config, config)

    os.chown(host.home, 0, 0)
    (host.home / "logs").mkdir()
    host.run("init", "--myid", "1", user=0)
    assert {path.stat().st_uid for path in host.home.rglob("*")} == {SERVICE}

    for writable, code, says in ("data", 1, f"ReadWritePaths=-{host.home}/logs "), ("", 0, "ready"):
        unit.write_text(f"User={SERVICE}\nExecStart=oxkeeper server {config}\nProtectSystem=strict\nReadWritePaths=-{host.home}/{writable}")
        host.run("check", "/etc/zookeeper/zoo.cfg", user=0, code=code, says=says)

    # The service gets no directory of another server, none with content, and none that it has chosen itself.
    host.run("init", "other", user=0)
    (host.home / "used/content").mkdir(parents=True)
    for name, author in ("used", 0), ("chosen", SERVICE):
        config.write_text(f"dataDir={host.home}/{name}")
        os.chown(config, author, author)
        host.run("init", user=0, says="chown")
    assert {(host.home / name).stat().st_uid for name in ("other", "used", "chosen")} == {0}


def backups_of_another_user(host):
    host.write()
    host.run("backup", "series", "--keep", "1")
    for name in "unfinished-backup", "backup-20200101T000000.000Z":
        (host.home / "series" / name / "version-2").mkdir(parents=True)

    host.run("backup", "series", "--keep", "1", says="as root")
    host.run("backup", "series", "--keep", "1", says="cannot remove the old backup")
    assert len(list(host.home.glob("series/backup-*"))) == 2


def backups_leave_space(host):
    with host.serving():
        for _ in range(10):
            host.cli("create", "-s", "/n", "x" * 120_000)
        for _ in range(7):
            host.run("backup", "series", "--keep", "24")
            assert shutil.disk_usage(host.home).free > 2_000_000

        (host.home / "filler").write_bytes(bytes(shutil.disk_usage(host.home).free - 1_500_000))
        host.run("backup", "single", code=1, says="too little space")
        host.run("backup", host.program.parent / "elsewhere", user=0)
    host.run("backup", "single")

    host.configure("diskReserveInMb=8")
    host.run("backup", "series", "--keep", "24", code=1, says="too little space")
    assert len(list(host.home.glob("series/backup-*"))) == 1


def unreadable_myid(host):
    host.write()
    ports = iter(host.spare_ports)
    host.configure("initLimit=10", "syncLimit=5", *(f"server.{n}=127.0.0.1:{next(ports)}:{next(ports)}" for n in (1, 2)))
    host.run("server", host.config, code=2, says="myid: is missing")

    (host.home / "data/myid").write_text("1")
    (host.home / "data").chmod(0o700)
    host.run("server", host.config, user=OTHER, code=1, says="myid: cannot be read: permission denied")


def tools_find_the_logs(host):
    while len(list(host.home.glob("data/version-2/snapshot.*"))) < 6:
        host.write()
    host.run("txnlog", "verify", says="log.1")
    host.run("txnlog", "range", host.config, "1", "3", says="/n0")
    host.run("snapshot", "dump", host.config, says="/n0")
    host.run("txnlog", "dump", host.config, says="/n0")
    host.run("doctor")

    host.run("purge", "data", "-n", "3", says="dataLogDir")
    host.run("purge", "-n", "3", says="log.1")
    host.run("init", "--force", code=1, says="name the zoo.cfg")
    host.run("backup", host.config, "--json", "copy")
    host.run("restore", "copy", "missing/zoo.cfg", code=1, says="cannot read the configuration")
    host.run("restore", "copy", "--replace")


def journal_priorities(host):
    with socket.create_server(("127.0.0.1", host.port)):
        for is_journal in True, False:
            with tempfile.TemporaryFile("w+") as output:
                found = os.fstat(output.fileno())
                stream = f"{found.st_dev}:{found.st_ino if is_journal else 0}"
                with host.process([host.program, host.config], SERVICE, env={"JOURNAL_STREAM": stream}, stdout=output, stderr=output) as server:
                    server.wait(TIMEOUT_SECONDS)

                output.seek(0)
                marks = [line.startswith("<3>") for line in output if "cannot listen" in line]
                assert marks == ([True] if is_journal else [False, False]), marks


def watchdog(host):
    for variables, is_fed in ({"WATCHDOG_USEC": "1000000"}, True), ({"WATCHDOG_USEC": "1000000", "WATCHDOG_PID": "1"}, False), ({}, False):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind(f"\0{host.home}")
            systemd.settimeout(TIMEOUT_SECONDS)
            with host.process([host.program, host.config], SERVICE, env={"NOTIFY_SOCKET": f"@{host.home}", **variables}, stdout=subprocess.DEVNULL):
                while not (state := systemd.recv(256)).startswith(b"READY=1"):
                    assert is_fed or state != b"WATCHDOG=1"
                assert not is_fed or systemd.recv(256) == b"WATCHDOG=1"


CHECKS = [java_of_another_user, invisible_writer, hidden_processes, ports_in_use, check_knows_whose_port_it_is, ports_are_held,
          refused_start_purges_nothing, late_credentials, late_dynamic_configuration, root_leaves_no_files, root_prepares_the_service,
          backups_of_another_user, backups_leave_space, unreadable_myid, tools_find_the_logs, journal_priorities, watchdog]


def main():
    unshare = ["unshare", "--mount", "--pid", "--kill-child", "--mount-proc"]
    if os.getpid() != 1:
        if os.geteuid() == 0 and subprocess.call([*unshare, "true"]) == 0:
            os.execvp(unshare[0], [*unshare, sys.executable, *sys.argv])
        print("SKIP hosts: needs root and namespaces\n0 passed, 0 failed, 1 skipped")
        return 0

    os.umask(0o022)
    chosen = [check for check in CHECKS if not sys.argv[2:] or check.__name__ in sys.argv[2:]]
    failed = 0
    # Other users must reach the program and the directories, which TMPDIR may not allow.
    with tempfile.TemporaryDirectory(dir="/tmp") as scratch:
        os.chmod(scratch, 0o755)
        program = Path(shutil.copy(shutil.which(sys.argv[1]), scratch))
        for check in chosen:
            try:
                with contextlib.ExitStack() as stack:
                    check(Host(program, stack))
                print(f"PASS hosts/{check.__name__}", flush=True)
            except (AssertionError, OSError, subprocess.SubprocessError):
                failed += 1
                print(f"FAIL hosts/{check.__name__} {traceback.format_exc()}", flush=True)

    print(f"{len(chosen) - failed} passed, {failed} failed, 0 skipped")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
