"""The situations in which the pages are followed. Each procedure prepares one, follows sections, and checks the outcome."""

import json
import shlex
from collections.abc import Callable, Iterable

import with_setup
from reader import Failure, Reader
from secured import SUPER_USER

README = "README.md"
OBSERVER = "docs/start/observer.md"
MIGRATE = "docs/start/migrate.md"
GO_BACK = "docs/start/go-back.md"
SCHEDULE = "docs/deploy/backups.md"
RESTART = "docs/routine/restart.md"
SETTINGS = "docs/routine/change-settings.md"
CONFINE = "docs/routine/confine.md"
TAKE_BACKUP = "docs/routine/backup.md"
QUESTIONS = "docs/routine/questions.md"
EMERGENCY = "docs/emergency/README.md"
MEMBER_DOWN = "docs/emergency/member-down.md"
NO_QUORUM = "docs/emergency/no-quorum.md"
DISK_FULL = "docs/emergency/disk-full.md"
WRONG_DATA = "docs/emergency/wrong-data.md"
DELETED = "docs/emergency/deleted-znodes.md"
RESTORE = "docs/emergency/restore-backup.md"
HOSTS_LOST = "docs/emergency/all-hosts-lost.md"
STUCK_LOCK = "docs/emergency/stuck-lock.md"
FLOOD = "docs/emergency/flood.md"
WITHOUT_SETUP = "docs/reference/without-setup.md"
BACKUP = "docs/reference/backup-restore.md"
RECOVERY = "docs/reference/recovery.md"
COMMANDS = "docs/reference/cli.md"
PAGES = [README, OBSERVER, MIGRATE, GO_BACK, SCHEDULE, RESTART, SETTINGS, CONFINE, TAKE_BACKUP, QUESTIONS]
PAGES += [EMERGENCY, MEMBER_DOWN, NO_QUORUM, DISK_FULL, WRONG_DATA, DELETED, RESTORE, HOSTS_LOST, STUCK_LOCK, FLOOD]
PAGES += [WITHOUT_SETUP, BACKUP, RECOVERY]

MEMBERS = ["zk1", "zk2", "zk3"]
DATA = "/var/lib/zookeeper/version-2"
# The settings of `SecuredReader` that ZooKeeper 3.9 lacks.
UNKNOWN_TO_JAVA = "metricsProvider|session.secretFile"
RCLONE_CONF = "/etc/oxkeeper/rclone.conf"
STANDALONE = "dataDir=/var/lib/zookeeper\nclientPort=2181\n"
THREE_MEMBERS = STANDALONE + "tickTime=2000\ninitLimit=10\nsyncLimit=5\n" + "".join(f"server.{n}=zk{n}:2888:3888\n" for n in (1, 2, 3))


def configure(reader: Reader, host: str, zoo_cfg: str) -> None:
    reader.shell(host, f"printf %s {shlex.quote(zoo_cfg)} >/etc/zookeeper/zoo.cfg; echo {host[-1]} >/var/lib/zookeeper/myid")
    reader.secure(host)


def wait_until_serving(reader: Reader, hosts: Iterable[str]) -> None:
    for host in hosts:
        reader.wait_for(host, "oxkeeper 4lw srvr", "Mode: ")


def start(reader: Reader, unit: str, hosts: list[str], zoo_cfg: str) -> None:
    """Starts new servers and creates /app/config with the data v1."""
    for host in hosts:
        # On a bare host, the Java server brings its user and its directories.
        reader.shell(host, "id zookeeper || { useradd --system zookeeper; install -d -o zookeeper /etc/zookeeper /var/lib/zookeeper; }")
        configure(reader, host, zoo_cfg)
        if unit == "zookeeper":
            reader.shell(host, f"sed -i -E '/^({UNKNOWN_TO_JAVA})/d' /etc/zookeeper/zoo.cfg")
        reader.shell(host, f"systemctl start {unit}")
    wait_until_serving(reader, hosts)
    create_app(reader)


