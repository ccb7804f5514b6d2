"""The pages for an outside CA and for people's logins, as printed, and what these certificates must not allow."""

import json
import shlex
from collections.abc import Callable

import with_setup
from journeys import OBSERVER
from procedures import MEMBERS, expect
from reader import Reader
from setup_journeys import (
    AS_APP,
    as_super,
    expect_lock,
    expect_refusal,
    hold_lock,
    restart_members,
)
from with_setup import APPLICATION, DEPLOY, UPDATE

OWN_CA = "docs/deploy/own-ca.md"
PEOPLE = "docs/deploy/people.md"
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
SIGN = "openssl x509 -req -days 30 -copy_extensions copy -CA issuing.pem -CAkey issuing.key"


def create_company_ca(reader: Reader) -> None:
    """A root, and an intermediate CA that signs."""
    usage = "-addext keyUsage=critical,keyCertSign"
    reader.shell("admin", f"openssl req -x509 {NEW_KEY} {usage} -subj /O=Company/CN=Root -keyout root.key -out company-ca.pem")
    issuer = "-CA company-ca.pem -CAkey root.key"
    reader.shell("admin", f"openssl req -x509 {NEW_KEY} {usage} -subj /O=Company/CN=Issuing {issuer} -keyout issuing.key -out issuing.pem")


def sign_requests(reader: Reader) -> None:
    """The CA changes each subject, as the page allows."""
    sign = f"{SIGN} -in $request -subj /O=Company/CN=$name | cat - issuing.pem >signed/$name.pem"
    reader.shell("admin", f"rm -rf signed; mkdir signed; for request in ensemble/requests/*.csr; do name=$(basename $request .csr); {sign}; done")


def expect_company_certificates(reader: Reader) -> None:
    expect(reader.shell("admin", "find ensemble -name '*.csr'"), "", "the requests that are left")
    for host in MEMBERS:
        connect = f"openssl s_client -connect {host}:2281 -cert /etc/zookeeper-app/client.pem </dev/null 2>/dev/null"
        expect("Issuing" in reader.shell("app1", f"{connect} | openssl x509 -noout -issuer"), True, f"{host} presents the company's certificate")
    expect("Issuing" in reader.shell("app1", "openssl x509 -noout -issuer -in /etc/zookeeper-app/client.pem"), True, "so does the application")
    expect(reader.shell("app1", f"{AS_APP}oxkeeper cli -q get /app/config"), "v1", "the application's znode")


def expect_no_member(reader: Reader, subject: str) -> None:
    """app2 gets a certificate of the company with this subject, the name of zk3 and its own, and both purposes."""
    extensions = "-addext subjectAltName=DNS:zk3,DNS:app2,DNS:localhost -addext extendedKeyUsage=serverAuth,clientAuth"
    issue = f"openssl req -new {NEW_KEY} -subj {subject} {extensions} -keyout other.key | {SIGN} -out other.pem"
    reader.shell("admin", issue)
    trusted = reader.shell("admin", "cat company-ca.pem ensemble/ca/members.pem")
    reader.shell("app2", f"echo {shlex.quote(reader.shell('admin', 'cat other.key other.pem issuing.pem'))} >app.pem")
    reader.shell("app2", f"echo {shlex.quote(trusted)} >members-ca.pem")

    stores = "-Dzookeeper.ssl.keyStore.location=app.pem -Dzookeeper.ssl.trustStore.location=members-ca.pem"
    shell = f"CLIENT_JVMFLAGS='-Dzookeeper.client.secure=true {stores}' oxkeeper cli -q --server zk1:2281"
    for command in "get /app/config", "create /new":
        expect_refusal(reader, "app2", f"{shell} {command}", "nsufficient permission")
    for url in "zk1:8080/commands/ruok", "zk1:7000/metrics":
        expect_refusal(reader, "app2", f"curl -fsS --cacert members-ca.pem --cert app.pem https://{url}", "alert")

    observer = OBSERVER.replace("app1", "app2")
    reader.shell("app2", f"rm -rf observer; printf %s {shlex.quote(observer)} >observer.cfg; oxkeeper init observer.cfg --myid 9")
    reader.shell("app2", "oxkeeper server observer.cfg >observer.log 2>&1 & echo $! >observer.pid")
    for host in MEMBERS:
        reader.wait_for(host, "grep 'election port.*10.0.0.9' /var/log/journal/oxkeeper", "no trusted CA")
    reader.wait_for("app2", "oxkeeper 4lw localhost 2182 srvr", "not currently serving")
    reader.shell("app2", "kill $(cat observer.pid); ! grep -r /app/config observer")


def own_ca_from_the_start(reader: Reader) -> None:
    create_company_ca(reader)
    reader.follow(DEPLOY, steps=[1])
    reader.follow(OWN_CA, steps=[1])
    reader.shell("admin", "oxkeeper setup application app")
    sign_requests(reader)
    reader.follow(OWN_CA, steps=[4, 5])
    reader.follow(DEPLOY, steps=[2, 3, 4, 5, 6])

    reader.shell("app1", "useradd app")
    reader.follow(APPLICATION, steps=[3, 4])
    expect_company_certificates(reader)
    expect_no_member(reader, "/CN=zk3")


