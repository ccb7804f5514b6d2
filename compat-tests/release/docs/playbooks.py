"""The playbooks in conf/ansible on an ensemble that `oxkeeper setup` has founded: their page as printed, and their guards."""

import json
from collections.abc import Callable

import controller
from controller import (
    LOG,
    expect_failure,
    expect_no_change,
    play,
    restarts,
    servers,
    write,
)
from lab import ADDRESSES, REPOSITORY
from procedures import MEMBERS, expect
from reader import Reader
from setup_journeys import (
    as_super,
    at_most,
    expect_lock,
    hold_lock,
    presented_certificates,
)

PAGE = "docs/deploy/ansible.md"
JOB_COMMANDS_MAX = 4
ENVIRONMENT = "/etc/default/oxkeeper"


def leader(reader: Reader) -> str:
    return f"zk{json.loads(reader.shell('zk1', 'oxkeeper status --json'))['leader']}"


def follow(reader: Reader, section: str) -> str:
    """Returns the output of the section's playbook."""
    reader.shell("admin", f"rm -f {LOG}")
    with at_most(reader, JOB_COMMANDS_MAX, section):
        reader.follow(PAGE, section)
    return reader.shell("admin", f"cat {LOG}")


def deploy(reader: Reader) -> str:
    """Returns the session of a client that holds /app/lock."""
    follow(reader, "Deploy")
    reader.shell("app1", "useradd app")
    before = servers(reader)
    follow(reader, "Add an application")
    expect(servers(reader), before, "the servers after a new application")
    return hold_lock(reader, "app", "app1")


def expect_no_secrets(reader: Reader, output: str) -> None:
    secrets = reader.shell("admin", "cat ensemble/secrets/* | grep -v '^#'; sed -n 2p ensemble/hosts/zk1/host.pem").split()
    # The second text is the beginning of a gzip archive in base64.
    expect([secret for secret in [*secrets, "H4sI"] if secret in output], [], "secrets in Ansible's output")
    for host in MEMBERS:
        expect(reader.shell(host, "find /tmp /root -name super.auth"), "", f"copies of the bundle on {host}")


def quick(reader: Reader) -> None:
    controller.prepare(reader)
    follow(reader, "Deploy")
    for host in MEMBERS:
        reader.shell(host, "systemctl is-enabled oxkeeper; systemctl is-active oxkeeper-backup.timer")
    expect("anyone" in as_super(reader, "getAcl /zookeeper"), False, "/zookeeper is open")
    expect_no_change(reader, "deploy.yml")


def build_package(reader: Reader) -> None:
    """A Debian package with the real scripts, whose program differs from the running one by a byte at its end."""
    write(reader, "admin", "package/DEBIAN/control", "Package: oxkeeper\nVersion: 99\nArchitecture: all\nMaintainer: test\nDescription: test\n")
    write(reader, "admin", "package/DEBIAN/postinst", (REPOSITORY / "conf/debian/postinst").read_text(encoding="utf-8"))
    reader.shell("admin", "install -D -s /opt/oxkeeper package/usr/bin/oxkeeper; echo >>package/usr/bin/oxkeeper")
    reader.shell("admin", "chmod 755 package/DEBIAN{,/postinst}; dpkg-deb -Znone --build package oxkeeper.deb")


def pages(reader: Reader) -> None:
    """One client holds a lock throughout."""
    controller.prepare(reader, is_pipelined=False)
    owner = deploy(reader)
    expect_no_change(reader, "update.yml")

    running, certificates = servers(reader), presented_certificates(reader)
    reader.shell("admin", "sed -i '1a verbosity=3' .ansible.cfg")
    expect_no_secrets(reader, follow(reader, "Renew the certificates"))
    reader.shell("admin", "sed -i /^verbosity/d .ansible.cfg")
    expect((servers(reader), certificates & presented_certificates(reader)), (running, set()), "the servers, and their old certificates")

    last = leader(reader)
    order = restarts(follow(reader, "Restart"))
    expect((sorted(order), order[-1]), (MEMBERS, last), "the restarted members, and the last of them")

    build_package(reader)
    follow(reader, "Upgrade")
    for host in MEMBERS:
        reader.shell(host, "dpkg -s oxkeeper; test ! -L /usr/bin/oxkeeper -a /usr/bin/oxkeeper -ef /proc/$(cat /run/oxkeeper.pid)/exe")
    expect_no_change(reader, "upgrade.yml -e package_file=oxkeeper.deb")
    expect_lock(reader, owner, "zk1")

    secret = reader.shell("zk1", "grep -v '^#' /etc/zookeeper/session.secret")
    expect(sorted(restarts(follow(reader, "Rotate the session secret"))), MEMBERS, "the restarts of a rotation")
    for host in MEMBERS:
        expect(secret in reader.shell(host, "cat /etc/zookeeper/session.secret"), False, f"{host} has the old secret")
        reader.shell(host, "systemctl restart oxkeeper; oxkeeper status --wait --timeout 60")
    reader.wait_for("zk1", "oxkeeper session show /app/lock", "10.0.0.8")
    expect_lock(reader, owner, "zk1")


