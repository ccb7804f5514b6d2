"""The life of an ensemble that `oxkeeper setup` has written: the pages as printed, their command counts, and what must not happen."""

import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import journeys
import with_setup
from lab import REPOSITORY
from pages import Page
from procedures import GO_BACK, MEMBERS, expect
from reader import PACKAGE, WITHOUT_PACKAGE, Failure, Reader
from with_setup import (
    ADD,
    APPLICATION,
    MONITORING,
    REMOVE,
    RENEW,
    REPLACE,
    ROTATE,
    UPDATE,
)

REFERENCE = "docs/reference/setup.md"
CONFINE = "docs/routine/confine-setup.md"
RELEASED = REPOSITORY / "compat-tests/release/released/78f53708/setup"
DEPLOY_COMMANDS_MAX = 12
REPLACE_COMMANDS_MAX = 4
CLIENT_COMMANDS_MAX = 2
AS_APP = ". /etc/zookeeper-app/client.env\n"
JAVA_SHELL = "java -XX:TieredStopAtLevel=1 $CLIENT_JVMFLAGS -cp '/opt/zookeeper/lib/*' org.apache.zookeeper.ZooKeeperMain"


@contextmanager
def at_most(reader: Reader, commands: int, job: str) -> Iterator[None]:
    before = reader.commands
    yield
    if reader.commands - before > commands:
        raise Failure(f"{job} takes {reader.commands - before} commands; the limit is {commands}")


def expect_refusal(reader: Reader, host: str, command: str, reason: str) -> None:
    result = reader.lab.run(host, command)
    if result.code == 0 or reason not in result.output:
        raise Failure(f"{host}: {command}\nexpected a refusal with {reason!r}; exit code {result.code}:\n{result.output}")


def as_super(reader: Reader, command: str, host: str = "zk1") -> str:
    return reader.shell(host, f"oxkeeper cli -q --super {command}")


def deploy(reader: Reader) -> str:
    """Deploys the ensemble and the application `app`. Returns the session of a client that holds /app/lock."""
    for host in MEMBERS:
        reader.install(host)
    with at_most(reader, DEPLOY_COMMANDS_MAX, "the deployment"):
        reader.follow(with_setup.DEPLOY)

    with_setup.add_application(reader)
    return hold_lock(reader, "app", "app1")


def hold_lock(reader: Reader, name: str, host: str) -> str:
    create = f"create -e /{name}/lock owner auth::cdrwa"
    reader.lab.start(host, f". /etc/zookeeper-{name}/client.env; (echo {create}; sleep infinity) | oxkeeper cli -q")
    reader.wait_for("zk1", f"oxkeeper cli -q --super ls /{name}", "lock")
    return str(json.loads(reader.shell("zk1", f"oxkeeper session show /{name}/lock --json"))["session"]["id"])


def expect_lock(reader: Reader, owner: str, host: str) -> None:
    as_super(reader, "sync /", host)
    expect(f"ephemeralOwner = {owner}" in as_super(reader, "stat /app/lock", host), True, f"the lock's owner on {host} is the same")


def expect_backups(reader: Reader, host: str) -> None:
    reader.shell(host, "test -e /run/oxkeeper-backup.timer; systemctl start oxkeeper-backup")
    scrape = f"cd /etc/prometheus/oxkeeper; curl -fsS --cacert members-ca.pem --cert prometheus.pem https://{host}:7000/metrics"
    reader.wait_for("prometheus", f"{scrape} | grep -c '^oxkeeper_backup_verified_timestamp_seconds [1-9]'", "1")


