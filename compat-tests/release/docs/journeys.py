"""The ways from one page to the next: each begins on bare hosts, with the first line of Install, under a watcher."""

import shlex
from collections.abc import Callable

import procedures
from procedures import MEMBERS, cli, expect, expect_app
from reader import PACKAGE, WITHOUT_PACKAGE, Failure, PlainReader, Reader
from secured import BundleReader
from watcher import PLAIN_PORT, SECURE_PORT, Watcher

AS_APP = (
    "export OXKEEPER_SERVER=zk1:2281 CURL_CA_BUNDLE=members-ca.pem CLIENT_JVMFLAGS='-Djava.security.auth.login.config=app.jaas "
    "-Dzookeeper.client.secure=true -Dzookeeper.ssl.keyStore.location=app.pem -Dzookeeper.ssl.trustStore.location=members-ca.pem'\n"
)
OBSERVER = """\
dataDir=/root/observer
clientPort=2182
initLimit=10
syncLimit=5
sslQuorum=true
ssl.quorum.keyStore.location=/root/app.pem
ssl.quorum.trustStore.location=/root/members-ca.pem
server.1=zk1:2888:3888
server.2=zk2:2888:3888
server.3=zk3:2888:3888
server.9=app1:2888:3888:observer
"""


def expect_isolation(reader: Reader, owner: str) -> None:
    """The application on app1 has a valid certificate and login, and gets nothing of the one on app2, whose session is `owner`."""
    expect(reader.shell("app1", f"{AS_APP}oxkeeper cli -q get /app/config"), "v1", "the application's own znode")

    denied = ["get /billing/config", "ls /billing", "ls /", "set /billing/config x", "delete /billing/lock", "create /billing/x"]
    denied += ["setAcl / world:anyone:cdrwa", "create /zookeeper/x", "create /zookeeper/quota/billing"]
    refusals = [(f"oxkeeper cli -q {command}", "insufficient permission") for command in denied]
    without_sasl = "CLIENT_JVMFLAGS+=' -Dzookeeper.sasl.client=false' oxkeeper cli -q get"
    refusals += [
        (f"{without_sasl} /billing/config", "insufficient permission"),
        ("oxkeeper 4lw zk1 2181 srvr", "refused"),
        *((f"oxkeeper 4lw zk1 2281 {word} true", "not in the whitelist") for word in ("dump", "cons", "wchp", "mntr")),
        (f"oxkeeper session expire {owner} --auth digest:app:app-secret", "certificate"),
    ]
    for url in "zk1:8080/commands/dump", "zk1:8080/metrics", "zk1:7000/metrics":
        refusals += [(f"curl -fsS {how}{url}", "curl: (") for how in ("http://", "https://", "--cert app.pem https://")]
    for command, refusal in refusals:
        output = reader.lab.run("app1", f"{AS_APP}{command}").output
        if refusal not in output.lower():
            raise Failure(f"app1: {command}\nexpected a refusal with {refusal!r}:\n{output}")
    expect("billing" in reader.lab.run("app1", f"{AS_APP}oxkeeper status --json").output, False, "a znode in the status report")

    reader.shell("app1", f"printf %s {shlex.quote(OBSERVER)} >observer.cfg; oxkeeper init observer.cfg --myid 9")
    reader.shell("app1", "oxkeeper server observer.cfg >observer.log 2>&1 & echo $! >observer.pid")
    for host in MEMBERS:
        reader.wait_for(host, "grep 'election port.*CN=app' /var/log/journal/oxkeeper", "no trusted CA")
    reader.wait_for("app1", "oxkeeper 4lw localhost 2182 srvr", "not currently serving")
    reader.shell("app1", "kill $(cat observer.pid); ! grep -r billing observer")
    expect(cli(reader, "get /billing/lock"), "owner", "the other application's lock")


def mark_tree(reader: Reader, watcher: Watcher) -> None:
    """From now on, every answer must come from a tree with the present znodes."""
    for host in MEMBERS:
        cli(reader, "sync /", host)
    watcher.znodes_min = int(reader.shell("zk1", "oxkeeper 4lw srvr | sed -n 's/^Node count: //p'"))


def deploy(reader: Reader, watcher: Watcher) -> None:
    procedures.deploy(reader)
    mark_tree(reader, watcher)


def deploy_and_replace(reader: Reader, watcher: Watcher) -> None:
    deploy(reader, watcher)
    procedures.replace(reader)
    expect_app(reader, MEMBERS)


def add_members(reader: Reader, watcher: Watcher) -> None:
    deploy(reader, watcher)
    procedures.add_and_remove(reader)
    reader.lab.destroy("zk4")
    procedures.add_with_reconfig(reader)


def restore_on_new_hosts(reader: Reader, watcher: Watcher) -> None:
    deploy(reader, watcher)
    procedures.restore_on_new_hosts(reader)


def migrate(reader: Reader, watcher: Watcher) -> None:
    procedures.start(reader, "zookeeper", MEMBERS, procedures.THREE_MEMBERS)
    mark_tree(reader, watcher)
    procedures.migrate_and_go_back(reader)


def watched(journey: Callable[[Reader, Watcher], None]) -> Callable[[Reader], None]:
    def procedure(reader: Reader) -> None:
        watcher = Watcher(reader.lab)
        try:
            journey(reader, watcher)
        finally:
            watcher.stop()

        port = SECURE_PORT if reader.has_bundles else PLAIN_PORT
        wrong = {answer for answer in watcher.answers if answer.mode == "standalone" or answer.lacks_znodes or answer.port != port}
        expect(wrong, set(), "answers of a second tree, or of a server without its real configuration")
        expect(set(MEMBERS) - {answer.host for answer in watcher.answers}, set(), "members that the watcher has never reached")

    return procedure


# The name, and the reader, its way to install, and the procedure. The longest come first.
JOURNEYS: dict[str, tuple[type[Reader], str, Callable[[Reader], None]]] = {
    f"{way}/{journey.__name__.replace('_', '-')}": (reader, installation, watched(journey))
    for reader, journey in (
        (PlainReader, migrate),
        (PlainReader, add_members),
        (BundleReader, deploy_and_replace),
        (BundleReader, restore_on_new_hosts),
    )
    for way, installation in (("package", PACKAGE), ("source", WITHOUT_PACKAGE))
}
