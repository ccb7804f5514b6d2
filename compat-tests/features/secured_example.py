#!/usr/bin/env python3
# scenario: name=secured-example needs=root,oxkeeper,nftables,openssl
"""The secured example of docs/reference/security.md gives nothing to a caller without credentials. It runs with one member,
and with the root's ACL still open."""

import os
import re
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from harness import hosts, outsider, programs, sandbox
from harness.server import Server, wait_for

# These commands stand for the host zk1, which has the group zookeeper.
HOST = 'hostname() { echo zk1; }; chgrp() { :; }; install() { [ "$1" = -d ] || command install "$1" "$2" "${@:5}"; }\n'


def scripts_of(page: str, section: str) -> list[str]:
    """The here-documents of a section."""
    text = re.split(r"^#+ ", (programs.ROOT / "docs" / page).read_text().partition(f"# {section}\n")[2], flags=re.MULTILINE)[0]
    return [textwrap.dedent(script) for script in re.findall(r"<<'EOF'\n(.*?)^ *EOF$", text, re.MULTILINE | re.DOTALL)]


def follow_the_manual(home: Path, address: str) -> Path:
    """Returns the zoo.cfg. All files are below `home`."""

    def moved(text: str) -> str:
        return re.sub(r"/(etc|mnt|var)/", lambda found: f"{home}{found[0]}", text)

    for directory in "etc/zookeeper", "etc/default", "etc/oxkeeper", "mnt/backup", "var/lib/zookeeper":
        (home / directory).mkdir(parents=True)
    for name, content in ("myid", "1\n"), ("initialize", ""):
        (home / "var/lib/zookeeper" / name).write_text(content)

    config = home / "etc/zookeeper/zoo.cfg"
    lines = re.sub(r"server\.[23]=.*\n", "", scripts_of("reference/without-setup.md", "Deploy by hand")[0]).replace("zk1", address)
    config.write_text(moved(lines) + "standaloneEnabled=false\n")

    authorities, *on_each_host = scripts_of("reference/security.md", "Set up TLS and SASL")
    for script in authorities, "sh ~/ca/issue members zk1", *on_each_host:
        done = subprocess.run(["bash", "-ec", HOST + moved(script)], env=os.environ | {"HOME": str(home)}, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
    return config


def check(home: Path) -> None:
    network = hosts.Hosts(1)
    server = Server(programs.under_test(), home)
    server.prefix = network.prefix(1)
    server.config = follow_the_manual(home, network.address(1))
    server.environment = {"JVMFLAGS": f"-Djava.security.auth.login.config={home}/etc/zookeeper/jaas.conf"}

    member = outsider.without_certificate()
    member.load_cert_chain(home / "etc/zookeeper/host.pem")

    with server:
        wait_for(lambda: outsider.request(network.address(1), 8080, member, "GET", "/readyz", {})[0] == 200)
        shell = [*server.prefix, "bash", "-ec", f'set -a; . {home}/etc/default/oxkeeper; "$@"', "bash", *programs.tool(), "cli", "-q"]
        shell += ["--server", "localhost:2281"]
        hosts.run(*shell, "create", outsider.PARENT)
        hosts.run(*shell, "create", outsider.ZNODE, outsider.DATA)

        target = outsider.Target(server.prefix, network.address(1), f"{network.subnets[0]}.254")
        outsider.expect_no_way_in(target, {2281, 2888, 3888, 7000, 8080}, member)


def main() -> None:
    if not sandbox.is_entered() and (reason := sandbox.obstacle()):
        print(f"SKIP secured-example {reason}\n0 passed, 0 failed, 1 skipped")
        return

    sandbox.enter()
    with tempfile.TemporaryDirectory() as home:
        check(Path(home))
    print("PASS secured-example\n1 passed, 0 failed, 0 skipped")


if __name__ == "__main__":
    main()
