"""The rendering of complete, partial and damaged results."""

import json
from pathlib import Path

from stress.manual.saved import Saved
from stress.manual.tables import number, page


def save(path: Path, *records: object, tail: str = "") -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text("".join(f"{json.dumps(record)}\n" for record in records) + tail)


def series(server: str, *cpu_us: float, jit_cores: float = 0) -> dict[str, object]:
    rounds = [{"cpu_us": each, "rate": 13_449, "p50_us": 920, "p99_us": 9990, "jit_cores": jit_cores} for each in cpu_us]
    return {"row": "ensemble-set-d1", "server": server, "size": 0, "rounds": rounds}


def test_rounding() -> None:
    assert list(map(number, (0.1204, 3, 9.96, 84.4, 244.2, 918_400))) == ["0.12", "3.0", "10", "84", "244", "918,000"]


def test_medians_and_baseline(tmp_path: Path) -> None:
    save(tmp_path / "writes/writes.json", {"rows": [series("oxkeeper", 80, 500, 90), series("baseline", 100, 100, 100)]})

    text = page(Saved(tmp_path))
    assert "| three members, 15 × 1 | Oxkeeper | 90 µs | 13,400 | 0.92 ms | 10 ms |" in text
    assert "| three members, 15 × 1 | Java | TBD | TBD | TBD | TBD |" in text
    assert "| ensemble-set-d1 | 0.90 | 1.00 |" in text
    assert "Warnings" not in text


def test_a_row_with_a_delay_stays_apart_from_the_same_row_without(tmp_path: Path) -> None:
    def single(server: str, p50_us: float) -> dict[str, object]:
        rounds = [{"cpu_us": 500, "rate": 1e6 / p50_us, "p50_us": p50_us, "p99_us": 2 * p50_us}] * 3
        return {"row": "ensemble-single", "server": server, "size": 0, "rounds": rounds}

    save(tmp_path / "writes/writes.json", {"rows": [single("oxkeeper", 2000), single("baseline", 4000)]})
    save(tmp_path / "distant/distant.json", {"rows": [single("oxkeeper", 25_000)]})

    text = page(Saved(tmp_path))
    assert "| three members, 1 × 1 | Oxkeeper | 500 µs | 500 | 2.0 ms | 4.0 ms |" in text
    assert "| 1 × 1, through a follower | 20 ms | Oxkeeper | 40 | 25 ms | 50 ms |" in text
    assert "| 1 × 1, through a follower | 20 ms | Java | TBD | TBD | TBD |" in text
    assert "| ensemble-single | 1.00 | 2.00 | 0.50 | 0.50 |" in text


def test_etcd_shows_only_its_cpu_time(tmp_path: Path) -> None:
    save(tmp_path / "writes/writes.json", {"rows": [series("etcd", 700, 800, 900)], "versions": {"etcd": "etcd Version: 3.4.23"}})

    text = page(Saved(tmp_path))
    assert "| three members, 15 × 1 | etcd | 800 µs | – | – | – |" in text
    assert "- **etcd:** 3.4.23" in text


def test_leader_failures_show_the_worst_round(tmp_path: Path) -> None:
    case = {"failure": "frozen", "server": "oxkeeper", "timeout_s": 6, "followers_wait_ms": 1100, "disconnected": 5}
    rounds = [case | {"wait_ms": wait_ms, "expired": int(wait_ms > 9000)} for wait_ms in (4100, 9900, 4200, 4300, 4400)]
    save(tmp_path / "failover/failover.jsonl", *rounds, {"failure": "killed", "server": "etcd", "timeout_s": 1, "wait_ms": 2000})

    text = page(Saved(tmp_path))
    assert "| frozen | Oxkeeper | session, 6 s | 4,300 ms | 9,900 ms | 1,100 ms | 5 | 1 |" in text
    assert "| frozen | Oxkeeper | session, 30 s | TBD | TBD | TBD | TBD | TBD |" in text
    assert "| killed | etcd | request, 1 s | 2,000 ms (1 of 5 rounds) | 2,000 ms | – | – | – |" in text


def test_a_watch_costs_what_it_adds_to_a_session(tmp_path: Path) -> None:
    save(tmp_path / "sizing/sessions.jsonl", {"machine": {}}, {"sessions": 1000, "memory_mb": 7})
    save(tmp_path / "sizing/shared-watches.jsonl", {"sessions": 1000, "memory_mb": 10.6})
    save(tmp_path / "sizing/own-watches.jsonl", {"sessions": 1000, "failure": "timeout"})

    text = page(Saved(tmp_path))
    assert "plain connection | three members together | 7.0 KB |" in text
    assert "many sessions watch | the client's member | 12 B |" in text
    assert "one session watches | the client's member | TBD |" in text


def test_a_file_that_is_cut_short_keeps_its_rounds(tmp_path: Path) -> None:
    case = {"event": "kill", "server": "java", "znodes": 30_000}
    rounds = [case | {"costs": {"running": {"wait_ms": 900, "closed": closed, "expired": 0}}} for closed in (0, 6)]
    save(tmp_path / "routine/routine.jsonl", *rounds, tail='{"event"')

    text = page(Saved(tmp_path))
    assert "| 30,000 | Java | 900 ms (2 of 3 rounds) | 6 | 0 |" in text
    assert "routine.jsonl is incomplete" in text


def test_unfair_results_get_warnings(tmp_path: Path) -> None:
    save(tmp_path / "writes/writes.json", {"rows": [series("java", 300, jit_cores=0.4)]})
    save(tmp_path / "writes/part.json", {"setup": "one build", "passed": True})
    save(tmp_path / "cores/part.json", {"setup": "another build", "passed": False})

    text = page(Saved(tmp_path))
    assert "Java was not fully warm in ensemble-set-d1" in text
    assert "The part cores has failed" in text
    assert "differ in the program or the machine: writes; cores" in text
