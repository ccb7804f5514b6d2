"""Three open Java members become a confined, secured ensemble by docs/start/secure.md, while their clients keep their sessions."""

import base64
import hashlib
import json
import re
import shlex
from collections.abc import Callable

import applications
import controller
from applications import as_user, java, python, wait_for
from controller import VENV, expect_failure, expect_no_change, play, servers, write
from lab import ADDRESSES, HERE
from playbooks import leader
from procedures import GO_BACK, MEMBERS, THREE_MEMBERS, expect, wait_until_serving
from reader import Reader
from setup_journeys import as_super, at_most, expect_refusal

PAGE = "docs/start/secure.md"
COMMANDS_MAX = 15
PLAIN, SECURE = (",".join(f"{host}:{port}" for host in MEMBERS) for port in (2181, 2281))
KAFKA_HOST = "app2"
OLD_SUPER = "super:old-secret"
JAAS = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_billing="billing-secret"; };\n'
WITH_LOGINS = "dataDir=/var/lib/zookeeper\ntickTime=2000\ninitLimit=10\nsyncLimit=5\n"
WITH_LOGINS += "fips-mode=false\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
WITH_LOGINS += "".join(f"server.{number}=zk{number}:2888:3888;2181\n" for number in (1, 2, 3))


def digest(login: str) -> str:
    return f"{login.partition(':')[0]}:{base64.b64encode(hashlib.sha1(login.encode()).digest()).decode()}"


def start_java(reader: Reader, zoo_cfg: str, flags: str = "") -> None:
    """The unit is one that the operator has written, so its file is where the mask belongs."""
    unit = (HERE / "host/zookeeper.service").read_text(encoding="utf-8").replace("-Xmx256m", f"-Xmx256m {flags}")
    for host in MEMBERS:
        write(reader, host, "/etc/zookeeper/zoo.cfg", zoo_cfg)
        write(reader, host, "/etc/zookeeper/old-jaas.conf", JAAS)
        write(reader, host, "/etc/systemd/system/zookeeper.service", unit)
        reader.shell(host, f"rm /usr/lib/systemd/system/zookeeper.service; echo {host[-1]} >/var/lib/zookeeper/myid")
        reader.shell(host, "systemctl enable --now zookeeper")

    controller.prepare(reader)
    for host, user in (KAFKA_HOST, "kafka"), ("app1", "app"):
        reader.shell(host, f"useradd {user}; install -d -o {user} /home/{user}")
    wait_until_serving(reader, MEMBERS)


def follow(reader: Reader, *steps: int) -> None:
    reader.follow(PAGE, steps=steps, values={"kafka1": KAFKA_HOST})


class Process:
    """A program of an application, which runs as the application's user."""

    def __init__(self, reader: Reader, host: str, user: str, name: str, command: str) -> None:
        self._reader, self._host, self._name = reader, host, name
        self._pid = f"$(cat /home/{user}/{name}.pid)"
        reader.lab.start(host, f"exec >>/var/log/journal/{name} 2>&1; {as_user(user, f'echo $$ >{name}.pid; {command}')}")

    def stop(self) -> None:
        self._reader.shell(self._host, f"kill {self._pid}; while test -e /proc/{self._pid}; do sleep 0.1; done")

    def log(self) -> str:
        return self._reader.shell(self._host, f"cat /var/log/journal/{self._name}")


def stat(reader: Reader, path: str, field: str, shell: str) -> str:
    found = re.search(rf"{field} = (\S+)", reader.shell("zk1", f"{shell} sync / >/dev/null; {shell} stat {path}"))
    assert found, field
    return found[1]


class Holder(Process):
    """A kazoo client with an ephemeral znode. It uses TLS if `is_secure`."""

    SHELL = f"oxkeeper cli -q --auth digest:{OLD_SUPER}"

    def __init__(self, reader: Reader, host: str, user: str, path: str, is_secure: bool, **options: object) -> None:
        key = f"/etc/zookeeper-{user}/client.pem"
        tls = {"hosts": SECURE, "use_ssl": True, "certfile": key, "keyfile": key, "ca": f"/etc/zookeeper-{user}/members-ca.pem"}
        arguments = shlex.quote(json.dumps(options | (tls if is_secure else {"hosts": PLAIN})))
        super().__init__(reader, host, user, user, f"exec {python(VENV)} {HERE}/host/holder.py {path} {arguments}")

        self._path = path
        reader.wait_for("zk1", f"{self.SHELL} get {path}", "held")
        self._session = stat(reader, path, "ephemeralOwner", self.SHELL)

    def expect_working(self) -> None:
        """It has its first session, and still writes."""
        expect(stat(self._reader, self._path, "ephemeralOwner", self.SHELL), self._session, f"the owner of {self._path}")
        version = stat(self._reader, self._path, "dataVersion", self.SHELL)
        self._reader.wait_for("zk1", f"{self.SHELL} stat {self._path} | grep dataVersion | grep -vw {version}", "dataVersion")