def expect_closed_quotas(reader: Reader) -> None:
    """One quota is from our shell. The other has the open ACL of Apache's, which `check` finds and `apply` closes."""
    reader.shell("zk1", "printf '%s\\n' 'setquota -N 1000 /app' 'setquota -N 1000 /billing' | oxkeeper cli -q --super --stop-on-error")
    as_super(reader, "setAcl -R /zookeeper/quota/billing world:anyone:cdrwa")
    expect("/zookeeper/quota/billing has an open ACL" in reader.shell("zk1", "oxkeeper check"), True, "check warns of the quota")
    expect("protected /zookeeper/quota/billing/zookeeper_limits" in reader.shell("zk1", "oxkeeper setup apply"), True, "apply closes it")
    expect(reader.shell("zk1", "oxkeeper check").splitlines()[-1], "verdict: ready", "the verdict of check")

    for name in "app", "billing":
        limits = f"/zookeeper/quota/{name}/zookeeper_limits"
        for command in f"listquota /{name}", f"set {limits} count=1", f"delete {limits}", f"setAcl {limits} world:anyone:cdrwa":
            expect_refusal(reader, "app1", f"{AS_APP}oxkeeper cli -q {command}", "nsufficient permission")


def expect_help_after_mistakes(reader: Reader) -> None:
    expect_refusal(reader, "admin", "cd ensemble; oxkeeper setup zk1 zk2 zk3", "add --dir /root/ensemble")
    expect("zk3 keeps its bundle" in reader.shell("admin", "oxkeeper setup zk1 zk2"), True, "setup names the omitted host")
    for command in "check", "setup apply":
        expect_refusal(reader, "zk1", f"runuser -u nobody -- oxkeeper {command}", "Run the command as root")
    expect_refusal(reader, "zk1", "runuser -u nobody -- oxkeeper check", "verdict: unknown")
    expect_refusal(reader, "zk1", "OXKEEPER_AUTH=digest:super:old oxkeeper setup apply", "has not accepted the super user")

    reader.install("zk5")
    expect(reader.lab.run("admin", "scp -r ensemble/hosts/zk3 zk5:").code, 0, "the exit code of scp")
    expect("zk3 does not lead to this host" in reader.shell("zk5", "oxkeeper setup install zk3 --new-ensemble"), True, "a warning of the host")
    expect("delete /var/lib/zookeeper/initialize" in reader.shell("zk5", "oxkeeper setup install zk3"), True, "a warning of the earlier flag")
    expect(reader.shell("zk5", "stat -c %U /var/lib/zookeeper/{myid,initialize}").split(), ["zookeeper"] * 2, "the owners")
    reader.lab.destroy("zk5")


def expect_other_server_untouched(reader: Reader) -> None:
    """A server of another ensemble has the default address on a member's host, and would accept the ACLs of `apply`."""
    settings = "dataDir=/root/other clientPort=2181 clientPortAddress=127.0.0.1 admin.enableServer=false"
    settings += " authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
    reader.lab.start("zk1", f"printf '%s\\n' {settings} >other.cfg; echo $$ >other.pid; exec oxkeeper other.cfg")
    ask = "oxkeeper cli -q --server 127.0.0.1:2181 getAcl /"
    reader.wait_for("zk1", ask, "anyone")

    expect("server.3: " in reader.shell("zk1", "oxkeeper setup apply"), True, "apply reaches its own ensemble")
    for command in "oxkeeper setup apply --server 127.0.0.1:2181", "OXKEEPER_SERVER=127.0.0.1:2181 oxkeeper setup apply":
        expect_refusal(reader, "zk1", command, "nothing was changed")
    expect("anyone" in reader.shell("zk1", ask), True, "the other server's root is open")
    reader.shell("zk1", "kill -KILL $(cat other.pid)")


def with_certificate(reader: Reader, directory: str) -> str:
    """Copies an application's present key to app2. Returns a shell command there that logs in with it alone."""
    reader.shell("app2", f"mkdir {directory}")
    expect(reader.lab.run("admin", f"rsync -a --chown=root: ensemble/applications/{directory.split('.')[0]}/ app2:/root/{directory}").code, 0, "the copy")
    stores = f"-Dzookeeper.ssl.keyStore.location={directory}/client.pem -Dzookeeper.ssl.trustStore.location={directory}/members-ca.pem"
    return f"CLIENT_JVMFLAGS='-Dzookeeper.client.secure=true {stores}' timeout 20 oxkeeper cli -q --server zk1:2281"