def own_ca_later(reader: Reader) -> None:
    """The ensemble runs, and its application has a znode whose ACL names only its certificate. Then the certificates are renewed."""
    create_company_ca(reader)
    with_setup.deploy(reader)
    with_setup.add_application(reader)
    without_sasl = f"{AS_APP}CLIENT_JVMFLAGS+=' -Dzookeeper.sasl.client=false' oxkeeper cli -q"
    reader.shell("app1", f"{without_sasl} create /app/config/private mine auth::cdrwa")
    expect("sasl" in as_super(reader, "getAcl /app/config/private"), False, "the ACL names more than the certificate")

    def update() -> None:
        reader.follow(UPDATE)
        reader.follow(APPLICATION, steps=[3])

    reader.follow(OWN_CA, steps=[1])
    update()
    owner = hold_lock(reader, "app", "app1")
    for _ in "first", "renewal":
        sign_requests(reader)
        reader.follow(OWN_CA, steps=[4, 5])
        update()
        expect_company_certificates(reader)
        expect(reader.shell("app1", f"{without_sasl} get /app/config/private"), "mine", "a znode whose ACL had only the old subject")
        reader.shell("admin", "oxkeeper setup renew")

    restart_members(reader)
    reader.wait_for("zk1", "oxkeeper session show /app/lock", "10.0.0.8")
    expect_lock(reader, owner, "zk1")
    expect_no_member(reader, "/O=Company/CN=hosts-zk3")


def people(reader: Reader) -> None:
    with_setup.deploy(reader)
    with_setup.add_application(reader)
    owner = hold_lock(reader, "app", "app1")
    reader.follow(PEOPLE, steps=[1])
    reader.follow(UPDATE)
    reader.follow(PEOPLE, steps=[3])
    reader.follow(PEOPLE, steps=[4], on="admin", values={"-out bob.p12": "-out bob.p12 -passout pass:typed"})

    # Each directory may lie anywhere.
    for name in "alice", "bob":
        expect(reader.lab.run("admin", f"rsync -a --chown=root: ensemble/people/{name}/ app2:/root/{name}").code, 0, "the copy")
    alice, bob = (f". {name}/client.env; cd /; timeout 30 oxkeeper" for name in ("alice", "bob"))

    expect(owner in reader.shell("app2", f"{bob} session"), True, "the reader sees the application's session")
    reader.shell("app1", f"{AS_APP}oxkeeper cli -q --server zk1:2281 get /app/config")
    top = reader.shell("app2", f"{bob} top --once")
    expect(("10.0.0.8" in top, "warning" in top), (True, False), f"the reader sees the application in top:\n{top}")
    expect(reader.shell("app2", f"{bob} cli -q get /app/config"), "v1", "the protected znode")
    expect("CN=app" in reader.shell("app2", f"{bob} cli -q getAcl /app/config"), True, "the reader sees its ACL")
    reader.shell("app2", "curl -fsS --cacert bob/members-ca.pem --cert bob/client.pem https://zk1:8080/")

    as_super(reader, "create /app/open x world:anyone:cdrwa")
    before = as_super(reader, "stat /app/open"), as_super(reader, "config"), json.loads(reader.shell("zk1", "oxkeeper status --json"))["leader"]
    for change in "set /app/open y", "delete /app/open", "create /app/open/new", "create -e /new", "setAcl /app/open world:anyone:r", "set /app/config y":
        expect_refusal(reader, "app2", f"{bob} cli -q {change}", "nsufficient permission")
    for change in f"session expire {owner}", "reload --all", f"move-leader {before[2] % 3 + 1}", "log-level debug":
        expect_refusal(reader, "app2", f"{bob} {change}", "Not authorized")
    expect_refusal(reader, "app2", f"{bob} member remove 3", "NoAuth")
    after = as_super(reader, "stat /app/open"), as_super(reader, "config"), json.loads(reader.shell("zk1", "oxkeeper status --json"))["leader"]
    expect(after, before, "the znode, the members and the leader")
    expect_lock(reader, owner, "zk1")

    reader.shell("app2", f"{alice} cli -q set /app/config v2")
    reader.shell("app2", f"{alice} reload --all")
    listing = reader.shell("admin", "oxkeeper setup list")
    expect([name in listing for name in ("alice", "bob", "app")], [True] * 3, listing)

    reader.lab.start("app2", ". bob/client.env; (echo get /app/config; sleep infinity) | oxkeeper cli -q")
    reader.wait_for("zk1", "oxkeeper session", "10.0.0.9")
    reader.shell("admin", "oxkeeper setup person bob --remove")
    reader.follow(UPDATE)
    reader.wait_for("zk1", "oxkeeper session | grep -c 10.0.0.9", "0")
    for command in "cli -q get /app/config", "session":
        expect(reader.lab.run("app2", f"{bob.replace('30', '3')} {command}").code != 0, True, f"the removed reader's {command} fails")
    expect(reader.shell("app2", f"{alice} cli -q get /app/config"), "v2", "what the operator still reads")


JOURNEYS: dict[str, Callable[[Reader], None]] = {"own-ca": own_ca_from_the_start, "own-ca-later": own_ca_later, "people": people}