def start_holders(reader: Reader, is_secure: bool) -> list[Holder]:
    """One stands in for Kafka's controller. The other keeps its SASL login and its digest login."""
    logins = {
        "sasl_options": {"mechanism": "DIGEST-MD5", "username": "billing", "password": "billing-secret"},
        "auth_data": [["digest", "reports:reports-secret"]],
        "reads": ["/locks/by-sasl", "/locks/by-digest"],
    }
    return [Holder(reader, KAFKA_HOST, "kafka", "/controller", is_secure), Holder(reader, "app1", "app", "/locks/lock", is_secure, **logins)]


def expect_working(holders: list[Holder]) -> None:
    for holder in holders:
        holder.expect_working()


def expect_secured(reader: Reader) -> None:
    for host in MEMBERS:
        reader.shell(host, "systemctl is-enabled oxkeeper; systemctl is-active oxkeeper-backup.timer")
        expect(reader.lab.run(host, "systemctl is-enabled zookeeper").output, "masked\n", f"the Java unit on {host}")
        expect_refusal(reader, "app1", f"oxkeeper 4lw {host} 2181 srvr", "refused")
    expect("2181" in as_super(reader, "config"), False, "the server lines name the plaintext port")
    expect(bool(re.search(r"'world,'anyone\n: cdrw$", as_super(reader, "getAcl /"), re.MULTILINE)), True, "anyone has all but ADMIN on /")
    expect(json.loads(reader.lab.run("zk1", "oxkeeper status --refusals --json").output)["refusals"], [], "the refused requests")
    expect_refusal(reader, "app1", ". /etc/zookeeper-app/client.env; oxkeeper cli -q get /controller", "nsufficient permission")


def adopt(reader: Reader) -> list[Holder]:
    flags = f"-Djava.security.auth.login.config=/etc/zookeeper/old-jaas.conf -Dzookeeper.DigestAuthenticationProvider.superDigest={digest(OLD_SUPER)}"
    start_java(reader, WITH_LOGINS, flags)
    for znode in "/locks", "/locks/by-sasl x sasl:billing:cdrwa", f"/locks/by-digest x digest:{digest('reports:reports-secret')}:cdrwa":
        reader.shell("zk1", f"{Holder.SHELL} create {znode}")
    holders = start_holders(reader, is_secure=False)
    reader.shell("zk4", "useradd forgotten; install -d -o forgotten /home/forgotten")
    forgotten = Holder(reader, "zk4", "forgotten", "/locks/forgotten", is_secure=False)

    follow(reader, 1)
    expect_failure(reader, "update.yml", "-e java_unit=zookeeper")
    follow(reader, 2)
    reader.shell("zk1", "! systemctl is-active oxkeeper-backup.timer")
    follow(reader, 3, 4)
    expect_working([*holders, forgotten])

    for holder in holders:
        holder.stop()
    holders = start_holders(reader, is_secure=True)

    reader.shell("admin", "oxkeeper setup stage 3")
    before = controller.files(reader)
    expect_failure(reader, "update.yml", ADDRESSES["zk4"])
    expect(controller.files(reader), before, "the members' files after the refusal")
    forgotten.expect_working()
    forgotten.stop()

    follow(reader, 5, 6)
    expect_working(holders)
    expect_secured(reader)
    return holders


def with_kazoo(reader: Reader) -> None:
    old_controller, _ = adopt(reader)
    old_controller.stop()
    Holder(reader, KAFKA_HOST, "kafka", "/controller", is_secure=True).expect_working()

    # The administrator of the commands on a member passes no application's ACL, unlike the old super user.
    expect_refusal(reader, "zk1", "oxkeeper cli -q get /locks/by-digest", "nsufficient permission")
    expect(reader.shell("zk1", f"{Holder.SHELL} get /locks/by-digest"), "x", "what the old super user reads")