def share_and_remove(reader: Reader) -> None:
    """`reports` reads a znode of `app` whose ACL had named only `app`. Then `app` is removed, and another takes its name."""
    old = with_certificate(reader, "app.1")
    reader.follow(APPLICATION, "Share znodes")
    reader.follow(APPLICATION, "Remove an application")
    reader.shell("admin", "oxkeeper setup application app")
    reader.follow(UPDATE)

    reports = with_certificate(reader, "reports")
    expect(reader.shell("app2", f"{reports} get /app/config"), "v1", "the shared znode")
    for command in "set /app/config v2", "ls /app":
        expect_refusal(reader, "app2", f"{reports} {command}", "nsufficient permission")

    reader.shell("app2", f"{with_certificate(reader, 'app.2')} create /app/open new")
    expect("new" in reader.lab.run("app2", f"{old.replace('timeout 20', 'timeout 2')} get /app/open").output.splitlines(), False, "the old certificate reads")
    listing = json.loads(reader.shell("zk1", "oxkeeper session --json"))
    expect([one for one in listing["sessions"] if "x509:CN=app" in one["identities"]], [], "the connections of the removed application")


def deploy_and_replace(reader: Reader) -> None:
    owner = deploy(reader)
    expect_refusal(reader, "zk1", "runuser -u zookeeper -- cat /etc/oxkeeper/super.auth", "Permission denied")
    expect_other_server_untouched(reader)
    expect_help_after_mistakes(reader)

    # The second application arrives with a changed setting. The first one's files get the names that `expect_isolation` uses.
    reader.shell("admin", "echo enforceQuota=true >>ensemble/zoo.cfg")
    reader.shell("zk1", "cp -r zk1 old-bundle")
    with_setup.add_application(reader, "billing", "app2")
    expect_refusal(reader, "zk1", "oxkeeper setup install old-bundle --replace", "not newer")
    reader.shell("app1", "etc=/etc/zookeeper-app; ln -s $etc/client.pem app.pem; ln -s $etc/jaas.conf app.jaas; ln -s $etc/members-ca.pem")
    journeys.expect_isolation(reader, hold_lock(reader, "billing", "app2"))
    expect_closed_quotas(reader)

    with_setup.admit_prometheus(reader)
    for page in APPLICATION, MONITORING:
        blocks = [block for block in Page.read(REPOSITORY / page).blocks if block.language == "console" and block.step]
        *steps, _check = [command for block in blocks for command in block.commands()]
        expect(sum(len(step.hosts) for step in steps) <= CLIENT_COMMANDS_MAX, True, f"{page} has at most two commands before its check")
    expect_backups(reader, "zk1")

    reader.lab.destroy("zk3")
    reader.install("zk3")
    with at_most(reader, REPLACE_COMMANDS_MAX, "the replacement"):
        reader.follow(REPLACE)
    expect_lock(reader, owner, "zk3")
    share_and_remove(reader)


def presented_certificates(reader: Reader) -> set[str]:
    show = "openssl s_client -connect $HOSTNAME:$port -cert /etc/zookeeper/host.pem </dev/null 2>/dev/null | openssl x509 -noout -serial"
    return {line for host in MEMBERS for line in reader.shell(host, f"for port in 2281 3888 7000 8080; do {show}; done").split()}


def restart_members(reader: Reader) -> None:
    for host in MEMBERS:
        reader.shell(host, "systemctl restart oxkeeper; oxkeeper status --wait --timeout 60")


