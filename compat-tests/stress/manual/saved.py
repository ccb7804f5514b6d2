"""Reads the samples that the benchmarks have saved. Any file may be missing or cut short."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .parts import PARTS

Record = dict[str, Any]


class Saved:
    def __init__(self, directory: Path) -> None:
        self.warnings: list[str] = []
        # The descriptions of the program and the machine, each with the parts that it applies to.
        self.setups: dict[str, list[str]] = {}
        self.etcd_versions: set[str] = set()
        self._samples: list[Record] = []

        for name, part in PARTS.items():
            for state in self._records(directory / name / "part.json"):
                self.setups.setdefault(state["setup"], []).append(name)
                if not state["passed"]:
                    self.warnings.append(f"The part {name} has failed or was stopped. Its report is in {directory / name}.")

            for run in part.runs:
                for record in self._records(directory / name / part.file(run)):
                    self._samples += [sample | {"run": run} for sample in samples(part.benchmark, record)]
                    if version := record.get("versions", {}).get("etcd"):
                        self.etcd_versions.add(version.removeprefix("etcd Version: "))

    def values(self, measure: str, **where: object) -> list[float]:
        """Returns one value for each round."""
        return [sample[measure] for sample in self._samples if measure in sample and where.items() <= sample.items()]

    def _records(self, path: Path) -> Iterator[Record]:
        if not path.exists():
            return

        text = path.read_text()
        try:
            yield from map(json.loads, text.splitlines() if path.suffix == ".jsonl" else [text])
        except json.JSONDecodeError as error:
            self.warnings.append(f"{path} is incomplete: {error}")


def samples(benchmark: str, record: Record) -> list[Record]:
    """Returns flat records, each with the figures of one round and the names of its row and server."""
    if benchmark == "summary":
        return [series | sample for series in record["rows"] for sample in series["rounds"]]
    if benchmark == "failover":
        return [record]
    if benchmark == "routine":
        return [record | record["costs"]["running"]]
    return [{"session_bytes": 1e6 * record["memory_mb"] / record["sessions"]}] if "memory_mb" in record else []