def go_back(reader: Reader) -> None:
    holders = adopt(reader)
    expect_no_change(reader, "update.yml")
    expect_failure(reader, "deploy.yml", "has adopted an existing ensemble")

    for stage in 2, 1:
        reader.shell("admin", f"oxkeeper setup stage {stage}")
        play(reader, "update.yml")
        expect_no_change(reader, "update.yml")
        expect_working(holders)
        for host in MEMBERS:
            expect(reader.shell("app1", f"oxkeeper cli -q --server {host}:2181 get /locks/lock"), "held", f"plaintext on {host} at stage {stage}")

    last = leader(reader)
    listing = reader.shell("zk1", "oxkeeper cli -q ls /")
    for host in sorted(MEMBERS, key=lambda host: host == last):
        reader.follow(GO_BACK, on=host, values={"[app, zookeeper]": listing})
    expect([server.split()[1] for server in servers(reader).values()], ["java"] * 3, "the servers")
    expect_working(holders)


def start_applications(reader: Reader, is_secure: bool, old: dict[str, Process]) -> dict[str, Process]:
    """Two brokers and a Curator client. Each takes the place of its old process, one at a time."""
    connection = applications.printed(applications.KAFKA, "properties").replace("2281/kafka", "2281") if is_secure else f"zookeeper.connect={PLAIN}\n"
    shell = "oxkeeper cli -q --server zk1:2181"
    started = {}
    for number in "1", "2":
        if old:
            old[number].stop()
        own = f"broker.id={number}\nlisteners=PLAINTEXT://127.0.0.1:909{number}\nlog.dirs=logs-{number}\n"
        write(reader, KAFKA_HOST, f"/home/kafka/{number}.properties", connection + own)
        started[number] = Process(reader, KAFKA_HOST, "kafka", f"broker-{number}", f"exec {java('kafka')} kafka.Kafka {number}.properties")
        wait_for(reader, "zk1", f"{shell} get /brokers/ids/{number}", "endpoints")

    if old:
        old["lock"].stop()
    environment, hosts = (". /etc/zookeeper-app/client.env;", SECURE) if is_secure else ("", PLAIN)
    command = f"{environment} exec {java('curator')} $CLIENT_JVMFLAGS {HERE}/host/LockHolder.java {hosts} /locks/job"
    started["lock"] = Process(reader, "app1", "app", "curator", command)
    wait_for(reader, "zk1", f"{shell} ls /locks/job", "-lock-")
    return started


def owners(reader: Reader, shell: str) -> dict[str, str]:
    """The sessions of the brokers, the controller and the lock."""
    lock = reader.shell("zk1", f"{shell} ls /locks/job").strip("[]")
    return {path: stat(reader, path, "ephemeralOwner", shell) for path in ("/brokers/ids/1", "/brokers/ids/2", "/controller", f"/locks/job/{lock}")}


def use_kafka(reader: Reader, topic: str, broker: str) -> None:
    tools, server = f"{java('kafka')} org.apache.kafka.tools", f"--bootstrap-server 127.0.0.1:909{broker} --topic {topic}"
    reader.shell(KAFKA_HOST, f"{tools}.TopicCommand --create {server}; echo message-{topic} | {java('kafka')} kafka.tools.ConsoleProducer {server}")
    consumed = reader.shell(KAFKA_HOST, f"{tools}.consumer.ConsoleConsumer {server} --partition 0 --offset 0 --max-messages 1")
    expect(f"message-{topic}" in consumed, True, "the message has arrived")


def with_kafka(reader: Reader) -> None:
    open_shell, super_shell = "oxkeeper cli -q", "oxkeeper cli -q --super"
    start_java(reader, THREE_MEMBERS)
    processes = start_applications(reader, is_secure=False, old={})
    use_kafka(reader, "before", "1")

    with at_most(reader, COMMANDS_MAX, "the adoption"):
        sessions = owners(reader, open_shell)
        follow(reader, 1, 2, 3, 4)
        expect(owners(reader, open_shell), sessions, "the sessions at stage 2")

        processes = start_applications(reader, is_secure=True, old=processes)
        sessions = owners(reader, open_shell)
        follow(reader, 5, 6)
        expect(owners(reader, super_shell), sessions, "the sessions at stage 3")

    old = str(json.loads(as_super(reader, "get /controller"))["brokerid"])
    new = "2" if old == "1" else "1"
    processes[old].stop()
    wait_for(reader, "zk1", f"{super_shell} get /controller", f'"brokerid":{new}')
    use_kafka(reader, "after", new)

    expect(stat(reader, "/controller", "ephemeralOwner", super_shell), sessions[f"/brokers/ids/{new}"], "the new controller's session")
    expect([name for name, process in processes.items() if re.search("Session expired|state LOST", process.log())], [], "logs with a lost session")
    expect_secured(reader)


JOURNEYS: dict[str, Callable[[Reader], None]] = {"adopt": with_kazoo, "go-back": go_back, "kafka": with_kafka}
