#!/usr/bin/env python3
"""Records the stored data of a released program, and what that program serves from it. Needs kazoo.

Usage: record.py OXKEEPER NEW_DIRECTORY [--standalone]
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl, make_digest_acl_credential

sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness import programs
from harness.server import Server, enlist, wait_for

PROGRAM = os.path.abspath(sys.argv[1])
OUT = Path(sys.argv[2]).absolute()
SESSION_SECONDS = 600
COMMON = f"""tickTime=500
initLimit=20
syncLimit=10
maxSessionTimeout={SESSION_SECONDS * 1000}
admin.enableServer=false
preAllocSize=1
snapCount=30
extendedTypesEnabled=true
DigestAuthenticationProvider.superDigest={make_digest_acl_credential("super", "secret")}
"""


def new_server(name: str) -> Server:
    server = Server(programs.oxkeeper(PROGRAM), f"home-{name}")
    server.data = Path(name)
    return server


def connect(port: int) -> KazooClient:
    client = KazooClient(f"127.0.0.1:{port}", timeout=SESSION_SECONDS, auth_data=[("digest", "super:secret")])
    client.start(60)
    return client


def shell(port: int, *commands: str) -> None:
    text = "\n".join(["addauth digest super:secret", *commands, "quit", ""])
    subprocess.run([PROGRAM, "cli", "-q", "-server", f"127.0.0.1:{port}"], input=text.encode(), check=True)


def fill(client: KazooClient, port: int, top: str) -> None:
    """Writes every kind of node, ACL, quota and transaction below `top`."""
    client.create(top, b"top")
    client.create(f"{top}/null", None)
    client.create(f"{top}/empty", b"")
    client.create(f"{top}/binary \u00e4\u20ac", bytes(range(256)) + bytes(600))
    client.create(f"{top}/sequential-", b"s", sequence=True)
    client.create(f"{top}/ephemeral", b"e", ephemeral=True)
    client.create(f"{top}/ephemeral-", b"es", ephemeral=True, sequence=True)
    client.create(f"{top}/private", b"p", acl=[make_digest_acl("alice", "pw", all=True)])
    client.create(f"{top}/private/child", b"c", acl=[make_acl("ip", "10.0.0.0/8", read=True)])
    client.set_acls(f"{top}/empty", [make_acl("world", "anyone", read=True), make_digest_acl("bob", "pw", all=True)])
    client.create(f"{top}/deleted")
    multi = client.transaction()
    multi.check(top, 0)
    multi.create(f"{top}/multi", b"m")
    multi.set_data(top, b"changed")
    multi.delete(f"{top}/deleted")
    multi.commit()
    failing = client.transaction()
    failing.create(f"{top}/never")
    failing.check(top, 99)
    failing.commit()
    shell(
        port,
        f"create -c {top}/container c",
        f"create {top}/container/child",
        f"create -t 1000000000000 {top}/ttl t",
        f"create -s -t 1000000000000 {top}/ttl- ts",
        f"create -e {top}/closed-with-its-session",
        f"setquota -n 100 {top}/private",
        f"setquota -B 100000 {top}/container",
    )


def describe(client: KazooClient, name: str) -> None:
    """Writes what the released server tells a client about every node."""
    nodes, paths = [], ["/"]
    for path in paths:
        data, stat = client.get(path)
        acl = [[entry.perms, entry.id.scheme, entry.id.id] for entry in client.get_acls(path)[0]]
        # A member rewrites this node from its configuration file at every start.
        if path != "/zookeeper/config":
            nodes.append({"path": path, "data": None if data is None else data.hex(), "acl": acl, "stat": list(stat)})
        paths += [f"{path.rstrip('/')}/{child}" for child in sorted(client.get_children(path))]
    sessions = json.dumps([[client.client_id[0], SESSION_SECONDS * 1000]])
    lines = ",\n".join(json.dumps(node) for node in nodes)
    (OUT / f"{name}.json").write_text(f'{{"sessions": {sessions}, "nodes": [\n{lines}\n]}}\n')


def standalone(running: ExitStack) -> None:
    server = new_server("standalone")
    server.configure({}, COMMON)
    port = running.enter_context(server).port

    client = connect(port)
    for top in ("/first", "/second"):
        fill(client, port, top)
    shell(port, f"export -o {OUT}/export.json /")
    describe(client, "standalone")
    subprocess.run([PROGRAM, "backup", "standalone", "backup"], check=True)
    server.kill(signal.SIGTERM)
    for name in ("standalone", "backup"):
        shutil.copytree(name, OUT / name)


def member(running: ExitStack) -> None:
    members = {n: new_server(str(n)) for n in (3, 2, 1)}
    servers = enlist(members)
    for server in members.values():
        server.configure(servers, COMMON, "forceSnapshotSync=true", "snapshot.compression.method=gz")
        running.enter_context(server)

    client = connect(members[3].port)
    fill(client, members[3].port, "/first")
    members[1].kill()
    fill(client, members[3].port, "/second")
    describe(client, "member-interrupted")
    # Kill member 1 between the snapshot of a SNAP sync and the removal of its markers.
    files = Path("1/version-2")
    before = set(files.glob("snapshot.*"))
    members[1].start()
    wait_for(lambda: bool(set(files.glob("snapshot.*")) - before), pause=0)
    members[1].kill()
    assert (files / "begun-copy").exists(), "the sync was too quick; run this again"
    shutil.copytree("1", OUT / "member-interrupted")
    members[1].start()
    wait_for(lambda: not (files / "incomplete-copy").exists())
    fill(client, members[3].port, "/third")
    describe(client, "member")
    time.sleep(2)
    members[1].kill()
    shutil.copytree("1", OUT / "member")


def main() -> None:
    OUT.mkdir()
    with tempfile.TemporaryDirectory() as work, ExitStack() as running:
        os.chdir(work)
        standalone(running)
        if sys.argv[3:] != ["--standalone"]:
            member(running)


if __name__ == "__main__":
    main()
