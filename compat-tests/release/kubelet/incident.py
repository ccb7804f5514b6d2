"""The commands for an emergency under `kubectl exec`, without further options, on a release with every option for security."""

import contextlib
import re
import secrets
import socket
import ssl

from kazoo.client import KazooClient
from release.kubelet.addresses import DIRECT_CLIENT
from release.kubelet.installation import Installation, until
from release.kubelet.witness import Witness

ELECTION_PORT = 3888


def secure(zk: Installation) -> None:
    zk.enable_tls()
    zk.issue_certificate("members")
    zk.kubectl("create", "secret", "generic", "sessions", f"--from-literal=session.secret={secrets.token_hex(32)}")
    zk.values += ["tls.quorumSecretName=members", "session.secretName=sessions", "networkPolicy.enabled=true"]
    zk.values.append(r"config.admin\.requireAdministrator=true")


class Operator:
    """Runs the commands in a pod that was a follower at the start."""

    def __init__(self, zk: Installation) -> None:
        self.zk = zk
        self.pod = min(zk.pods().keys() - {zk.leader()})

    def run(self, command: str, *expected: str) -> str:
        """The command must succeed, reach every member, and print these patterns."""
        output = self.zk.execute(self.pod, f"oxkeeper {command}")
        print(output)
        assert not re.search("left out|skipped|not respond|refused", output), output
        for pattern in expected:
            assert re.search(pattern, output), f"no {pattern} in:\n{output}"
        return output


def session_of(client: KazooClient) -> str:
    return hex(client.client_id[0])


def check_member_trust(zk: Installation) -> None:
    """The election port presents the members' certificate, not that of the clients."""
    files = zk.home / "members"
    tls = ssl.create_default_context(cafile=files / "ca.crt")
    tls.check_hostname = False
    tls.load_cert_chain(files / "tls.crt", files / "tls.key")
    for address in zk.addresses().values():
        with socket.create_connection((address, ELECTION_PORT), timeout=120) as connection:
            tls.wrap_socket(connection).close()


def stop_a_flood(zk: Installation, operator: Operator) -> None:
    """The witness connects through the Service, and so from another address."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(zk.client(address)) for address in zk.addresses().values()]
        operator.run("session", *(rf"{session_of(client)}\s.*{DIRECT_CLIENT}" for client in clients))

        operator.run(f"session block {DIRECT_CLIENT}", f"blocked {DIRECT_CLIENT}")
        until("every member has disconnected its client", lambda: not any(client.connected for client in clients))

        operator.run(f"session unblock {DIRECT_CLIENT}")
        until("the clients are connected again", lambda: all(client.connected for client in clients))


def free_a_stuck_lock(zk: Installation, operator: Operator, witness: Witness) -> None:
    """The owner is connected to another pod than the operator's."""
    path = f"{witness.root}/stuck"
    with zk.client(zk.addresses()[zk.leader()]) as owner:
        owner.Lock(path).acquire()
        session = session_of(owner)
        operator.run(f"session show {path}", "belongs to", session)
        operator.run(f"session expire {session}", "expired session")
        assert witness.client.Lock(path).acquire(timeout=120)

    disconnects = len(witness.states)
    operator.run(f"session disconnect {witness.session:#x}")
    until("the witness was disconnected", lambda: len(witness.states) > disconnects)
    witness.await_write()


def change_a_limit(zk: Installation, operator: Operator) -> None:
    for pod in zk.pods():
        zk.execute(pod, "sed -i -e '$a maxClientCnxns=500' -e '/^maxClientCnxns/d' /conf/zoo.cfg")

    operator.run("reload --all --dry-run", *(f"server.{member}: would change maxClientCnxns from 60 to 500" for member in (1, 2, 3)))
    operator.run("reload --all", *(f"server.{member}: changed maxClientCnxns from 60 to 500" for member in (1, 2, 3)))


def member_of(operator: Operator, session: int) -> int:
    found = re.search(rf"^{session:#x}\s+(\d+)", operator.run("session"), re.MULTILINE)
    assert found, f"no member has the session {session:#x}"
    return int(found[1])


def spread_the_clients(zk: Installation, operator: Operator, witness: Witness) -> None:
    """Six clients know all members, and begin with the same one."""
    addresses = list(zk.addresses().values())
    states: list[str] = []
    with contextlib.ExitStack() as stack:
        for _ in range(6):
            stack.enter_context(zk.client(*addresses)).add_listener(states.append)

        operator.run("rebalance --dry-run", "would close [1-9]")
        assert not states, "the dry run has closed a connection"
        operator.run("rebalance", "closed [1-9]")

        # The Service could lead the witness back to its member.
        drained = member_of(operator, witness.session) % len(addresses) + 1
        operator.run(f"rebalance --drain {drained}", rf"(?m)^{drained}\s+[1-9]\s+0$")
        assert "LOST" not in states, "a client has lost its session"


def delete_leaked_znodes(operator: Operator, witness: Witness) -> None:
    app = f"{witness.root}/app"
    witness.client.create(f"{app}/used", b"data", makepath=True)
    witness.client.create(f"{app}/leaked")

    operator.run(f"cli -q find {app} -empty -older 7d -delete")
    operator.run(f"cli -q find {app} -empty -older 0s -delete -dry-run", f"{app}/leaked")
    witness.client.sync(app)
    assert sorted(witness.client.get_children(app)) == ["leaked", "used"]

    operator.run(f"cli -q find {app} -empty -older 0s -delete")
    witness.client.sync(app)
    assert witness.client.get_children(app) == ["used"]


def incident(zk: Installation, witness: Witness) -> None:
    containers = zk.containers()
    operator = Operator(zk)
    operator.run("status", "healthy")
    check_member_trust(zk)

    stop_a_flood(zk, operator)
    free_a_stuck_lock(zk, operator, witness)
    change_a_limit(zk, operator)
    delete_leaked_znodes(operator, witness)
    spread_the_clients(zk, operator, witness)
    operator.run("session --pid 1", hex(witness.session))
    operator.run("reload --pid 1")
    operator.run("log-level")

    leader = zk.leader()
    operator.run("move-leader", "is the leader now")
    operator.run("status --wait", "healthy")
    assert zk.leader() != leader

    zk.run_job()
    zk.check(witness)
    assert zk.containers() == containers, "a member has restarted"
