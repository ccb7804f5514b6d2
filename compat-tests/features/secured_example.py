#!/usr/bin/env python3
# scenario: name=secured-example needs=root,oxkeeper,nftables
"""A member from `oxkeeper setup` gives nothing to a caller without credentials, even while the root's ACL is still open."""

import re
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from harness import hosts, outsider, programs, sandbox
from harness.server import Server, wait_for


def unpack_bundle(home: Path, address: str) -> Path:
    """Puts the files of an ensemble of one below `home`, and returns its zoo.cfg."""
    hosts.run(*programs.tool(), "setup", address, "--dir", str(home / "ensemble"))
    etc, data = home / "etc/zookeeper", home / "var/lib/zookeeper"
    etc.mkdir(parents=True)
    data.mkdir(parents=True)

    for file in (home / "ensemble/hosts" / address).iterdir():
        text = re.sub(r"=/(etc|var)/", lambda found: f"={home}/{found[1]}/", file.read_text())
        ((data if file.name == "myid" else etc) / file.name).write_text(text)
    (data / "initialize").touch()
    return etc / "zoo.cfg"


def check(home: Path) -> None:
    network = hosts.Hosts(1)
    server = Server(programs.under_test(), home)
    server.prefix = network.prefix(1)
    server.config = unpack_bundle(home, network.address(1))
    server.environment = {"JVMFLAGS": f"-Djava.security.auth.login.config={home}/etc/zookeeper/jaas.conf"}

    member = outsider.without_certificate()
    member.load_cert_chain(home / "etc/zookeeper/host.pem")

    with server:
        wait_for(lambda: outsider.request(network.address(1), 8080, member, "GET", "/readyz", {})[0] == 200)
        shell = [*server.prefix, "bash", "-ec", f'set -a; . {home}/etc/zookeeper/environment; "$@"', "bash", *programs.tool(), "cli", "-q"]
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
