"""Test hosts on which the names, ports, paths and users that the manual prints are real.

Each host has its own mount, network, PID and UTS namespaces (see host/boot). The hosts of a lab share a bridge in one more
network namespace, and the directory /mnt/backup. The machine's own files, users and network are not changed.
"""

import os
import re
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[2]
ADDRESSES = {f"zk{number}": f"10.0.0.{number}" for number in range(1, 6)} | {"app1": "10.0.0.8", "app2": "10.0.0.9"}
ADDRESSES |= {"prometheus": "10.0.0.6", "admin": "10.0.0.7"}
SWITCH_ADDRESS = "10.0.0.254"
# On a bare host, the program in /opt stands for the one that `cargo install` has put on the PATH.
ENVIRONMENT = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/opt", "HOME": "/root", "LC_ALL": "C.UTF-8"}
COMMAND_SECONDS_MAX = 400
# The hosts have no SSH, so the lab carries out these two forms of a copy itself.
SCP = re.compile(r"scp -r (?P<source>\S+) (?P<host>\w+):")
RSYNC = re.compile(r"rsync -a --chown=(?P<owner>\S+) (?P<source>\S+)/ (?P<host>\w+):(?P<target>\S+)")


class BootError(Exception):
    """A test host did not start."""


@dataclass(frozen=True)
class Result:
    code: int
    output: str


def why_unavailable() -> str | None:
    """The reason why this machine cannot run test hosts, if there is one."""
    if os.geteuid() != 0:
        return "test hosts need root"
    probe = subprocess.run(["unshare", "--mount", "--net", "--pid", "--fork", "true"], capture_output=True, text=True, check=False)
    return f"cannot create namespaces: {probe.stderr.strip()}" if probe.returncode else None


def _hold_namespaces(*arguments: str | Path) -> subprocess.Popen[str]:
    """Runs unshare with a program that prints "ready" and then lives until its standard input closes."""
    process = subprocess.Popen(
        ["unshare", *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=ENVIRONMENT
    )
    assert process.stdout is not None
    line = process.stdout.readline()
    if line != "ready\n":
        raise BootError(f"cannot start a test host: {line}{process.communicate()[0]}")
    return process


class Lab:
    """Hosts zk1 to zk5, app1, app2, admin and prometheus. Each starts at its first use, with no service running. Oxkeeper is installed, unless they are bare."""

    def __init__(self, oxkeeper: Path, jars: Path, is_bare: bool = False, software: Sequence[Path] = ()) -> None:
        """The hosts can read the machine's directories in `software`, at the same paths."""
        self._kind = "bare" if is_bare else "installed"
        self._software = (REPOSITORY, oxkeeper, jars)
        self._directory = tempfile.TemporaryDirectory(prefix="oxkeeper-docs.")
        self._scratch = Path(self._directory.name)
        self._hosts: dict[str, subprocess.Popen[str]] = {}
        self._background: list[subprocess.Popen[bytes]] = []
        self._links = 0
        self._roots: dict[str, Path] = {}
        for directory in ("root", "backup", "target"):
            (self._scratch / directory).mkdir()
        names = "".join(f"{address} {name}\n" for name, address in ADDRESSES.items())
        (self._scratch / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
        (self._scratch / "software").write_text("".join(f"{directory}\n" for directory in software))
        bridge = f"ip link add switch address 02:00:00:00:00:fe up type bridge && ip address add {SWITCH_ADDRESS}/24 dev switch"
        self._switch = _hold_namespaces("--net", "sh", "-c", f"{bridge} && echo ready && read _")
        self.network = Path(f"/proc/{self._switch.pid}/ns/net")
        """A network namespace that reaches all hosts."""

    def roots(self) -> dict[str, Path]:
        """The root directories of the running hosts. Any thread may ask."""
        return self._roots.copy()

    def run(self, host: str, command: str) -> Result:
        """Runs a shell command as root. The output has standard output and standard error, as a terminal shows them."""
        if copy := SCP.fullmatch(command):
            source = Path(copy["source"])
            return self._pipe(host, f"tar -c -C {source.parent} {source.name}", copy["host"], "tar -x")
        if copy := RSYNC.fullmatch(command):
            unpack = f"to={copy['target']}; (test -d $to || mkdir $to) && tar -x -C $to && chown -R {copy['owner']} $to"
            return self._pipe(host, f"tar -c -C {copy['source']} .", copy["host"], unpack)

        done = subprocess.run(
            self._shell(host, command),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=ENVIRONMENT,
            timeout=COMMAND_SECONDS_MAX,
            check=False,
        )
        return Result(done.returncode, done.stdout)

    def start(self, host: str, command: str) -> Path:
        """Runs a command that lives as long as its host. Returns the file that receives its output."""
        path = self._scratch / f"output-{len(self._background)}"
        with path.open("w") as output:
            shell = self._shell(host, command)
            self._background.append(subprocess.Popen(shell, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=ENVIRONMENT))
        return path

    def destroy(self, host: str) -> None:
        """Kills the host's processes and discards its disk. The next use of the name starts a new host."""
        self._roots.pop(host, None)
        self._hosts.pop(host).communicate()

    def journals(self) -> str:
        """The end of each service's log, for the report of a failure."""
        return "".join(f"--- {host}\n{self.run(host, 'tail -q -n 12 /var/log/journal/*').output}" for host in self._hosts)

    def close(self) -> None:
        for host in list(self._hosts):
            self.destroy(host)
        for process in [*self._background, self._switch]:
            process.communicate()
        self._directory.cleanup()

    def _pipe(self, source: str, send: str, target: str, receive: str) -> Result:
        data = b""
        for host, command in (source, send), (target, receive):
            done = subprocess.run(self._shell(host, command), input=data, capture_output=True, env=ENVIRONMENT, timeout=COMMAND_SECONDS_MAX, check=False)
            if done.returncode != 0:
                return Result(done.returncode, done.stderr.decode())
            data = done.stdout
        return Result(0, "")

    def _shell(self, host: str, command: str) -> list[str]:
        if host not in self._hosts:
            self._boot(host)
        namespaces = f"/proc/{self._hosts[host].pid}/ns"
        enter = [f"--mount={namespaces}/mnt", f"--net={namespaces}/net", f"--uts={namespaces}/uts", f"--pid={namespaces}/pid_for_children"]
        return ["nsenter", *enter, "env", "-C", "/root", "bash", "-c", command]

    def _boot(self, host: str) -> None:
        address = ADDRESSES[host]
        boot: list[str | Path] = [HERE / "host/boot", self._scratch, *self._software, host, self._kind]
        process = _hold_namespaces("--mount", "--net", "--pid", "--uts", "--kill-child", *boot)
        self._hosts[host] = process
        self._links += 1
        link = f"link add port{self._links} up master switch type veth peer name eth0 netns {process.pid}"
        # A new host keeps the hardware address of the one it replaces, so that no ARP cache is stale.
        card = f"link set eth0 address 02:00:00:00:00:0{address[-1]} up\naddress add {address}/24 dev eth0"
        for holder, commands in [(self._switch, link), (process, card)]:
            subprocess.run(["nsenter", f"--net=/proc/{holder.pid}/ns/net", "ip", "-batch", "-"], input=f"{commands}\n", text=True, env=ENVIRONMENT, check=True)
        self._roots[host] = Path(f"/proc/{process.pid}/root")
