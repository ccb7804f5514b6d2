#!/usr/bin/env python3
"""for_java.py PROGRAM [CASE...]: `check --for-java` reports an error exactly if the real Apache ZooKeeper cannot serve the data.

Oxkeeper writes the data of each case, and must accept the case itself.
"""
# scenario: name=for-java args=$OXKEEPER needs=oxkeeper,java:zookeeper-3.8:zookeeper-3.10,openssl minutes=6 slow="starts Java servers of three releases for each case"

import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness.programs import COMPAT, Program
from harness.server import Server

RELEASES = {"3.8.6": "zookeeper-3.8", "3.9.7": "zookeeper", "3.10.0": "zookeeper-3.10"}
PLAIN = "clientPort={port}\nclientPortAddress=127.0.0.1\n"
STORES = "ssl.keyStore.location={home}/key.pem\nssl.trustStore.location={home}/ca.pem\n"
TLS = "secureClientPort={port}\nsecureClientPortAddress=127.0.0.1\n" + STORES
NETTY = "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n"
MEMBER = "standaloneEnabled=false\ninitLimit=5\nsyncLimit=5\nserver.1=127.0.0.1:{quorum}:{election}"
SASL = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\nsessionRequireClientSASLAuth=true\n"
STARTED = ["start: ready", "Using checkIntervalMs"]
# The jars of 3.10 lack Netty's epoll classes, which TLS needs.
JAVA = """
. "$0"; NAME=for-java; resolve zookeeper && resolve "$1" || exit
exec java "${JVM[@]}" -Dlogback.configurationFile="$LIB/conf/logback-server.xml" $SERVER_JVMFLAGS \\
    -cp "$(classpath "$1"):$(echo "$CACHE"/zookeeper/lib/netty-transport-classes-epoll-*.jar)" \\
    org.apache.zookeeper.server.quorum.QuorumPeerMain "$2"
"""
FILES = """
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=zk -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out ca.pem
cat ca.pem >>key.pem
module="org.apache.zookeeper.server.auth.DigestLoginModule required"
echo "Server { $module user_a=b; }; Client { $module username=a password=b; };" >jaas.conf
mkdir data; echo 1 >data/myid
"""


@dataclass
class Case:
    settings: str
    then: str = ""
    """A shell command that runs after Oxkeeper has stopped."""
    flags: str = ""
    """System properties from then on."""


CASES = {
    "secured": Case(TLS + NETTY + SASL + "fips-mode=false\n" + MEMBER),
    "secure-line": Case(STORES + NETTY + MEMBER + ";;127.0.0.1:{port}"),
    "no-netty": Case(TLS),
    "unified-without-netty": Case(PLAIN + STORES + "client.portUnification=true"),
    "pkcs1": Case(TLS + NETTY, "openssl rsa -traditional -in key.pem -out old.pem; cat old.pem ca.pem >key.pem"),
    "fips": Case(PLAIN + SASL),
    "explicit-fips": Case(PLAIN + SASL + "fips-mode=true"),
    "purge-unit": Case(PLAIN + "autopurge.purgeInterval=30m"),
    "myid": Case(PLAIN + MEMBER, "echo '1 ' >data/myid"),
    "byte-order-mark": Case(PLAIN, r"sed -i '1s/^/\xef\xbb\xbf/' zoo.cfg"),
    "marked-comment": Case(PLAIN, r"sed -i '1s/^/\xef\xbb\xbf# settings\n/' zoo.cfg"),
    "utf-8": Case(PLAIN, "mv data dätä; sed -i '1s/data$/dätä/' zoo.cfg"),
    "large-record": Case(PLAIN, flags="-Djute.maxbuffer=4000"),
    "record-within-allowance": Case(PLAIN, flags="-Djute.maxbuffer=6000"),
    "short-log": Case(PLAIN, "printf ZK >data/version-2/log.ff"),
    "empty-log": Case(PLAIN, "touch data/version-2/log.ff"),
    "old-epoch": Case(PLAIN + MEMBER, "printf 0 >data/version-2/currentEpoch"),
}


def run(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def serves(program: str, server: Server, *request: str) -> bool:
    """Waits until the server has started or failed, and sends the request."""
    deadline = time.monotonic() + 300
    while not any(sign in server.output() for sign in STARTED):
        if not server.is_running:
            return False
        assert time.monotonic() < deadline, f"the server neither starts nor exits:\n{server.output()}"
        time.sleep(0.2)
    for _ in range(5):
        if "Mode: " in run(program, "4lw", "srvr").stdout:
            break
        time.sleep(1)
    else:
        return False
    return run(program, "cli", "-q", *request).returncode == 0


def compare(program: str, case: Case, home: Path) -> Iterator[tuple[str, bool, str]]:
    """For each release: whether the check is right, and the evidence."""
    server = Server(Program((program, "server")), home)
    port, quorum, election = server.ports
    saved = home.with_name("saved")
    subprocess.run(["sh", "-ec", FILES], cwd=home, check=True, capture_output=True)
    settings = case.settings.format(home=home, port=port, quorum=quorum, election=election)
    server.configure({"clientPort": None, "clientPortAddress": None, "admin.enableServer": "false", "preAllocSize": 64}, settings)

    login = f"-Djava.security.auth.login.config={home}/jaas.conf" if SASL in settings else ""
    tls = ["client.secure=true", *STORES.format(home=home).split()] if STORES in case.settings else []
    os.environ.update(OXKEEPER_SERVER=f"127.0.0.1:{port}", SERVER_JVMFLAGS=login, CLIENT_JVMFLAGS=" -Dzookeeper.".join([login, *tls]))
    with server:
        assert serves(program, server, "create", "/node", "x" * 10_000), server.output()
    # Oxkeeper's lines must not pass for the start of Java.
    server.log.unlink()

    subprocess.run(["sh", "-ec", case.then], cwd=home, check=True, capture_output=True)
    os.environ["SERVER_JVMFLAGS"] += f" {case.flags}"
    own = run(program, "check", server.config)
    assert own.returncode < 2, own.stdout

    shutil.copytree(home, saved)
    for release, pom in RELEASES.items():
        shutil.rmtree(home)
        shutil.copytree(saved, home)
        check = run(program, "check", server.config, "--for-java", release)

        server.program = Program(("bash", "-c", JAVA, str(COMPAT / "lib/common.sh"), pom))
        with server:
            works = serves(program, server, "stat", "/node")

        is_right = works == (check.returncode < 2)
        evidence = "" if is_right else f"\n{check.stdout}{server.output()[-1500:]}"
        yield release, is_right, f"(Java {'serves' if works else 'fails'}){evidence}"


def main() -> int:
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(CASES):
        print(__doc__, "Cases:", *CASES, file=sys.stderr)
        return 2
    results = []
    for name in sys.argv[2:] or CASES:
        with tempfile.TemporaryDirectory(prefix="oxkeeper-for-java-") as directory:
            for release, is_right, evidence in compare(sys.argv[1], CASES[name], Path(directory) / "server"):
                results.append(is_right)
                print(f"{'PASS' if is_right else 'FAIL'} for-java/{name}/{release} {evidence}", flush=True)
    print(f"{results.count(True)} passed, {results.count(False)} failed, 0 skipped")
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
