"""operations.py HELM OXKEEPER WORK [SCENARIO]...: the procedures of docs/reference/helm-chart.md on the model cluster.

run.sh starts this in new namespaces, and reads the PASS and FAIL lines.
"""

import os
import re
import secrets
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from cluster import CHART, NAME
from harness import outsider
from release import OXKEEPER, WORK, Release, certificate, main

BACKUPS = "backup.claimName=backups"
START = "restore.backup=,restore.until="
# Long enough for a wrong election to show.
OBSERVE_SECONDS = 5
GENERATED = f"{NAME}-generated-session"


def now() -> str:
    return datetime.now(UTC).isoformat(timespec="milliseconds")


def back_up(zk: Release) -> Path:
    assert zk.cluster.run_job("backup", zk.cluster.cron_job) == 0, "the backup has failed"
    return max((zk.cluster.work / "backups" / NAME).glob("backup-*"))


def damage(backup: Path) -> None:
    log = max(backup.glob("version-2/log.*"), key=lambda file: file.stat().st_size)
    content = bytearray(log.read_bytes())
    content[40] ^= 1
    log.write_bytes(content)


def fail_after_the_check(zk: Release, backup: Path) -> None:
    """A restore of a backup that is damaged only after the first job has tried it."""
    damage(backup)
    manifests = zk.cluster.render(*zk.values, f"restore.backup={backup.name}")
    zk.cluster.apply(manifests)
    job = next(one for one in manifests if one["metadata"]["name"] == f"{NAME}-restore")
    assert zk.cluster.run_job("restore", job["spec"]["template"]) != 0 and "has failed" in zk.run(0, "cat /data/restore.log")


def lose_volumes(zk: Release, *ordinals: int) -> None:
    zk.cluster.delete(*ordinals)
    for ordinal in ordinals:
        shutil.rmtree(zk.cluster.work / f"data-{NAME}-{ordinal}")


def observe(zk: Release, what: str) -> None:
    end = time.monotonic() + OBSERVE_SECONDS
    zk.cluster.wait("the time is up", lambda: bool(zk.cluster.ready) or time.monotonic() > end)
    assert not zk.cluster.ready, what


@contextmanager
def lock_owner(zk: Release) -> Iterator[str]:
    """Yields the session id of a client outside the pods that owns /app/lock/owner."""
    zk.run(0, "oxkeeper cli -q create -p /app/lock")
    client = zk.client()
    try:
        assert client.stdin
        print("create -e /app/lock/owner", file=client.stdin, flush=True)
        zk.cluster.wait("the lock is taken", lambda: zk.cluster.execute(0, "oxkeeper", "cli", "stat", "/app/lock/owner").returncode == 0)
        yield re.findall(r"ephemeralOwner = (\w+)", zk.run(0, "oxkeeper cli -q stat /app/lock/owner"))[0]
    finally:
        client.kill()
        client.wait()


def keeps_the_session(zk: Release, session: str, step: str) -> None:
    def is_connected() -> bool:
        return any(re.search(rf"{session} +\d", zk.cluster.execute(ordinal, "oxkeeper", "session").stdout) for ordinal in zk.cluster.pods)

    zk.cluster.wait("the client is connected", is_connected)
    zk.passed(step)


def expect_root(zk: Release, permissions: str) -> None:
    assert (acl := zk.run(0, "oxkeeper cli -q getAcl /").split()) == ["'world,'anyone", ":", permissions], acl


def has_session_secret(zk: Release) -> bool:
    return "session.secretFile" in zk.run(0, "cat /conf/zoo.cfg")


def incident(zk: Release) -> None:
    """The commands for an emergency, where only the super user has permissions."""
    follower = next(ordinal for ordinal in zk.cluster.pods if "Mode: follower" in zk.run(ordinal, "oxkeeper 4lw srvr"))

    def says(command: str, *expected: str) -> None:
        """On a busy machine, a member may respond too late for one attempt."""
        def attempt() -> bool:
            done = zk.cluster.execute(follower, "oxkeeper", *command.split())
            is_right = done.returncode == 0 and all(text in done.stdout for text in expected) and "left out" not in done.stdout
            if not is_right:
                print(f"`{command}` exits with {done.returncode}: {done.stdout!r}")
            return is_right

        zk.cluster.wait(f"`{command}` succeeds", attempt)

    with lock_owner(zk) as session:
        zk.run(0, "oxkeeper cli -q setAcl -R / sasl:nobody:cdrwa")
        says("status", "healthy")
        says("session", session)
        says("session show /app/lock", session)
        says("rebalance --dry-run", "would close")

        def is_freed() -> bool:
            zk.cluster.execute(follower, "oxkeeper", "session", "expire", session)
            return "owner" not in zk.run(follower, "oxkeeper cli -q ls /app/lock")

        zk.cluster.wait("`session expire` frees the lock", is_freed)
    says("session block 10.99.0.7", "blocked 10.99.0.7")
    says("session unblock 10.99.0.7")

    for ordinal in zk.cluster.pods:
        zk.run(ordinal, "sed -i -e '$a maxClientCnxns=500' -e '/^maxClientCnxns/d' /conf/zoo.cfg")
    says("reload --all --dry-run", *(f"server.{id}: would change maxClientCnxns" for id in (1, 2, 3)))
    says("reload --all")
    assert all("maxClientCnxns=500" in zk.run(ordinal, "oxkeeper 4lw conf") for ordinal in zk.cluster.pods)
    says(f"reload --pid {zk.cluster.pods[follower].process.pid}", "nothing has changed")
    says("cli -q find /app -empty -older 0s -delete", "/app/lock")
    says("move-leader", "is the leader now")
    zk.passed("incident")


