"""What sets a production ensemble apart from a new, empty one. Both launchers of ensembles take a `Site`."""

import os
from dataclasses import astuple, dataclass, replace
from pathlib import Path
from random import Random

from . import datasets
from .programs import installed

# The subtree to which `Site.subtree_rate` applies.
RATED_PATH = "/writes"
IPV6_FILTERED, IPV4_FILTERED, NAT, SIDECAR, HOST = NETWORKS = ("ipv6-filtered", "ipv4-filtered", "nat", "sidecar", "host")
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
    # One of NETWORKS, which `topology` builds. Empty if the members reach each other directly.
    network: str = ""

    def __post_init__(self) -> None:
        *numbers, network = astuple(self)
        if not all(isinstance(value, int) and value >= 0 for value in numbers):
            raise ValueError("the properties of a site are whole numbers, from 0")
        if network not in ("", *NETWORKS):
            raise ValueError(f"the network of a site is one of {', '.join(NETWORKS)}")

    @staticmethod
    def draw(seed: int, *, with_network: bool = False) -> "Site":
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

    def settings(self) -> dict[str, object]:
        """Returns settings for `Server.configure`."""
        settings: dict[str, object] = {}
        if self.cores:
            settings["reactorThreads"] = None
        if self.writers:
            settings["maxClientCnxns"] = 0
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

    def fill(self, data_directory: Path) -> None:
        if self.znodes or self.old_files:
            datasets.copy(data_directory / "version-2", self.znodes, self.old_files)


EMPTY_SITE = Site()


def extended(variable: str, *words: str) -> str:
    return " ".join([*os.environ.get(variable, "").split(), *words])
