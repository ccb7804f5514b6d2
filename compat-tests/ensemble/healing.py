"""Self-healing with real processes: damaged files, lost disks and wrong steps must not cost an acknowledged write."""

import re
import shutil
import signal
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from harness import programs
from harness.client import Client, ZkError, mode
from harness.ensemble import JAVA_LEADS, OX3, Ensemble, Kinds
from harness.load import check_everything
from harness.scenarios import MORE_JAVA, VARIANT, scenarios
from harness.server import wait_for
from lib.free_ports import free_ports


class Members(Ensemble):
    """An ensemble that remembers its acknowledged writes, and whose files the scenarios change."""

    def __init__(self, kinds: Kinds, extra: Sequence[str] = ()) -> None:
        super().__init__(kinds, extra=extra)
        self.acknowledged: list[str] = []
        self.admin_ports = dict(zip(kinds, free_ports(len(kinds)), strict=True))
        for id in (id for id, kind in kinds.items() if kind == "ox"):
            admin = f"admin.serverAddress=127.0.0.1\nadmin.serverPort={self.admin_ports[id]}"
            self.config(id).write_text(self.config(id).read_text().replace("admin.enableServer=false", admin))

    def stop(self, *ids: int) -> None:
        for id in ids or list(self.processes):
            self.kill(id, signal.SIGTERM)

    def wipe(self, *ids: int) -> None:
        for id in ids:
            # A running member could create a file in a directory that is being emptied.
            shutil.rmtree(self.files(id).rename(self.files(id).with_name("wiped")))

    def write(self, id: int, name: str, count: int = 20) -> None:
        client = Client(self.client(id), timeout_ms=10000, wait=20)
        self.acknowledged += [client.create(f"/{name}-{number}", b"value") for number in range(count)]
        client.end()

    def check(self) -> None:
        """Waits until all running members serve the same tree, which has every acknowledged write."""
        self.leader()
        check_everything(self, self.acknowledged)

    def page(self, id: int, route: str) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            return opener.open(f"http://127.0.0.1:{self.admin_ports[id]}{route}", timeout=5).read().decode()
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError:
            return ""

    def expect_guard(self, id: int, reason: str) -> None:
        """The member does not serve, and its metric, /readyz and its log say why and name the override."""
        wait_for(lambda: f'oxkeeper_guard{{reason="{reason}"}} 1' in self.page(id, "/metrics"), pause=0.3)
        assert "oxkeeper recover" in self.page(id, "/readyz"), self.tail(id)
        wait_for(lambda: "oxkeeper recover" in self.log(id))
        assert not mode(self.client(id)), self.modes()

    def recover(self, *ids: int, flags: Sequence[str] = ()) -> None:
        program = programs.tool()
        words = [*program, "recover", "--yes", *flags, *(str(self.config(id)) for id in ids)]
        done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


@contextmanager
def serving(kinds: Kinds, *extra: str) -> Iterator[Members]:
    """Three members with some data. Member 3 leads."""
    with Members(kinds, extra) as ensemble:
        for id in kinds:
            (ensemble.files(id).parent / "initialize").touch()
        assert ensemble.start_led_by_3() == 3, ensemble.modes()
        ensemble.write(1, "first")
        ensemble.check()
        yield ensemble


def flip(path: Path, offset: int) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        changed = file.read(1)[0] ^ 0x10
        file.seek(offset)
        file.write(bytes([changed]))


def newest_log(files: Path) -> Path:
    return max(files.glob("log.*"), key=lambda path: int(path.suffix[1:], 16))


def remove(files: Path, pattern: str) -> None:
    for path in files.glob(pattern):
        if path.is_file():
            path.unlink(missing_ok=True)


def flip_snapshots(files: Path) -> None:
    for path in files.glob("snapshot.*"):
        flip(path, 40)


DAMAGE: dict[str, Callable[[Path], object]] = {
    "a flipped bit in the log": lambda files: flip(newest_log(files), 300),
    "a flipped bit in the snapshots": flip_snapshots,
    "text in currentEpoch": lambda files: (files / "currentEpoch").write_text("x"),
    "a truncated log": lambda files: newest_log(files).write_bytes(newest_log(files).read_bytes()[:500]),
    "no logs": lambda files: remove(files, "log.*"),
    "no logs and no durableZxid": lambda files: (remove(files, "log.*"), remove(files, "durableZxid")),
    "no snapshots": lambda files: remove(files, "snapshot.*"),
    "no acceptedEpoch": lambda files: remove(files, "acceptedEpoch"),
    "an empty acceptedEpoch": lambda files: (files / "acceptedEpoch").write_text(""),
}