def secure(zk: Release) -> None:
    zk.cluster.secrets |= {"tls": certificate("clients"), "quorum": certificate("members")}
    zk.cluster.secrets["session"] = {"session.secret": secrets.token_hex(32).encode()}
    zk.values += ["tls.secretName=tls,tls.quorumSecretName=quorum,session.secretName=session"]


def keeps_outsiders_out(zk: Release) -> None:
    pod = zk.cluster.pods[0]
    target = outsider.Target(["nsenter", f"--target={pod.process.pid}", "--net"], pod.address, f"10.{zk.cluster.network}.0.1")

    zk.run(0, f"oxkeeper cli -q create {outsider.PARENT}; oxkeeper cli -q create {outsider.ZNODE} {outsider.DATA}")
    outsider.expect_no_way_in(target, {2181, 2281, 3888, 7000, 8080})
    zk.run(0, f"oxkeeper cli -q deleteall {outsider.PARENT}")
    zk.passed("outsiders")


def quick(zk: Release) -> None:
    secure(zk)
    zk.upgrade(BACKUPS)
    expect_root(zk, "cdrw")
    keeps_outsiders_out(zk)
    zk.run(0, "oxkeeper cli -q create /kept")
    good = back_up(zk)
    zk.run(0, "oxkeeper cli -q create /discarded")
    damage(back_up(zk))
    assert "ended with exit code 0" in zk.run(0, "cat /data/backup.log")
    zk.passed("backup")

    before = zk.processes()
    assert good.name in zk.refusal("restore.backup=latest") and zk.processes() == before
    zk.passed("damaged-backup")

    zk.upgrade(f"restore.backup={good.name}", wait=False)
    zk.upgrade(START)
    zk.expect("kept")
    zk.passed("restore")
    incident(zk)


def restores(zk: Release) -> None:
    zk.upgrade(BACKUPS)
    assert "There is no backup" in zk.refusal("restore.backup=latest")
    zk.run(0, "oxkeeper cli -q create /a")
    first = back_up(zk)
    zk.run(0, "oxkeeper cli -q create /b")
    after_b = now()
    zxid_of_b = re.findall(r"cZxid = (\w+)", zk.run(0, "oxkeeper cli -q stat /b"))[0]
    zk.run(0, "oxkeeper cli -q create /c")
    back_up(zk)
    zk.run(0, "oxkeeper cli -q create /d")
    after_d = now()
    zk.run(0, "oxkeeper cli -q create /e")

    assert "No backup in" in zk.refusal(f"restore.backup=latest,restore.until={after_d}")
    assert "ends before" in zk.refusal(f"restore.backup={first.name},restore.until={zxid_of_b}")
    assert "cannot be restored" in zk.refusal("restore.backup=latest,restore.until=2020-01-01T00:00:00Z")
    assert "cannot be restored" in zk.refusal("restore.backup=backup-misspelt")
    zk.expect(*"abcde")
    zk.passed("refusals")

    zk.cluster.down = {2}
    zk.cluster.delete(2)
    before = zk.processes()
    assert f"these do not run: {NAME}-2." in zk.refusal("restore.backup=latest") and zk.processes() == before
    zk.cluster.down = set()
    zk.cluster.reconcile()
    zk.passed("missing-pod")

    zk.upgrade(f"restore.backup=/data,restore.until={after_d}", wait=False)
    assert zk.cluster.run_job("backup", zk.cluster.cron_job) != 0 and "no backup is taken" in zk.run(0, "cat /data/backup.log")
    zk.cluster.down = {0}
    zk.cluster.delete(0, 1, 2)
    zk.cluster.apply(zk.cluster.render(*zk.values, START))
    observe(zk, "the others serve their old data")
    zk.cluster.down = {2}
    zk.cluster.delete(2)
    zk.cluster.wait("pod 1 is cleared", lambda: "waiting for the restored data" in zk.log(1))
    zk.cluster.delete(0, 1)
    observe(zk, "a quorum serves while pod 2 has its old data")
    zk.cluster.down = set()
    zk.upgrade(START)
    zk.expect(*"abcd")
    assert list(zk.cluster.work.glob(f"data-{NAME}-1/before-restore-*/log.*")), "the old files are gone"
    zk.passed("pod-0-starts-last")

    zk.run(0, "oxkeeper cli -q create /f")
    zk.upgrade()
    zk.restart_all()
    zk.expect(*"abcdf")
    zk.passed("no-second-restore")

    zk.upgrade(f"restore.backup=latest,restore.until={zxid_of_b}", wait=False)
    aside = max(zk.cluster.work.glob(f"data-{NAME}-0/version-2/before-recovery-*"))
    zk.upgrade(f"restore.backup=/data/version-2/{aside.name},restore.until=", wait=False)
    zk.upgrade(START)
    zk.expect(*"abcdf")
    zk.passed("undo")

    fail_after_the_check(zk, first)
    zk.upgrade(START)
    zk.expect(*"abcdf")
    zk.passed("way-back")

    zk.upgrade("replicas=5")
    zk.upgrade(f"restore.backup=latest,restore.until={after_b}", wait=False)
    lose_volumes(zk, 1, 2)
    zk.upgrade(START)
    zk.expect(*"ab")
    zk.passed("five-members-and-new-volumes")


