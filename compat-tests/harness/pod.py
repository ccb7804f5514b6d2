"""Options with which a benchmark runs a server as the Helm chart would on a large node. The limit is compared, not enforced."""

import argparse
import re

from .programs import ROOT

VALUES = ROOT / "docker/helm/oxkeeper/values.yaml"
MIB = 1 << 20
# The size of a cpu_set_t.
CORES_MAX = 1024


def chart_number(pattern: str) -> int:
    found = re.search(pattern, VALUES.read_text(), re.MULTILINE)
    assert found, f"{VALUES} has no line like {pattern}"
    return int(found[1])


LIMIT_MIB = 1024 * chart_number(r"^  limits: \{memory: (\d+)Gi\}")
LIMIT_MB = LIMIT_MIB * MIB / 1e6
BUDGET_MIB = LIMIT_MIB * chart_number(r"^memoryBudgetPercent: (\d+)") // 100


def count(text: str) -> int:
    if not 1 <= int(text) <= CORES_MAX:
        raise argparse.ArgumentTypeError(f"must be between 1 and {CORES_MAX}")
    return int(text)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cores", type=count, default=0, help="the number of cores that the servers see (default: the real one)")
    parser.add_argument("--reactors", type=count, help="sets reactorThreads (default: the server chooses)")
    parser.add_argument("--pod", action="store_true",
                        help=f"set the Helm chart's memoryBudgetInMb={BUDGET_MIB}, and fail if a server reaches its limit of {LIMIT_MIB} MiB")


def settings(options: argparse.Namespace) -> dict[str, object]:
    return {"reactorThreads": options.reactors, "memoryBudgetInMb": BUDGET_MIB if options.pod else None}


def verdict(peak_mb: float) -> tuple[bool, str]:
    return peak_mb < LIMIT_MB, f"the peak of one server was {peak_mb:,.0f} MB, {100 * peak_mb / LIMIT_MB:.0f} % of the pod's limit"
