"""What sets a production ensemble apart from a new, empty one. Both launchers of ensembles take a `Site`."""

import os
import shutil
from contextlib import ExitStack
from dataclasses import dataclass, fields, replace
from pathlib import Path
from random import Random

from . import datasets
from .programs import installed
from .server import Server
from .volumes import MKFS, PROFILES

# The subtree to which `Site.subtree_rate` applies.
RATED_PATH = "/writes"
IPV6_FILTERED, IPV4_FILTERED, NAT, SIDECAR, HOST = NETWORKS = ("ipv6-filtered", "ipv4-filtered", "nat", "sidecar", "host")
# The members reach each other directly, by name.
NAMED = "named"
HEAP_BASE_MB, ZNODES_PER_HEAP_MB = 768, 1500


@dataclass(frozen=True)
class Site:
    """Zero turns a property off. Java has no budget and no rates, and ignores their keys."""

    # The cores that a server sees. It then chooses its number of reactors itself.
    cores: int = 0
    znodes: int = 0
    # Snapshots and logs of earlier years, with gaps.
    old_files: int = 0
    # The clients that write through each member. The test runs them.
    writers: int = 0
    budget_mb: int = 0
    # Requests per second, above which they are delayed. All clients of a test have one address.
    subtree_rate: int = 0
    address_rate: int = 0
    # NAMED or one of NETWORKS, which `topology` builds. Empty if the members reach each other directly.
    network: str = ""
    # Profiles of `volumes`, which the members take in turn. Empty if they use the test's own file system.
    disks: tuple[str, ...] = ()
    file_system: str = "ext4"
    # Each member has a dataLogDir, on a volume of its own if there are disks.
    separate_log: bool = False
    snap_count: int = 0

    def __post_init__(self) -> None:
        numbers = [getattr(self, field.name) for field in fields(self) if field.type is int]
        if not all(isinstance(value, int) and value >= 0 for value in numbers):
            raise ValueError("the properties of a site are whole numbers, from 0")
        if self.network not in ("", NAMED, *NETWORKS):
            raise ValueError(f"the network of a site is one of {', '.join([NAMED, *NETWORKS])}")
        if not set(self.disks) <= PROFILES.keys():
            raise ValueError(f"the disks of a site are a list of {', '.join(PROFILES)}")
        if self.file_system not in MKFS:
            raise ValueError(f"the file system of a site is one of {', '.join(MKFS)}")

    @staticmethod
    def draw(seed: int, *, with_network: bool = False) -> Site:
        """`with_network` changes no other property. Consecutive seeds have each network in turn."""
        random = Random(f"site {seed}")
        site = Site(
            cores=random.choice([2, 4, 5, 8, 16, 32, 64, 96]),
            znodes=random.choice([0, 3_000, 30_000, 30_000, 100_000, 100_000, 300_000, 1_000_000]),
            old_files=random.choice([0, 100, 2_000, 5_000]),
            writers=random.choice([0, 5, 10, 20]),
            budget_mb=random.choice([0, 512, 2048]),
            subtree_rate=random.choice([0, 100, 1000]),
            address_rate=random.choice([0, 0, 2000]),
        )
        return replace(site, network=NETWORKS[seed % len(NETWORKS)]) if with_network else site

    def with_disks(self, seed: int, members: int) -> Site:
        """Draws the volumes. In half of the sites, one member has another kind of disk than the others."""
        random = Random(f"disks {seed}")
        usual = random.choice(["nvme", "cloud", "cloud", "spinning"])
        disks = [usual] * members
        if random.random() < 0.5:
            disks[random.randrange(members)] = random.choice([profile for profile in PROFILES if profile != usual])
        return replace(self, disks=tuple(disks), file_system=random.choice(list(MKFS)), separate_log=random.random() < 0.3)

    def settings(self) -> dict[str, object]:
        """Returns settings for `Server.configure`."""
        settings: dict[str, object] = {}
        if self.cores:
            settings["reactorThreads"] = None
        if self.writers:
            settings["maxClientCnxns"] = 0
        if self.snap_count:
            settings["snapCount"] = self.snap_count
        if self.budget_mb:
            settings["memoryBudgetInMb"] = self.budget_mb

        if self.subtree_rate:
            settings["requestRate.prefixes"] = f"{RATED_PATH}={self.subtree_rate}"
        if self.address_rate:
            settings["requestRate.perIdentity"] = self.address_rate
        if self.subtree_rate or self.address_rate:
            settings["requestRate.delay"] = "true"

        if self.network:
            settings["clientPortAddress"] = None
        if self.network == NAT:
            settings["quorumListenOnAllIPs"] = "true"
        return settings

    @property
    def heap_mb(self) -> int:
        return HEAP_BASE_MB + self.znodes // ZNODES_PER_HEAP_MB

    def environment(self) -> dict[str, str]:
        """Returns the variables for either server. A static program ignores `cores`, and a cgroup's CPU quota caps them."""
        variables = {}
        jvm_flags = [f"-Xmx{self.heap_mb}m"] if self.znodes else []
        if self.cores:
            variables["APPARENT_CORES"] = str(self.cores)
            variables["LD_PRELOAD"] = extended("LD_PRELOAD", *installed("cores"))
            jvm_flags.append(f"-XX:ActiveProcessorCount={self.cores}")
        if self.network in (IPV4_FILTERED, IPV6_FILTERED):
            # lib/java-server turns IPv6 off.
            jvm_flags.append("-Djava.net.preferIPv4Stack=false")
        if self.network == IPV4_FILTERED:
            jvm_flags.append("-Djava.net.preferIPv6Addresses=true")

        if jvm_flags:
            variables["SERVER_JVMFLAGS"] = extended("SERVER_JVMFLAGS", *jvm_flags)
        return variables

    def equip(self, number: int, member: Server, stack: ExitStack) -> None:
        """Gives a new member its directories and their contents. `stack` removes its volumes."""
        if self.separate_log:
            member.data_log = Path(f"{member.data}-log")
        if self.disks:
            member.use_volumes(stack, self.disks[(number - 1) % len(self.disks)], self.file_system)

        if self.znodes or self.old_files:
            with ExitStack() as preparation:
                for volume in member.volumes:
                    preparation.enter_context(volume.instant())
                self._fill(member)

    def _fill(self, member: Server) -> None:
        datasets.copy(member.data / "version-2", self.znodes, self.old_files)
        if member.data_log:
            (member.data_log / "version-2").mkdir(parents=True)
            for log in list(member.data.glob("version-2/log.*")):
                shutil.move(log, member.data_log / "version-2")


EMPTY_SITE = Site()


def extended(variable: str, *words: str) -> str:
    return " ".join([*os.environ.get(variable, "").split(), *words])