def broken(zk: Release) -> None:
    zk.upgrade(BACKUPS)
    zk.run(0, "oxkeeper cli -q create /a")
    good = back_up(zk)
    zk.run(0, "oxkeeper cli -q create /b")
    later = back_up(zk)

    lose_volumes(zk, 0)
    fail_after_the_check(zk, later)
    zk.upgrade(START)
    zk.expect(*"ab")
    zk.passed("way-back-with-an-empty-pod-0")

    lose_volumes(zk, 0, 1)
    zk.cluster.wait("the quorum is lost", lambda: not zk.cluster.ready)
    zk.cluster.down = {1}
    zk.cluster.delete(1)
    jobs = {one["metadata"]["name"]: one for one in zk.cluster.render(*zk.values, "restore.backup=latest") if one["kind"] == "Job"}
    assert zk.cluster.run_job("schedule", jobs[f"{NAME}-restore-schedule"]["spec"]["template"]) == 0, "a missing pod blocks the repair"
    zk.cluster.down = set()
    zk.upgrade(f"restore.backup={good.name}", wait=False)
    zk.upgrade(START)
    zk.expect("a")
    zk.passed("restore")


def new_release(zk: Release) -> None:
    zk.upgrade(BACKUPS)
    zk.run(0, "oxkeeper cli -q create /a")
    back_up(zk).parent.rename(zk.cluster.work / "backups/old-oxkeeper")
    zk.cluster.uninstall()

    secure(zk)
    zk.upgrade("restore.backup=old-oxkeeper/latest,replicas=5", wait=False)
    zk.upgrade(START)
    zk.expect("a")
    zk.passed("restore")


def plain(zk: Release) -> None:
    zk.upgrade()
    incident(zk)


def confined(zk: Release) -> None:
    """The clients outside the pods have no login, so the rules name their network."""
    network = f"ip:10.{zk.cluster.network}.0.0/16"
    zk.upgrade(BACKUPS, "confinement.mode=enforce", f"confinement.rules={{write /a {network}}}")

    def create(*paths: str) -> None:
        zk.client().communicate("".join(f"create {path}\n" for path in paths), timeout=60)

    create("/a", "/b")
    zk.expect("a")
    back_up(zk)
    zk.passed("enforced")

    before = zk.processes()
    zk.upgrade(f"confinement.rules={{write /b {network}}}")
    zk.cluster.wait("all members have reloaded", lambda: all(zk.log(pod).count("confining clients") == 2 for pod in zk.cluster.pods))
    create("/a/child", "/b")
    zk.expect("a", "b")
    assert zk.run(0, "oxkeeper cli -q ls /a").strip() == "[]" and zk.processes() == before
    zk.passed("reloaded")

    zk.upgrade("confinement.mode=off")
    create("/c")
    zk.expect("a", "b", "c")
    zk.passed("off")


