"""A scenario of clients.py: HBase with Kerberos, through a rolling migration from Java and a frozen leader.
The members authenticate each other with Kerberos too. systems/hbase/HBaseFlow.java has the checks of HBase."""

import signal
import socket
import time
from contextlib import ExitStack
from pathlib import Path

from harness.client import Client, ZkError, mode, word
from harness.faults import freeze
from harness.server import wait_for
from systems.flow import Flow, flow_command

from .tickets import REALM, SECTION, Kerberized

NO_AUTH = -102
SESSION_TIMEOUT_S = 40
FREEZE_S = SESSION_TIMEOUT_S + 10
RESTARTS_MAX = 12
SETTINGS = [
    "clientPortAddress=127.0.0.1",
    "tickTime=2000",
    f"maxSessionTimeout={SESSION_TIMEOUT_S * 1000}",
    "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    "kerberos.removeHostFromPrincipal=true",
    "kerberos.removeRealmFromPrincipal=true",
]


def enrol(ensemble: Kerberized) -> dict[str, str]:
    """Creates the principals, and returns the variables for flow.sh. No password is configured, so only GSSAPI gives a sasl id."""
    host = socket.gethostbyaddr("127.0.0.1")[0]
    server, hbase = f"zookeeper/{host}", f"hbase/{host}"
    for name in (server, hbase):
        ensemble.admin("addprinc", "-randkey", name)
        ensemble.new_keys(name)
    for member in ensemble.kinds:
        ensemble.enrol(member, "127.0.0.1")
        jaas = f"{member}/jaas.conf"
        ensemble.write(jaas, ensemble.read(jaas) + SECTION % ("Server", ensemble.keytab(server), f"{server}@{REALM}"))
    ensemble.write("hbase.jaas", SECTION % ("Client", ensemble.keytab(hbase), f"{hbase}@{REALM}"))
    return {
        "ZK_CONNECT": ",".join(f"127.0.0.1:{ensemble.client(member)}" for member in ensemble.kinds),
        "HBASE_PRINCIPAL": f"{hbase}@{REALM}",
        "HBASE_KEYTAB": ensemble.keytab(hbase),
        "HBASE_JAAS": f"{ensemble.folder}/hbase.jaas",
        "KRB5_CONFIG": f"{ensemble.folder}/krb5.conf",
    }


class HBase(Flow):
    def check(self, stage: str) -> list[str]:
        """Returns the session ids of the region servers. The time limit of flow.sh bounds the wait."""
        request = self.end.with_suffix(".check")
        request.touch()
        while request.exists():
            self.check_running(stage)
            time.sleep(0.2)
        return self.end.with_suffix(".sessions").read_text().split()


def restart_as_oxkeeper(ensemble: Kerberized, member: int) -> None:
    ensemble.kill(member, signal.SIGTERM)
    ensemble.kinds[member] = "ox"
    ensemble.start(member)
    ensemble.leader()


def leader_with_session(ensemble: Kerberized, sessions: list[str]) -> int:
    """Restarts followers until one of the sessions is connected to the leader, whose own clients a freeze affects most."""
    def holders() -> list[int]:
        connections = {member: word(ensemble.client(member), "cons") for member in ensemble.kinds}
        return [member for session in sessions for member, text in connections.items() if f"sid={session}," in text]

    for _ in range(RESTARTS_MAX):
        wait_for(lambda: len(holders()) == len(sessions))
        leader, members = ensemble.leader(), holders()
        if leader in members:
            return leader
        restart_as_oxkeeper(ensemble, members[0])
    raise AssertionError(f"no region server connected to the leader in {RESTARTS_MAX} restarts of followers")


def check_anonymous_is_refused(port: int) -> None:
    client = Client(port)
    [parent] = [name for name in client.children("/") if name.startswith("hbase")]
    for operation in (client.children, lambda path: client.create(f"{path}/anonymous")):
        code = 0
        try:
            operation(f"/{parent}/online-snapshot/acquired")
        except ZkError as error:
            code = error.code
        assert code == NO_AUTH, f"a client without a ticket got code {code} on port {port}, expected NoAuth"
    client.end()


def hbase_kerberos(kinds: dict[int, str]) -> str:
    ensemble = Kerberized(kinds, "127.0.0.1", SETTINGS)
    stack = ExitStack()
    try:
        variables = enrol(ensemble)
        ensemble.start_led_by_3(timeout_s=120)
        hbase = HBase(stack, Path(ensemble.folder, "hbase"), flow_command("hbase"), **variables)
        sessions = hbase.check("on Java")
        for member in kinds:
            restart_as_oxkeeper(ensemble, member)
            hbase.check(f"after the migration of member {member}")

        leader = leader_with_session(ensemble, sessions)
        freeze(ensemble.processes[leader])
        wait_for(lambda: any(mode(ensemble.client(member)) == "leader" for member in kinds if member != leader))
        # A session that has not moved to another member expires in this time.
        time.sleep(FREEZE_S)
        hbase.check("while the former leader is frozen")
        ensemble.processes[leader].send_signal(signal.SIGCONT)
        ensemble.leader()
        hbase.check("after the former leader has rejoined")

        for member in kinds:
            check_anonymous_is_refused(ensemble.client(member))
        ensemble.check_digests()
        return f"three members migrated, a region server's member frozen as leader for over {FREEZE_S} s: {hbase.result()}"
    finally:
        stack.close()
        ensemble.end()