def configure_ensemble(reader: Reader) -> None:
    for host in MEMBERS:
        reader.install(host)
    reader.follow(WITHOUT_SETUP, "Files and keys", steps=[1])


def start_ensemble(reader: Reader) -> None:
    configure_ensemble(reader)
    reader.follow(WITHOUT_SETUP, "Files and keys", steps=[2])
    for host in MEMBERS:
        reader.secure(host)
    reader.follow(WITHOUT_SETUP, "Files and keys", steps=[3])
    check_members(reader)


def deploy(reader: Reader) -> None:
    if reader.has_bundles:
        with_setup.deploy(reader)
        with_setup.add_application(reader)
    else:
        start_ensemble(reader)
        create_app(reader)


def copy_configuration(reader: Reader, host: str) -> None:
    reader.install(host)
    reader.follow(WITHOUT_SETUP, "Prepare a new host", steps=[1], aliases={"zk3": host})
    reader.secure(host)


def init_without_tree(reader: Reader, host: str) -> None:
    reader.follow(WITHOUT_SETUP, "Prepare a new host", steps=[2], values={" 3": f" {host[-1]}"}, aliases={"zk3": host})


def prepare_host(reader: Reader, host: str) -> None:
    copy_configuration(reader, host)
    init_without_tree(reader, host)


def create_app(reader: Reader) -> None:
    reader.finish_deployment()
    cli(reader, f"create /app '' {reader.app_acl}")
    cli(reader, f"create /app/config v1 {reader.app_acl}")


def cli(reader: Reader, command: str, host: str = "zk1") -> str:
    return reader.shell(host, f"oxkeeper cli --super -q {command}")


def check_members(reader: Reader) -> None:
    reader.follow(WITHOUT_SETUP, "Files and keys", steps=[4])


def expect(actual: object, expected: object, what: str) -> None:
    if actual != expected:
        raise Failure(f"{what}: expected {expected!r}, found {actual!r}")


def expect_app(reader: Reader, hosts: Iterable[str], children: str = "[config]", config: str = "v1") -> None:
    for host in hosts:
        cli(reader, "sync /", host)
        expect((cli(reader, "ls /app", host), cli(reader, "get /app/config", host)), (children, config), f"/app on {host}")
        if reader.has_bundles:
            read = f". /etc/zookeeper-app/client.env; oxkeeper cli -q --server {host}:2281 get /app/config"
            expect(reader.shell("app1", read), config, f"what the application reads on {host}, with its first files")


def expect_voters(reader: Reader, hosts: list[str]) -> None:
    for host in hosts:
        cli(reader, "sync /", host)
        lines = [line for line in cli(reader, "config", host).splitlines() if line.startswith("server.")]
        expect(sorted(line.split("=")[1].split(":")[0] for line in lines if "participant" in line), hosts, f"voters known to {host}")


def leader_last(reader: Reader, hosts: list[str]) -> list[str]:
    return sorted(hosts, key=lambda host: "Mode: leader" in reader.shell(host, "oxkeeper 4lw srvr"))


def damage_log(reader: Reader, host: str, data: str) -> None:
    """Changes one byte of the transaction that wrote this data."""
    script = f"IFS=: read -r log offset _ < <(grep -Haob {data} {DATA}/log.*)\nprintf X | dd of=$log bs=1 seek=$offset conv=notrunc"
    reader.shell(host, script)


def quick_start(reader: Reader) -> None:
    reader.follow(README, "Quick start")
    reader.wait_for("zk1", "curl -fsS http://localhost:8080/", "Oxkeeper")
    reader.lab.destroy("zk1")
    reader.follow(README, "Three members")
    cli(reader, "-server 127.0.0.1:2183 create /hello")