def change(reader: Reader) -> None:
    """A lock outlasts a renewal, a rotation of the session secret, and changes of the members."""
    owner = deploy(reader)
    with_setup.admit_prometheus(reader)

    before = presented_certificates(reader)
    reader.follow(RENEW, steps=[1])
    reader.follow(UPDATE)
    reader.follow(RENEW, steps=[3, 4])
    expect((len(before), before & presented_certificates(reader)), (3, set()), "certificates, and those that are still presented")

    secret = reader.shell("zk1", "cat /etc/zookeeper/session.secret")
    for step in 1, 2, 3:
        reader.follow(ROTATE, steps=[step])
        reader.follow(UPDATE)
        if step == 2:
            restart_members(reader)
            reader.wait_for("zk1", "oxkeeper status | grep -c 'still have a password'", "0")
    reader.follow(ROTATE, steps=[4])
    expect(secret in reader.shell("admin", "cat ensemble/hosts/zk1/session.secret"), False, "the bundle has the old secret")

    reader.follow(ADD)
    expect_lock(reader, owner, "zk4")
    reader.shell("zk1", "oxkeeper setup install zk1 --replace; systemctl restart oxkeeper; oxkeeper status --wait --timeout 60")
    expect("zk4:2888" in reader.shell("zk1", "oxkeeper member list"), True, "zk4 is a member after an old bundle")
    reader.follow(REMOVE)
    expect_lock(reader, owner, "zk1")


def lose_two_hosts(reader: Reader) -> None:
    """Two wiped hosts get their bundles while the third is down. They must not begin a tree."""
    with_setup.deploy(reader)
    as_super(reader, "create /kept")
    reader.shell("zk1", "oxkeeper status --wait; systemctl stop oxkeeper")
    for host in "zk2", "zk3":
        reader.lab.destroy(host)
        with_setup.prepare_host(reader, host)
        reader.shell(host, "systemctl start oxkeeper")

    for host in "zk2", "zk3":
        reader.wait_for(host, "oxkeeper 4lw srvr", "not currently serving")
    expect_refusal(reader, "zk2", "oxkeeper setup apply --timeout 5", "nothing was changed")

    reader.shell("zk1", "oxkeeper recover --yes; systemctl start oxkeeper; oxkeeper status --wait --timeout 60")
    expect(as_super(reader, "ls /", "zk3"), "[kept, zookeeper]", "the tree")


def restore_with_other_names(reader: Reader) -> None:
    """All hosts are lost, and only one new host has an old name. The application keeps its files."""
    with_setup.deploy(reader)
    with_setup.add_application(reader)
    reader.shell("zk1", "oxkeeper backup /etc/zookeeper/zoo.cfg /mnt/backup/last --server localhost")
    for host in MEMBERS:
        reader.lab.destroy(host)

    reader.shell("admin", "for change in zk4 zk5 'zk2 --remove' 'zk3 --remove'; do oxkeeper setup member $change; done")
    for host in "zk1", "zk4", "zk5":
        with_setup.prepare_host(reader, host)
    reader.shell("zk4", "oxkeeper restore /mnt/backup/last /etc/zookeeper/zoo.cfg --replace")
    for host in "zk4", "zk1", "zk5":
        reader.shell(host, "systemctl start oxkeeper")

    expect("3 of 3 voters" in reader.shell("zk5", "oxkeeper status --wait --timeout 60").splitlines()[-1], True, "all members serve")
    expect(reader.shell("app1", f"{AS_APP}oxkeeper cli -q --server zk5:2281 get /app/config"), "v1", "the application's znode")