def damaged_follower(kinds: Kinds, count: int = len(DAMAGE)) -> str:
    """After each kind of damage the follower repairs itself, and in the end its data is enough for a quorum."""
    with serving(kinds) as ensemble:
        for number, (name, damage) in enumerate(list(DAMAGE.items())[:count]):
            ensemble.write(1, f"before-{number}")
            ensemble.stop(1)
            damage(ensemble.files(1))
            ensemble.start(1)
            ensemble.check()
            # The state record has the epochs, so they need no data from the leader.
            repairs = 0 if "Epoch" in name else 1
            assert f"oxkeeper_repairs_total {repairs}" in ensemble.page(1, "/metrics"), f"{name}: {ensemble.tail(1)}"
        ensemble.stop(1, 3)
        ensemble.start(1)
        ensemble.check()
        return f"{count} repairs"


def memory_of_a_repair(kinds: Kinds) -> str:
    """The tree that was loaded up to the damage must be gone before the leader's arrives."""
    with serving(kinds) as ensemble:
        client = Client(ensemble.client(1), wait=20)
        for number in range(800):
            client.create(f"/large-{number}", b"x" * 100_000)
        client.end()
        peaks_kb = []
        for is_damaged in (False, True):
            ensemble.write(1, f"last-{is_damaged}")
            ensemble.stop(1)
            if is_damaged:
                flip(newest_log(ensemble.files(1)), 300)
            ensemble.start(1)
            ensemble.leader()
            status = Path(f"/proc/{ensemble.processes[1].pid}/status").read_text()
            peaks_kb.append(int(status.split("VmHWM:")[1].split()[0]))
        assert "oxkeeper_repairs_total 1" in ensemble.page(1, "/metrics")
        assert peaks_kb[1] < 1.3 * peaks_kb[0], peaks_kb
        return f"{peaks_kb[1] // 1024} MB, and {peaks_kb[0] // 1024} MB at an ordinary restart"


def loses_data_beside_a_lagging_member(kinds: Kinds, lose: Callable[[Members], object], guard: tuple[int, str]) -> str:
    """Only members 1 and 3 have the last writes. Member 1 loses them while 3 is down, so 1 and 2 must not serve."""
    with serving(kinds) as ensemble:
        ensemble.stop(2)
        ensemble.write(1, "missed")
        ensemble.stop(3, 1)
        lose(ensemble)
        ensemble.start(1, 2)
        ensemble.expect_guard(*guard)
        time.sleep(2)
        assert not any(ensemble.modes().values()), ensemble.modes()
        ensemble.start(3)
        ensemble.check()
        return "they waited for the third member"


wiped_and_lagging = partial(loses_data_beside_a_lagging_member, lose=lambda them: them.wipe(1), guard=(2, "empty_voters"))
damaged_and_lagging = partial(
    loses_data_beside_a_lagging_member, lose=lambda them: flip(newest_log(them.files(1)), 300), guard=(1, "damaged")
)


def create_standalone_database(ensemble: Members) -> None:
    """Member 1 runs standalone before and after it loses its data, and no client writes to it."""
    config = ensemble.config(1).read_text()
    ensemble.config(1).write_text(re.sub(r"(?m)^server\..*\n", "", config))
    for lost in ([], ["snapshot.*", "log.*", "committedZxid"], []):
        for pattern in lost:
            remove(ensemble.files(1), pattern)
        ensemble.start(1)
        wait_for(lambda: mode(ensemble.client(1)) == "standalone")
        ensemble.stop(1)
    ensemble.config(1).write_text(config)


recreated_and_lagging = partial(loses_data_beside_a_lagging_member, lose=create_standalone_database, guard=(1, "damaged"))


def found_another_ensemble(ensemble: Members, writes: int) -> list[str]:
    """Stops member 1 in epoch 1. The others lose their data and take new writes. Returns the writes of member 1."""
    ensemble.stop(1, 2, 3)
    ensemble.wipe(2, 3)
    ensemble.start(2, 3)
    ensemble.leader()
    survivors, ensemble.acknowledged = ensemble.acknowledged, []
    ensemble.write(2, "other", writes)
    return survivors


def survivor_with_a_later_accepted_epoch(kinds: Kinds) -> str:
    """A shutdown that begins with the leader can leave that epoch. A new election would mix the two histories."""
    with serving(kinds) as ensemble:
        found_another_ensemble(ensemble, 5)
        (ensemble.files(1) / "acceptedEpoch").write_text("2")
        leader = ensemble.leader()
        ensemble.start(1)
        ensemble.expect_guard(1, "foreign_history")
        assert not mode(ensemble.client(1)) and mode(ensemble.client(leader)) == "leader", ensemble.modes()
        ensemble.stop(1)
        ensemble.check()
        return "the survivor stays out"