def refuse_mistakes(reader: Reader) -> None:
    expect_failure(reader, "deploy.yml", "has no bundles")
    reader.shell("admin", "oxkeeper setup zk1 zk2 zk3")
    expect_failure(reader, "deploy.yml --check", "no dry run")
    expect_failure(reader, "deploy.yml -i zk1, --limit zk1", "Omit --limit")
    expect_failure(reader, "update.yml -e install_options=--new-ensemble", "takes only")
    expect_failure(reader, "upgrade.yml -e package_file=missing.deb", "Name a .deb or .rpm file")

    # The inventory's port is closed.
    write(reader, "admin", "inventory", "zk3 ansible_port=2223\n")
    expect_failure(reader, "deploy.yml -i inventory", "UNREACHABLE")
    reader.shell("zk1", "test ! -e /etc/oxkeeper/bundle.json")
    expect_failure(reader, "update.yml", "No member has data")


def restart_only_those_that_need_it(reader: Reader) -> None:
    last = leader(reader)
    first, other = (host for host in MEMBERS if host != last)
    reader.shell(last, "echo initLimit=11 >>/etc/zookeeper/zoo.cfg; sed -i /^initLimit=10/d /etc/zookeeper/zoo.cfg")
    reader.shell(first, f"""echo 'SERVER_JVMFLAGS="-Djute.maxbuffer=2000000 \\\n  -Dzookeeper.snapCount=90000"' >>{ENVIRONMENT}""")
    reader.shell(other, f"echo '# JVMFLAGS=-Dcomment' >>{ENVIRONMENT}")
    expect(restarts(play(reader, "restart.yml")), [first, last], "the restarts after changes on two hosts")

    reader.shell(first, f"touch {ENVIRONMENT}")
    reader.shell(other, "cp /opt/oxkeeper /usr/bin/new; mv /usr/bin/new /usr/bin/oxkeeper")
    expect(restarts(play(reader, "restart.yml")), [other], "the restarts after a new program")
    expect_no_change(reader, "restart.yml")


def stop_and_resume(reader: Reader) -> None:
    """The second member in the order has a warning, and later the ensemble can spare no member."""
    last = leader(reader)
    first, second = (host for host in MEMBERS if host != last)
    reader.shell(second, "echo tikTime=1 >>/etc/zookeeper/zoo.cfg")
    reader.shell("admin", "sed -i s/^syncLimit=5/syncLimit=6/ ensemble/zoo.cfg; mv ensemble moved; oxkeeper setup --dir moved")

    before = servers(reader)
    result = reader.lab.run("admin", f"ansible-playbook {controller.PLAYBOOKS}/update.yml -e ensemble_dir=moved")
    expect((result.code != 0, "\nwarning: " in result.output, "tikTime" in result.output), (True, True, True), result.output)
    expect([host for host, server in servers(reader).items() if server != before[host]], [first], "the restarts before the failure")

    reader.shell("admin", "mv moved ensemble")
    routes = f"for peer in {ADDRESSES[second]} {ADDRESSES[last]}; do ip route $verb blackhole $peer; done"
    reader.shell(first, f"verb=add; {routes}")
    reader.wait_for(last, "oxkeeper status", "2 of 3 voters are synced")
    expect_failure(reader, "restart.yml -e 'accept_warnings=true wait_seconds=3'", f"server.{second[-1]} cannot stop")
    reader.shell(first, f"verb=delete; {routes}; oxkeeper status --wait --timeout 60")

    expect(sorted(restarts(play(reader, "update.yml -e accept_warnings=true"))), sorted([second, last]), "the remaining restarts")
    reader.shell(second, "sed -i /^tikTime/d /etc/zookeeper/zoo.cfg")


def replace(reader: Reader, host: str) -> None:
    reader.lab.destroy(host)
    controller.admit(reader, host)
    reader.shell("admin", "for socket in .ansible/cp/*; do ssh -O exit -S $socket any || true; done")


def guards(reader: Reader) -> None:
    controller.prepare(reader)
    refuse_mistakes(reader)
    owner = deploy(reader)
    restart_only_those_that_need_it(reader)
    stop_and_resume(reader)

    # A conflict on the first host keeps the bundles from the others.
    reader.shell("zk1", "echo maxClientCnxns=70 >>/etc/zookeeper/zoo.cfg")
    reader.shell("admin", "echo maxClientCnxns=80 >>ensemble/zoo.cfg; oxkeeper setup")
    before = controller.files(reader)
    expect_failure(reader, "update.yml", "\n  maxClientCnxns in /etc/zookeeper/zoo.cfg")
    expect(controller.files(reader), before, "the files after a conflict")
    expect_no_secrets(reader, play(reader, "update.yml -vvv -e install_options=--replace"))

    replace(reader, "zk3")
    play(reader, "update.yml")
    reader.shell("zk3", "systemctl is-enabled oxkeeper; systemctl is-active oxkeeper-backup.timer")
    expect_lock(reader, owner, "zk3")

    # Two hosts are wiped, and the third is down and has not even mounted its data.
    reader.shell("zk3", "systemctl stop oxkeeper; mkdir /var/lib/away; mv /var/lib/zookeeper/* /var/lib/away")
    for host in "zk1", "zk2":
        replace(reader, host)
    expect_failure(reader, "deploy.yml", "No member has data")

    reader.shell("zk3", "rm -r /var/lib/zookeeper/*; mv /var/lib/away/* /var/lib/zookeeper")
    result = reader.lab.run("admin", f"ansible-playbook {controller.PLAYBOOKS}/deploy.yml -e 'wait_seconds=3 accept_warnings=true'")
    expect((result.code != 0, "has not become healthy" in result.output), (True, True), result.output)
    for host in "zk1", "zk2":
        reader.wait_for(host, "test ! -e /var/lib/zookeeper/initialize && oxkeeper 4lw srvr", "not currently serving")


JOURNEYS: dict[str, Callable[[Reader], None]] = {"deploy": quick, "pages": pages, "guards": guards}