def change_ca(reader: Reader) -> None:
    owner = deploy(reader)
    reader.follow(REFERENCE, "Replace a password or a CA", on="admin")
    for step in "true", "mv next.key ensemble/ca/members.key", "sed -i '1,/END CERT/d' ensemble/ca/members.pem":
        reader.shell("admin", f"{step}; oxkeeper setup")
        reader.follow(UPDATE)
        reader.follow(APPLICATION, steps=[3])
        expect(reader.shell("zk1", "oxkeeper check").splitlines()[-1], "verdict: ready", "the verdict of check")
    expect_lock(reader, owner, "zk1")

    reader.shell("admin", "openssl rand -hex 16 >ensemble/secrets/super.password; oxkeeper setup")
    reader.follow(UPDATE, steps=[1, 2])
    for host in MEMBERS:
        reader.shell(host, "oxkeeper reload --pid $(cat /run/oxkeeper.pid)")
    expect(as_super(reader, "get /app/config"), "v1", "a znode, with the super user's new password")

    restart_members(reader)
    expect(reader.shell("app1", f"{AS_APP}oxkeeper cli -q get /app/config"), "v1", "the application's znode")


def renew_after_expiry(reader: Reader) -> None:
    """The members have restarted with expired certificates, so none serves."""
    with_setup.deploy(reader)
    for host in MEMBERS:
        request = f"openssl req -new -key {host}.pem -subj /CN={host} -addext subjectAltName=DNS:{host},DNS:localhost"
        sign = "openssl x509 -req -days -1 -copy_extensions copy -CA ../../ca/members.pem -CAkey ../../ca/members.key 2>/dev/null"
        expired = reader.shell("admin", f"cd ensemble/certificates/hosts; openssl pkey -in {host}.pem; {request} | {sign}")
        reader.shell(host, f"echo '{expired}' >/etc/zookeeper/host.pem; systemctl restart oxkeeper")
    expect_refusal(reader, "zk1", "oxkeeper status --wait --timeout 3", "expired")

    reader.follow(RENEW, steps=[1])
    reader.follow(UPDATE, values={"setup install": "setup install --replace"})
    reader.shell("zk1", "oxkeeper status --wait --timeout 60")


def confine(reader: Reader) -> None:
    """A directory and bundles of release 1.4.0, whose application `billing` holds a lock throughout."""
    reader.shell("admin", "true")
    shutil.copytree(RELEASED, reader.lab.roots()["admin"] / "root/ensemble")
    reader.follow(with_setup.DEPLOY, steps=[2, 3, 4, 5])
    reader.shell("app1", "useradd billing")
    reader.follow(APPLICATION, steps=[3], values={"=app": "=billing", "/app/": "/billing/", "-app": "-billing"})
    as_super(reader, "setAcl /billing sasl:billing:cdrwa")
    owner = hold_lock(reader, "billing", "app1")
    as_billing = ". /etc/zookeeper-billing/client.env; oxkeeper cli -q"

    def update() -> str:
        """Returns what the last two steps print."""
        reader.follow(UPDATE, steps=[1])
        return "".join(reader.shell(host, f"oxkeeper setup install {host}") for host in MEMBERS) + reader.lab.run("zk1", "oxkeeper setup apply").output

    def expect_root(is_open: bool) -> None:
        expect("anyone" in as_super(reader, "getAcl /"), is_open, "whether / is open")

    reader.follow(CONFINE, steps=[1])
    reader.shell("admin", "oxkeeper setup application search")
    update()
    expect("only observes" in reader.shell("zk1", "oxkeeper status"), True, "status says that the members observe")
    as_super(reader, "create /search/index")
    as_super(reader, "create /search/private")
    reader.shell("app1", f"{as_billing} get /search/index")
    reader.follow(CONFINE, steps=[2, 3])
    update()
    expect_root(False)

    # One host keeps observing, while the directory already drops SASL.
    reader.follow(CONFINE, steps=[4])
    reader.follow(UPDATE, steps=[1, 2])
    reader.shell("zk3", "sed -i s/=enforce/=observe/ /etc/zookeeper/zoo.cfg")
    reader.follow(CONFINE, steps=[6])
    update()
    said = update()
    expect((said.count("stays true, because server.3 is not known"), "no znode above a subtree was opened" in said), (3, True), said)
    expect_root(False)

    reader.shell("zk3", "sed -i s/=observe/=enforce/ /etc/zookeeper/zoo.cfg")
    update()
    expect_root(True)
    reader.follow(CONFINE, steps=[5])
    reader.shell("app1", f"{as_billing} get /search/index")
    expect_refusal(reader, "app1", f"{as_billing} get /search/private", "nsufficient permission")

    expect("needs a restart to change sessionRequireClientSASLAuth" in update(), True, "the requirement is dropped")
    restart_members(reader)
    expect("lock" in reader.shell("app2", f"{with_certificate(reader, 'billing')} ls /billing"), True, "the certificate alone logs in")
    expect(f"ephemeralOwner = {owner}" in as_super(reader, "stat /billing/lock"), True, "the lock's owner is the same")

    # The way back to Java.
    advice = reader.lab.run("zk1", "oxkeeper check --for-java 3.9").output
    expect([text in advice for text in ("ignores confinement.mode", "require SASL", "close the ancestors")], [True] * 3, advice)
    reader.shell("admin", "sed -i s/=enforce/=off/ ensemble/zoo.cfg; echo sessionRequireClientSASLAuth=true >>ensemble/zoo.cfg; oxkeeper setup")
    update()
    expect_root(False)
    advice = reader.lab.run("zk1", "oxkeeper check --for-java 3.9").output
    expect("confinement" in advice or "To prevent it" in advice, False, advice)