def two_empty_members(kinds: Kinds, keeps_survivor: bool, writes: int = 5) -> str:
    """Members 2 and 3 found a new ensemble. Member 1 stays out until the operator has chosen one of the histories."""
    with serving(kinds) as ensemble:
        survivors = found_another_ensemble(ensemble, writes)
        ensemble.start(1)
        ensemble.expect_guard(1, "foreign_history")
        if keeps_survivor:
            ensemble.acknowledged = survivors
            ensemble.stop()
            ensemble.recover(1)
            ensemble.recover(2, 3, flags=["--rejoin"])
            ensemble.start()
        else:
            ensemble.stop(1)
            ensemble.recover(1, flags=["--rejoin"])
            ensemble.start(1)
        ensemble.check()
        return f"{len(ensemble.acknowledged)} writes of the chosen history"


def followers_wiped_beside_the_leader(kinds: Kinds) -> str:
    """Both followers come back empty while their leader still runs, so they know that the ensemble is not new."""
    with serving(kinds) as ensemble:
        ensemble.kill(1)
        ensemble.kill(2)
        ensemble.wipe(1, 2)
        ensemble.start(1, 2)
        ensemble.check()
        return "they took the leader's data"


def standalone_run(kinds: Kinds) -> str:
    """Member 1 takes writes as a standalone server, under the zxids that the ensemble uses meanwhile."""
    with serving(kinds) as ensemble:
        ensemble.stop(1)
        config = ensemble.config(1).read_text()
        ensemble.config(1).write_text(re.sub(r"(?m)^server\..*\n", "", config))
        ensemble.start(1)
        wait_for(lambda: mode(ensemble.client(1)) == "standalone")
        stray = Client(ensemble.client(1))
        stray.create("/stray")
        stray.end()
        ensemble.stop(1)
        ensemble.write(2, "meanwhile")
        ensemble.config(1).write_text(config)
        ensemble.start(1)
        ensemble.check()
        assert "/stray" not in ensemble.tree(1)
        return "its own writes were set aside"


def grow_by_restarts(kinds: Kinds) -> str:
    """Members 4 and 5 start with five server lines, and then 3, 2 and 1 restart with them."""
    with Members(kinds) as ensemble:
        five = {id: ensemble.config(id).read_text() for id in (1, 2, 3)}
        for id, config in five.items():
            ensemble.config(id).write_text(re.sub(r"(?m)^server\.[45]=.*\n", "", config))
        ensemble.start_led_by_3()
        ensemble.write(1, "three")
        ensemble.start(4, 5)
        for id in (3, 2, 1):
            ensemble.stop(id)
            time.sleep(2)
            ensemble.config(id).write_text(five[id])
            ensemble.start(id)
            time.sleep(3)
            for other in [other for other, role in ensemble.modes().items() if role]:
                try:
                    ensemble.write(other, f"after-{id}-through-{other}", 1)
                except (OSError, ZkError):
                    pass  # It has lost its leader meanwhile, and nothing was acknowledged.
        ensemble.check()
        return f"{len(ensemble.acknowledged)} writes on all five"


def lists_in_leaderinfo(kinds: Kinds) -> str:
    """Member 3 leads with a longer server list. Its quorum needs both others, so their LEADERINFO carries both lists."""
    with Members(kinds) as ensemble:
        four = {id: ensemble.config(id).read_text() for id in (1, 2, 3)}
        for id, config in four.items():
            ensemble.config(id).write_text(re.sub(r"(?m)^server\.4=.*\n", "", config))
        assert ensemble.start_led_by_3() == 3, ensemble.modes()
        ensemble.write(3, "three")
        ensemble.stop(1, 2, 3)
        for id, config in four.items():
            ensemble.config(id).write_text(config)
        ensemble.start(3, 2, 1)
        assert ensemble.leader() == 3, ensemble.modes()
        ensemble.write(1, "four")
        ensemble.check()
        return "both follow"


def lost_quorum(kinds: Kinds, extra: Sequence[str] = ()) -> str:
    """One member is damaged, one lags and the third is gone. `recover` finds the newest data, and two members serve."""
    with serving(kinds, *extra) as ensemble:
        ensemble.stop(2)
        ensemble.write(1, "missed")
        ensemble.stop(3, 1)
        # The last record closes a session, so no write is lost.
        flip(newest_log(ensemble.files(1)), newest_log(ensemble.files(1)).stat().st_size - 3)
        ensemble.start(1, 2)
        ensemble.expect_guard(1, "damaged")
        ensemble.stop()
        ensemble.recover(2, 1)
        ensemble.start(2, 1)
        ensemble.check()
        assert not (ensemble.files(1) / "forceElection").exists()
        ensemble.write(2, "recovered")
        ensemble.recover(3, flags=["--rejoin"])
        ensemble.start(3)
        ensemble.check()
        return f"{len(ensemble.acknowledged)} writes"