def migrate_standalone(reader: Reader) -> None:
    start(reader, "zookeeper", ["zk1"], STANDALONE)
    reader.follow(MIGRATE, "Check first")
    reader.follow(MIGRATE, "Switch the members", steps=[1, 3, 4])
    expect_app(reader, ["zk1"])
    cli(reader, "set /app/config v2")

    # The owner of a lock resumes its session after each restart.
    count_connections = "grep -c SyncConnected ~/owner.log"
    reader.shell("zk1", "(echo create -e /app/config/lock; sleep 300) 2>/dev/null | oxkeeper cli --super >~/owner.log 2>&1 &")
    reader.wait_for("zk1", "oxkeeper cli --super -q ls /app/config", "lock")
    reader.follow(GO_BACK, "Keep the sessions of a standalone server")
    reader.wait_for("zk1", count_connections, "2")

    reader.follow(GO_BACK)
    reader.wait_for("zk1", count_connections, "3")
    expect_app(reader, ["zk1"], config="v2")
    expect(cli(reader, "ls /app/config"), "[lock]", "the lock")


def try_observer(reader: Reader) -> None:
    def voters_files() -> list[str]:
        return [reader.shell(host, f"ls /etc/zookeeper; cat /etc/zookeeper/zoo.cfg {DATA}/acceptedEpoch") for host in MEMBERS]

    def matching() -> int:
        cli(reader, "sync /", "zk4")
        return int(json.loads(reader.shell("zk4", "oxkeeper status --wait --json"))["observers"][0]["matching_transactions"])

    start(reader, "zookeeper", MEMBERS, THREE_MEMBERS)
    before = voters_files(), cli(reader, "config")
    reader.follow(OBSERVER, steps=[1])
    reader.secure("zk4")
    reader.follow(OBSERVER, steps=[2])
    counted = matching()
    cli(reader, "set /app/config v2")
    expect(matching() > counted, True, "the count of matching digests grows")
    reader.follow(OBSERVER, steps=[3])

    for signal in ("STOP", "KILL"):
        reader.shell("zk4", f"kill -{signal} $(cat /run/oxkeeper.pid)")
        cli(reader, f"set /app/config {signal}")
        expect_app(reader, MEMBERS, config=signal)
    reader.shell("zk4", "systemctl start oxkeeper")
    wait_until_serving(reader, ["zk4"])
    expect_app(reader, ["zk4"], config="KILL")
    expect((voters_files(), cli(reader, "config")), before, "the voters' epochs and configuration")

    # The leader and the observer are no quorum.
    *followers, leader = leader_last(reader, MEMBERS)
    for host in followers:
        reader.shell(host, "systemctl stop zookeeper")
    for host in (leader, "zk4"):
        reader.wait_for(host, "oxkeeper 4lw srvr", "not currently serving")

    reader.follow(OBSERVER, steps=[4])
    expect(voters_files(), before[0], "the voters' files after the trial")
    expect(reader.shell("zk4", "ls -A /var/lib/zookeeper"), "", "the observer's files")


def migrate_ensemble(reader: Reader) -> None:
    start(reader, "zookeeper", MEMBERS, THREE_MEMBERS)
    migrate_and_go_back(reader)


def migrate_and_go_back(reader: Reader) -> None:
    for host in MEMBERS:
        reader.install(host)
    for host in leader_last(reader, MEMBERS):
        reader.follow(MIGRATE, "Check first", on=host)
        reader.follow(MIGRATE, "Switch the members", on=host, values={"server.1": f"server.{host[-1]}"})
        cli(reader, f"create /app/from-{host}", host)
    for host in leader_last(reader, MEMBERS):
        reader.follow(GO_BACK, on=host)
        check_members(reader)
        expect(reader.shell(host, "ps -u zookeeper -o comm="), "java", f"the server on {host}")
    expect_app(reader, MEMBERS, "[config, from-zk1, from-zk2, from-zk3]")


