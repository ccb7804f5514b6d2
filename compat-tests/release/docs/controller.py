"""Makes the host `admin` an Ansible controller, which reaches the members by OpenSSH inside the lab."""

import os
import re
import shlex
import shutil
from pathlib import Path

from applications import python
from lab import REPOSITORY
from procedures import MEMBERS, expect
from reader import Failure, Reader

VENV = Path(os.environ["ANSIBLE_VENV"])
OPENSSH = Path(os.environ["OPENSSH"])
PLAYBOOKS = "/usr/share/oxkeeper/ansible"
LOG = "/root/ansible.log"
# With another port, a playbook that ignored the user's SSH settings would reach no host.
SSH_PORT = 2222
SSH_CONFIG = f"Port {SSH_PORT}\nStrictHostKeyChecking accept-new\nLogLevel ERROR\n"
SSHD_CONFIG = f"""\
Port {SSH_PORT}
HostKey /etc/host-key
AuthorizedKeysFile /etc/admin-key.pub
PidFile /run/sshd.pid
StrictModes no
SetEnv PATH=/usr/local/bin:/usr/sbin:/usr/bin
Subsystem sftp internal-sftp
"""


def write(reader: Reader, host: str, path: str, text: str) -> None:
    reader.shell(host, f"mkdir -p $(dirname {path}); printf %s {shlex.quote(text)} >{path}")


def prepare(reader: Reader, is_pipelined: bool = True) -> None:
    """Pipelining halves the time of a run, but is not Ansible's default."""
    reader.shell("admin", f"mkdir -m 1777 /dev/shm; ln -s {OPENSSH}/bin/{{ssh,scp,sftp}} /usr/local/bin")
    shutil.copytree(REPOSITORY / "conf/ansible", reader.lab.roots()["admin"] / PLAYBOOKS[1:])
    write(reader, "admin", "/root/.ssh/config", SSH_CONFIG)
    write(reader, "admin", "/root/.ansible.cfg", f"[defaults]\nlog_path={LOG}\n[connection]\npipelining={is_pipelined}\n")
    write(reader, "admin", "/usr/local/bin/ansible-playbook", f'#!/bin/sh\nexec {python(VENV)} {VENV}/bin/ansible-playbook "$@"\n')
    reader.shell("admin", f"chmod +x /usr/local/bin/ansible-playbook; {OPENSSH}/bin/ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519")

    for host in MEMBERS:
        admit(reader, host)


def admit(reader: Reader, host: str) -> None:
    """Lets `admin` log in to a new host."""
    write(reader, host, "/etc/admin-key.pub", reader.shell("admin", "rm -f .ssh/known_hosts; cat .ssh/id_ed25519.pub"))
    write(reader, host, "/etc/sshd_config", SSHD_CONFIG)
    reader.shell(host, "id sshd || useradd --system sshd; usermod -p '*' root; mkdir -p /var/empty /dev/pts")
    reader.shell(host, "mount -t devpts -o newinstance,ptmxmode=666 devpts /dev/pts; ln -s pts/ptmx /dev/ptmx")
    reader.shell(host, f"{OPENSSH}/bin/ssh-keygen -q -t ed25519 -N '' -f /etc/host-key; {OPENSSH}/bin/sshd -f /etc/sshd_config")


def play(reader: Reader, arguments: str) -> str:
    return reader.shell("admin", f"ansible-playbook {PLAYBOOKS}/{arguments}")


def expect_failure(reader: Reader, arguments: str, *texts: str) -> None:
    """The run must fail with these texts, and must leave all servers as they run."""
    before = servers(reader)
    result = reader.lab.run("admin", f"ansible-playbook {PLAYBOOKS}/{arguments}")
    if result.code == 0 or not all(text in result.output for text in texts):
        raise Failure(f"{arguments}: expected a failure with {texts}; exit code {result.code}:\n{result.output}")
    expect(servers(reader), before, f"the servers after the failure of {arguments}")


def expect_no_change(reader: Reader, arguments: str) -> None:
    before = servers(reader), files(reader)
    output = play(reader, arguments)
    expect(re.findall(r" changed=(\d+)", output), ["0"] * (len(MEMBERS) + 1), f"the changes of {arguments}:\n{output}")
    expect((servers(reader), files(reader)), before, f"the servers and their files after {arguments}")


def servers(reader: Reader) -> dict[str, str]:
    """The process id and the program of each member's server."""
    return {host: reader.lab.run(host, "ps -u zookeeper -o pid=,comm=").output.strip() for host in MEMBERS}


def files(reader: Reader) -> dict[str, str]:
    listing = "find /etc/zookeeper /etc/oxkeeper /etc/default/oxkeeper -type f -printf '%p %T@\\n' 2>/dev/null | sort"
    return {host: reader.shell(host, listing) for host in MEMBERS}


def restarts(output: str) -> list[str]:
    """The members that a run has restarted, in its order."""
    return re.findall(r"(zk\d) restarts, because", output)