def emptied_members_start_first(kinds: Kinds) -> str:
    """Members that `recover` has emptied do not found an ensemble without the chosen one."""
    with serving(kinds) as ensemble:
        ensemble.stop()
        ensemble.recover(1)
        ensemble.recover(2, 3, flags=["--rejoin"])
        ensemble.start(2, 3)
        ensemble.expect_guard(3, "empty_voters")
        ensemble.start(1)
        ensemble.check()
        return "they waited for the chosen member"


def java_in_between(kinds: Kinds) -> str:
    """A Java server uses member 1's directory: with ordinary markers, and after a repair."""
    with serving(kinds) as ensemble:
        for number in range(2):
            ensemble.stop(1)
            ensemble.kinds[1] = "java"
            ensemble.start(1)
            leader = ensemble.leader()
            if number == 1:
                # A new epoch makes the markers void.
                ensemble.stop(2 if leader == 1 else leader)
                ensemble.start(2 if leader == 1 else leader)
                ensemble.leader()
            ensemble.write(1, f"java-{number}")
            ensemble.stop()
            ensemble.kinds[1] = "ox"
            ensemble.start(1, 2)
            ensemble.check()
            assert "oxkeeper_repairs_total 0" in ensemble.page(1, "/metrics"), ensemble.tail(1)
            ensemble.start(3)
            ensemble.check()
            ensemble.write(1, f"ox-{number}")
            ensemble.stop(1)
            flip(newest_log(ensemble.files(1)), 300)
            ensemble.start(1)
            ensemble.check()
        return "it counted at once, both times"


def scrubbing(kinds: Kinds) -> str:
    """All members have a damaged log while they run. Each replaces it from memory, so all can restart."""
    with serving(kinds, "scrub.interval=1") as ensemble:
        for id in kinds:
            flip(newest_log(ensemble.files(id)), 300)
        for id in kinds:
            wait_for(lambda id=id: "a restart no longer needs the damaged files" in ensemble.log(id))
        ensemble.write(1, "later")
        for id in kinds:
            ensemble.kill(id)
        ensemble.start()
        ensemble.check()
        return "three damaged logs"


test = scenarios([
    ("ox-damaged-log-snapshot-epoch", partial(damaged_follower, count=3), OX3, VARIANT),
    ("ox-damaged-files", damaged_follower, OX3),
    ("java-leads-damaged-files", damaged_follower, JAVA_LEADS, MORE_JAVA),
    ("ox-memory-of-a-repair", memory_of_a_repair, OX3),
    ("ox-wiped-and-lagging", wiped_and_lagging, OX3),
    ("ox-damaged-and-lagging", damaged_and_lagging, OX3, VARIANT),
    ("ox-recreated-and-lagging", recreated_and_lagging, OX3, VARIANT),
    ("java-lags-beside-damaged", damaged_and_lagging, {1: "ox", 2: "java", 3: "ox"}, MORE_JAVA),
    ("ox-two-empty-members", partial(two_empty_members, keeps_survivor=True), OX3),
    ("ox-survivor-rejoins", partial(two_empty_members, keeps_survivor=False), OX3),
    ("ox-survivor-accepted-later-epoch", survivor_with_a_later_accepted_epoch, OX3),
    ("java-two-empty-members", partial(two_empty_members, keeps_survivor=True), {1: "ox", 2: "java", 3: "java"}, MORE_JAVA),
    ("ox-foreign-diff", partial(two_empty_members, keeps_survivor=True, writes=60), OX3),
    ("ox-wiped-beside-leader", followers_wiped_beside_the_leader, OX3),
    ("ox-standalone-run", standalone_run, OX3),
    ("java-leads-standalone-run", standalone_run, JAVA_LEADS, MORE_JAVA),
    ("ox-grows-by-restarts", grow_by_restarts, dict.fromkeys(range(1, 6), "ox")),
    ("java-ignores-server-lists", lists_in_leaderinfo, {1: "java", 2: "java", 3: "ox", 4: "ox"}, MORE_JAVA),
    ("ox-lost-quorum", lost_quorum, OX3),
    ("ox-lost-quorum-no-autocreate", partial(lost_quorum, extra=["db.autocreate=false"]), OX3, VARIANT),
    ("ox-emptied-start-first", emptied_members_start_first, OX3),
    ("java-in-between", java_in_between, JAVA_LEADS, MORE_JAVA),
    ("ox-scrubbing", scrubbing, OX3),
])