def handle_incidents(reader: Reader) -> None:
    cli(reader, f"create /app/lock '' {reader.app_acl}")
    reader.shell("zk2", "(echo create -e -s /app/lock/lock-; sleep 60) 2>/dev/null | oxkeeper cli --super -q >/dev/null 2>&1 &")
    reader.wait_for("zk1", "oxkeeper cli --super -q ls /app/lock", "lock-")
    owner = json.loads(reader.shell("zk1", "oxkeeper session show /app/lock --json"))["session"]["id"]

    reader.follow(FLOOD)
    reader.follow(STUCK_LOCK, values={"0x100004f2a1b0003": owner})
    reader.follow(SETTINGS, steps=[1, 2, 3])
    for section in ("rebalance", "Delete leaked znodes"):
        reader.follow(COMMANDS, section)
    cli(reader, "delete /app/lock")


def upgrade_and_replace(reader: Reader) -> None:
    deploy(reader)
    for host in leader_last(reader, MEMBERS):
        reader.shell(host, "ln -s /opt/oxkeeper oxkeeper")
        reader.follow(RESTART, steps=[1, 2, 3, 4], on=host, values={"server.1 can": f"server.{host[-1]} can"})
    reader.follow(RESTART, steps=[5])
    handle_incidents(reader)
    replace(reader)
    expect_app(reader, MEMBERS)


def replace(reader: Reader) -> None:
    reader.lab.destroy("zk3")
    if reader.has_bundles:
        reader.install("zk3")
        reader.follow(with_setup.REPLACE)
        return

    prepare_host(reader, "zk3")
    reader.follow(with_setup.REPLACE, steps=[3, 4])


def grow_and_shrink(reader: Reader) -> None:
    deploy(reader)
    add_and_remove(reader)


def add_and_remove(reader: Reader) -> None:
    """Carries out "Change members by restarts", which is in prose."""
    add_line = "echo server.4=zk4:2888:3888 >>/etc/zookeeper/zoo.cfg"

    def wait_for_all() -> None:
        reader.shell("zk1", "oxkeeper status --wait")
        reader.wait_for("zk4", "oxkeeper cli -q sync /", "Sync is OK")

    prepare_host(reader, "zk4")
    reader.shell("zk4", f"{add_line}; systemctl enable --now oxkeeper")
    wait_for_all()
    for host in leader_last(reader, MEMBERS):
        reader.shell(host, f"{add_line}; systemctl restart oxkeeper")
        wait_for_all()
    expect_voters(reader, [*MEMBERS, "zk4"])
    expect_app(reader, ["zk4"])

    if leader_last(reader, [*MEMBERS, "zk4"])[-1] == "zk4":
        reader.shell("zk4", "oxkeeper move-leader; oxkeeper status --wait")
    for host in leader_last(reader, MEMBERS):
        reader.shell(host, r"sed -i '/^server\.4=/d' /etc/zookeeper/zoo.cfg; systemctl restart oxkeeper")
        check_members(reader)
    reader.shell("zk4", "systemctl disable --now oxkeeper")
    expect_voters(reader, MEMBERS)
    expect_app(reader, MEMBERS)


def add_with_reconfig(reader: Reader) -> None:
    for host in leader_last(reader, MEMBERS):
        reader.shell(host, f"printf '%s\\n' reconfigEnabled=true {SUPER_USER} >>/etc/zookeeper/zoo.cfg; systemctl restart oxkeeper")
        check_members(reader)
    copy_configuration(reader, "zk4")
    reader.follow(WITHOUT_SETUP, "Change members with reconfig", steps=[1])
    wait_until_serving(reader, [*MEMBERS, "zk4"])
    expect_voters(reader, [*MEMBERS, "zk4"])
    expect_app(reader, ["zk4"])


def reconfig(reader: Reader) -> None:
    deploy(reader)
    add_with_reconfig(reader)
    reader.follow(WITHOUT_SETUP, "Change members with reconfig", steps=[2])
    check_members(reader)
    expect_voters(reader, MEMBERS)
    reader.follow(RECOVERY, "Replace the server list")
    expect_voters(reader, ["zk1"])
    expect_app(reader, ["zk1"])