def closed(zk: Release) -> None:
    """A release with the default values keeps its generated secret, and the ACL that its operator has set."""
    zk.upgrade()
    expect_root(zk, "cdrw")
    assert has_session_secret(zk)
    generated = zk.cluster.secrets[GENERATED]["session.secret"]
    zk.run(0, "oxkeeper cli -q setAcl / world:anyone:cdrwa")

    with lock_owner(zk) as session:
        zk.upgrade("config.snapCount=5000")
        keeps_the_session(zk, session, "upgrade")

        zk.cluster.uninstall(keeps_claims=True)
        zk.upgrade()
        assert has_session_secret(zk)
        expect_root(zk, "cdrwa")
        keeps_the_session(zk, session, "reinstall")

        zk.cluster.secrets["session"] = {"session.secret": b"zookeeper\n" + secrets.token_hex(32).encode()}
        assert "would lose their sessions" in zk.refusal("session.secretName=session")

        zk.cluster.has_lookup = False
        zk.values.append(f"superUser.secretName={NAME}")
        assert f"session.secretName={GENERATED}" in zk.refusal()
        zk.upgrade(f"session.secretName={GENERATED}")
        keeps_the_session(zk, session, "move-to-argo")

        zk.cluster.secrets["session"] = {"session.secret": generated + b"\n" + secrets.token_hex(32).encode()}
        zk.upgrade("session.secretName=session")
        keeps_the_session(zk, session, "own-secret")


def from_1_4_0(zk: Release) -> None:
    """The release gets HTTPS, but neither a session secret nor another ACL."""
    def install_1_4_0() -> None:
        zk.cluster.oxkeeper = os.environ.get("RELEASE_PROGRAM", OXKEEPER)
        zk.upgrade(chart=WORK / "chart-1.4.0")
        zk.cluster.oxkeeper = OXKEEPER

    def stays_open(step: str) -> None:
        expect_root(zk, "cdrwa")
        assert not has_session_secret(zk) and GENERATED not in zk.cluster.secrets
        keeps_the_session(zk, session, step)

    zk.cluster.secrets |= {"tls": certificate("clients"), "quorum": certificate("members")}
    zk.values.append("tls.secretName=tls,tls.quorumSecretName=quorum")
    install_1_4_0()

    with lock_owner(zk) as session:
        zk.upgrade()
        assert outsider.request(zk.cluster.pods[0].address, 8080, outsider.without_certificate(), "GET", "/readyz", {})[0] == 200
        stays_open("upgrade")

        install_1_4_0()
        stays_open("rollback")

        zk.cluster.has_lookup = False
        zk.upgrade(f"superUser.secretName={NAME}")
        stays_open("upgrade-by-argo")

        zk.cluster.has_lookup = True
        zk.values.pop()
        zk.cluster.uninstall(keeps_claims=True)
        zk.upgrade()
        stays_open("reinstall")


def from_release(zk: Release) -> None:
    """Each option is turned on in a release of 1.2.0, while a client keeps its session."""
    def change(secret: str, entries: dict[str, bytes]) -> None:
        zk.cluster.secrets[secret] = entries
        zk.cluster.roll()

    def set_session_secret(*lines: str) -> None:
        change("session", {"session.secret": "\n".join(lines).encode()})

    old, new = certificate("clients"), certificate("members")
    zk.cluster.secrets["tls"] = {"tls-combined.pem": old["tls.key"] + old["tls.crt"], "ca.crt": old["ca.crt"]}
    zk.upgrade("tls.secretName=tls", chart=WORK / "released-chart")
    # `--reuse-values` has the defaults of the installed chart.
    chart = shutil.copytree(CHART, WORK / "reused-chart")
    shutil.copy(WORK / "released-chart/values.yaml", chart)

    with lock_owner(zk) as session:
        zk.upgrade(chart=chart)
        keeps_the_session(zk, session, "upgrade")

        assert "can join as a member" in zk.cluster.execute(0, "oxkeeper", "check", "--no-data").stdout
        both = {"ca.crt": old["ca.crt"] + new["ca.crt"]}
        zk.cluster.secrets["quorum"] = old | both
        zk.upgrade("tls.quorumSecretName=quorum", chart=chart)
        change("quorum", new | both)
        change("quorum", new)
        assert "can join as a member" not in zk.cluster.execute(0, "oxkeeper", "check", "--no-data").stdout
        keeps_the_session(zk, session, "separate-trust")

        first, second = secrets.token_hex(32), secrets.token_hex(32)
        assert "is missing" in zk.refusal("session.secretName=session")
        zk.cluster.secrets["session"] = {"session.secret": first.encode()}
        assert "would lose their sessions" in zk.refusal("session.secretName=session")
        zk.cluster.secrets["session"] = {"session.secret": f"zookeeper\n{first}\n".encode()}
        zk.upgrade("session.secretName=session", chart=chart)
        for lines in (first, "zookeeper"), (first,), (first, second), (second, first), (second,):
            set_session_secret(*lines)
        assert "/session/session.secret" in zk.run(0, "cat /conf/zoo.cfg") and "all users" not in zk.log(0)
        keeps_the_session(zk, session, "session-secret")


main(quick, restores, broken, new_release, plain, confined, closed, *([from_1_4_0, from_release] if (WORK / "released-chart/Chart.yaml").exists() else []))
