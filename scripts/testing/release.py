"""The release check: those slow tests that guard the guarantees of docs/guarantees/testing.md, in parts that can run one at a time.

With its builds, it must fit into about two and a half hours on two cores. All other slow tests run only at night.
"""

import re
import sys

from catalog import Scenario

ALL = ""
LAST_RELEASE = r"release(?!-[0-9a-f]{7})"

# Each part has files, as `scripts/test --list` prints them. A regular expression chooses among the slow tests of a file.
PARTS = {
    "simulator": {
        "stress/simulation/long": r"seeds\[0\]|all_mutants|sequences\[2\]",
        "ensemble/sequences": "^sequences$",
    },
    "models": {
        # These two bounds take longer than all others together.
        "model/model": "^(?!.*ten-ticks)",
    },
    "power-cuts": {
        "stress/campaigns": ALL,
        "ensemble/power_cuts": ALL,
    },
    "faults": {
        "stress/faults/plans": r"plans\[0\]|misses_commits",
        "stress/partial/checks": "curator-(frozen-leader|hung-disk-leader|cannot-send)",
    },
    "recovery": {
        "ensemble/healing": ALL,
        "ensemble/histories": "^(?!.*(java|release))",
        "ensemble/runbooks": "^ox-",
    },
    "beside-java": {
        "stress/calm/campaign": r"\[(stored|drawn-0|zones-0)\]",
    },
    "upgrades": {
        "stress/partial/checks": f"upgrade-from-{LAST_RELEASE}",
        "ensemble/rolling": "rolling-upgrade",
        "ensemble/histories": f"{LAST_RELEASE}|(beside|back-to)-java",
        "ensemble/retained": f"{LAST_RELEASE}-next-epoch",
        "ensemble/scenario": "rolling-migration",
        "ensemble/timeouts": "mixed",
        "ensemble/clients": "^migration$",
    },
    "systems": {
        **{f"systems/{name}": ALL for name in ("kafka", "hbase", "hadoop", "solr", "pulsar", "helix", "storm", "clickhouse")},
        "ensemble/clients": "^kafka-leader-changes$",
    },
    "package": {
        "release/package/lint": ALL,
        "release/package/crate": "crate-contents",
        "release/guest": ALL,
        "release/image": "^image$",
        "release/helm": "helm-quick",
    },
}


def parts(scenarios: list[Scenario]) -> dict[str, list[Scenario]]:
    """Exits if an entry chooses nothing, so that a renamed test cannot leave the check unnoticed."""
    chosen: dict[str, list[Scenario]] = {part: [] for part in PARTS}
    for part, files in PARTS.items():
        for file, pattern in files.items():
            found = [one for one in scenarios if one.slow_reason and one.file == file and re.search(pattern, one.name)]
            if not found:
                sys.exit(f"scripts/testing/release.py: {file} has no slow test that matches {pattern!r}")
            chosen[part] += found
    return chosen