def restore_backup(reader: Reader) -> None:
    deploy(reader)
    reader.follow(TAKE_BACKUP)
    reader.follow(SCHEDULE, "Check the timer")
    reader.follow(BACKUP, "Back up on a schedule")
    cli(reader, "set /app/config v2")
    reader.follow(RESTORE)
    expect_app(reader, MEMBERS)

    password = reader.shell("zk1", "cut -d: -f3 /etc/oxkeeper/super.auth") if reader.has_bundles else "secret"
    reader.follow(BACKUP, "Download a snapshot over HTTP", values={"super:secret": f"super:{password}"})
    cli(reader, "set /app/config v3")
    reader.follow(BACKUP, "Restore on every member", values={"/mnt/backup/week-47": "/mnt/backup/snapshot"})
    check_members(reader)
    expect_app(reader, MEMBERS)


def restore_on_new_hosts(reader: Reader) -> None:
    """Needs a running ensemble with /app/config. Its leader changes after the backup, and the fencing tokens must still grow."""

    def next_token() -> int:
        path = cli(reader, "create -s /token-").split()[-1]
        return int(cli(reader, f"stat {path}").split("cZxid = ")[1].split()[0], 16)

    reader.follow(TAKE_BACKUP)
    for _ in range(2):
        reader.follow(BACKUP, "Fencing tokens after a restore")
    highest = next_token()

    for host in MEMBERS:
        reader.lab.destroy(host)
    if reader.has_bundles:
        for host in MEMBERS:
            reader.install(host)
        reader.follow(HOSTS_LOST)
    else:
        configure_ensemble(reader)
        for host in MEMBERS:
            reader.secure(host)
            init_without_tree(reader, host)
        reader.follow(HOSTS_LOST, steps=[4, 5])
    expect_app(reader, MEMBERS)

    expect(next_token() > highest, True, "the fencing token has grown")


def lost_hosts(reader: Reader) -> None:
    deploy(reader)
    restore_on_new_hosts(reader)


def serve_remote(reader: Reader, clients: list[str]) -> None:
    """Gives the clients the encrypted rclone remote `offsite`, which a WebDAV server on zk4 stores in /srv."""
    reader.shell("zk4", "mkdir /srv")
    reader.lab.start("zk4", "rclone serve webdav /srv --addr zk4:8000")
    reader.wait_for("zk1", "curl -s -o /dev/null -w '%{http_code}' zk4:8000", "200")

    password = reader.shell("zk1", "rclone obscure secret")
    config = f"[store]\ntype=webdav\nurl=http://zk4:8000\n[offsite]\ntype=crypt\nremote=store:\npassword={password}\n"
    for host in clients:
        reader.shell(host, f"mkdir -p /etc/oxkeeper; umask 077; printf %s {shlex.quote(config)} >{RCLONE_CONF}")


def copy_off_host(reader: Reader) -> None:
    section = "Copy backups off the host"
    backups = "/var/lib/oxkeeper-backup/backups"
    as_service = "env -C / HOME=/var/lib/zookeeper setpriv --reuid zookeeper --regid zookeeper --init-groups"

    def back_up() -> list[str]:
        """Leaves an unfinished backup too. Returns the names of the complete ones."""
        reader.shell("zk1", f"{as_service} oxkeeper backup {backups} --keep 24 --server localhost")
        names = reader.shell("zk1", f"ls {backups}").split()
        reader.shell("zk1", f"cp -a {backups}/{names[0]} {backups}/unfinished-backup")
        return names

    def on_remote() -> list[str]:
        return sorted(reader.shell("zk2", f"rclone --config {RCLONE_CONF} lsf --dir-slash=false offsite:zk1").split())

    start(reader, "oxkeeper", ["zk1"], STANDALONE)
    serve_remote(reader, ["zk1", "zk2"])
    reader.shell("zk1", f"install -d -o zookeeper -g zookeeper {backups}")
    names = back_up()
    reader.follow(SCHEDULE, section, steps=[1, 2])
    expect(on_remote(), names, "the remote after the first copy")

    cli(reader, "set /app/config v2")
    names = back_up()
    hook = reader.file(SCHEDULE, section).split("ExecStartPost=")[1]
    reader.shell("zk1", f"BACKUP_DIR={backups}; {as_service} {hook}")
    expect(on_remote(), names, "the remote after the timer's command")
    expect(reader.lab.run("zk4", "grep -r /app/config /srv").code, 1, "the exit code of a search for plaintext on the remote")

    reader.lab.destroy("zk1")
    reader.follow(SCHEDULE, section, steps=[3], values={"backup-20261122T090412.518Z": names[-1]})
    configure(reader, "zk2", STANDALONE)
    reader.shell("zk2", "oxkeeper restore fetched /etc/zookeeper/zoo.cfg; systemctl start oxkeeper")
    wait_until_serving(reader, ["zk2"])
    expect_app(reader, ["zk2"], config="v2")

    reader.shell("zk2", "rm fetched/version-2/log.*")
    expect(reader.lab.run("zk2", "oxkeeper verify fetched").code, 2, "the exit code of verify after an incomplete copy")