def java_member(reader: Reader) -> None:
    """The hosts turn off confinement, and the secret by the steps of the manual. Then zk3 runs Java, also as the leader."""
    owner = deploy(reader)

    def on_members(command: str) -> None:
        for host in MEMBERS:
            reader.shell(host, f"cd /etc/zookeeper; {command}")
        reader.shell("zk1", "oxkeeper reload --all")

    on_members("echo zookeeper >>session.secret")
    on_members("sed -i '1{h;d};2G' session.secret")
    restart_members(reader)
    reader.wait_for("zk1", "oxkeeper status | grep -c 'still have a password'", "0")
    on_members("sed -i -e /^session.secretFile/d -e s/=enforce/=off/ zoo.cfg")
    expect(json.loads(reader.shell("zk3", "oxkeeper setup install zk3 --json"))["changed"], [], "what the bundle changes")

    reader.shell("zk3", "sed -i /^metricsProvider/d /etc/zookeeper/zoo.cfg")
    reader.shell("zk3", "sed -n s/^JVMFLAGS=/JAVA_TOOL_OPTIONS=/p /etc/default/oxkeeper >/etc/default/zookeeper")
    reader.follow(GO_BACK, on="zk3")
    expect(reader.shell("zk3", "ps -u zookeeper -o comm="), "java", "the server on zk3")
    expect_lock(reader, owner, "zk3")

    reader.shell("zk2", "systemctl stop oxkeeper")
    reader.wait_for("app1", f"{AS_APP}oxkeeper cli -q --server zk3:2281 set /app/config v2 && echo done", "done")
    reader.wait_for("app1", f"{AS_APP}{JAVA_SHELL} -server zk1:2281,zk3:2281 -waitforconnection get /app/config", "\nv2\n")


# The name, the way to install, and the procedure. The longest come first.
Journeys = dict[str, tuple[str | None, Callable[[Reader], None]]]
IN_CI: Journeys = {"setup/change": (None, change), "setup/deploy-and-replace": (None, deploy_and_replace)}
SLOW: Journeys = {
    "setup/package": (PACKAGE, deploy_and_replace),
    "setup/source": (WITHOUT_PACKAGE, deploy_and_replace),
    "setup/java-member": (None, java_member),
    "setup/confine": (None, confine),
    "setup/change-ca": (None, change_ca),
    "setup/lose-two-hosts": (None, lose_two_hosts),
    "setup/restore-with-other-names": (None, restore_with_other_names),
    "setup/renew-after-expiry": (None, renew_after_expiry),
}