def upload_snapshot(reader: Reader) -> None:
    start(reader, "oxkeeper", ["zk1"], STANDALONE)
    reader.follow(BACKUP, "Download a snapshot over HTTP")
    cli(reader, "set /app/config v2")
    reader.follow(BACKUP, "Upload a snapshot over HTTP")
    expect_app(reader, ["zk1"])


def delete_by_mistake(reader: Reader) -> dict[str, str]:
    """Deletes /app/config between two other writes, and continues a backup. Returns the page's example values."""
    deploy(reader)
    reader.follow(TAKE_BACKUP)
    cli(reader, "create /app/before")
    before = reader.shell("zk1", "date -u +%FT%T.%3NZ")
    cli(reader, "delete /app/config")
    cli(reader, "create /app/after")
    reader.follow(TAKE_BACKUP)
    deletion = json.loads(reader.shell("zk1", "oxkeeper txnlog range --json /mnt/backup/week-47 0 0xffffffffff | grep '\"delete\"'"))
    return {"2026-11-22T08:50:20Z": before, "0x10000000a": hex(int(deletion["zxid"], 16) - 1)}


def restore_point_in_time(reader: Reader) -> None:
    values = delete_by_mistake(reader)
    reader.follow(BACKUP, "Restore to a point in time", steps=[1])
    reader.follow(RESTORE, steps=[2])
    reader.follow(BACKUP, "Restore to a point in time", steps=[2], values=values)
    reader.follow(RESTORE, steps=[4, 5])
    expect_app(reader, MEMBERS, "[before, config]")


def restore_subtree(reader: Reader) -> None:
    values = delete_by_mistake(reader)
    reader.follow(QUESTIONS, "Who changed or deleted this znode?")
    reader.follow(DELETED, "Restore one subtree", values=values)
    expect_app(reader, MEMBERS, "[after, before, config]")
    for path in ("/app/before", "/app/after"):
        cli(reader, f"delete {path}")
    cli(reader, "deleteall /app")
    reader.follow(DELETED, "Undo a deleteall")
    expect_app(reader, MEMBERS)
    reader.follow(BACKUP, "What a backup holds")
    cli(reader, "create /app/followed")
    reader.wait_for("zk1", "oxkeeper txnlog range /mnt/backup/week-47 0 0xffffffffff", "/app/followed")


def damaged_member(reader: Reader) -> None:
    deploy(reader)
    cli(reader, "create /app/hit flipped-here")
    cli(reader, "create /app/later")
    check_members(reader)
    reader.follow(EMERGENCY)
    reader.shell("zk3", "systemctl stop oxkeeper")
    reader.follow(MEMBER_DOWN, on="zk3")
    reader.follow(DISK_FULL)
    damage_log(reader, "zk3", "flipped-here")
    reader.follow(MEMBER_DOWN, "Repair a member with damaged data")
    check_members(reader)
    reader.follow(MEMBER_DOWN, "Replace a member's data by hand")
    expect_app(reader, MEMBERS, "[config, hit, later]")


def damaged_standalone(reader: Reader) -> None:
    start(reader, "oxkeeper", ["zk1"], STANDALONE)
    cli(reader, "create /app/hit flipped-here")
    cli(reader, "create /app/later")
    damage_log(reader, "zk1", "flipped-here")
    reader.follow(RECOVERY, "Repair a standalone server")
    reader.shell("zk1", "systemctl restart oxkeeper")
    wait_until_serving(reader, ["zk1"])
    expect_app(reader, ["zk1"])


def lost_quorum(reader: Reader) -> None:
    deploy(reader)
    reader.follow(SETTINGS, steps=None if reader.has_bundles else [1, 2, 3])
    check_members(reader)
    for host in ("zk2", "zk3"):
        reader.shell(host, "systemctl stop oxkeeper")
    reader.follow(NO_QUORUM)
    reader.follow(NO_QUORUM, "Bring the members back")
    for host in ("zk2", "zk3"):
        reader.lab.destroy(host)
        if not reader.has_bundles:
            prepare_host(reader, host)
    reader.follow(NO_QUORUM, "Recover from quorum loss", steps=None if reader.has_bundles else [1, 3, 4, 5])
    expect(reader.shell("zk3", "oxkeeper setting /etc/zookeeper/zoo.cfg maxClientCnxns"), "500", "a changed setting on a new host")
    expect_app(reader, MEMBERS)


def superseded_files(reader: Reader) -> None:
    """Two empty members start before the survivor, which takes their data because self-healing is off."""
    section = "Recover from superseded files"
    zoo_cfg = THREE_MEMBERS + "selfHealing.enabled=false\n"
    # With only two running, zk1 is in the first quorum. Had it joined later, it would have superseded files already.
    start(reader, "oxkeeper", ["zk1", "zk2"], zoo_cfg)
    configure(reader, "zk3", zoo_cfg)
    for host in MEMBERS:
        reader.shell(host, "systemctl stop oxkeeper")
    for host in ("zk2", "zk3"):
        reader.shell(host, f"rm -rf {DATA}; systemctl start oxkeeper")
    wait_until_serving(reader, ["zk2", "zk3"])
    reader.shell("zk1", "systemctl start oxkeeper")
    wait_until_serving(reader, ["zk1"])
    expect(cli(reader, "ls /"), "[zookeeper]", "the tree after the unsafe order")
    reader.follow(WRONG_DATA, section, steps=[1])
    for host in MEMBERS:
        reader.shell(host, "sed -i /^selfHealing/d /etc/zookeeper/zoo.cfg")
    reader.follow(WRONG_DATA, section, steps=[2, 3, 4])
    expect_app(reader, MEMBERS)


def confine(reader: Reader) -> None:
    start(reader, "oxkeeper", MEMBERS, f"{THREE_MEMBERS}{SUPER_USER}\n")
    as_super = {command: f"OXKEEPER_AUTH=digest:super:secret {command}" for command in ("oxkeeper reload", "oxkeeper status")}
    as_billing = "oxkeeper cli -q --auth digest:billing:secret"

    reader.follow(CONFINE, steps=[1], values=as_super)
    reader.shell("zk2", f"{as_billing} create /billing own")
    reader.follow(CONFINE, steps=[3, 4, 5], values=as_super)

    expect(reader.shell("zk2", f"{as_billing} get /billing"), "own", "the application's own znode")
    reader.wait_for("zk3", f"{as_billing} get /app/config", "nsufficient permission")


# The longest come first.
PROCEDURES: dict[str, Callable[[Reader], None]] = {
    procedure.__name__.replace("_", "-"): procedure
    for procedure in (
        migrate_ensemble,
        grow_and_shrink,
        try_observer,
        migrate_standalone,
        reconfig,
        upgrade_and_replace,
        restore_backup,
        lost_hosts,
        restore_point_in_time,
        restore_subtree,
        damaged_member,
        damaged_standalone,
        lost_quorum,
        superseded_files,
        copy_off_host,
        upload_snapshot,
        confine,
        quick_start,
    )
}
