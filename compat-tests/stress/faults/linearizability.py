"""Has Porcupine judge the history of a round. Unlike the model, it sees only values and times, and no zxid."""

import json
import subprocess
from collections.abc import Collection, Iterator

from client import OK, UNKNOWN, Record

# The return time of a write whose outcome is unknown: it may take effect at any later time.
NEVER_NS = 1 << 62


def reads(history: list[Record], lax: Collection[int], needs_sync: bool) -> Iterator[tuple[Record, float]]:
    """Yields each read that must be linearizable, with its start. With `needs_sync`, that is the start of the sync
    just before it on the same connection. The `lax` members promise nothing."""
    previous: dict[int, Record] = {}
    for record in history:
        before, previous[record.session] = previous.get(record.session), record
        if record.kind != "get" or record.outcome != OK:
            continue
        if not needs_sync:
            yield record, record.invoked
        elif before and (before.kind, before.outcome, before.server) == ("sync", OK, record.server) and record.server not in lax:
            yield record, before.invoked


def operations(history: list[Record], lax: Collection[int], needs_sync: bool) -> list[dict[str, object]]:
    chosen = list(reads(history, lax, needs_sync))
    # A write with an unknown outcome that nobody has read cannot change the verdict, and would slow the search.
    seen = {record.value for record, _ in chosen}
    chosen += [(record, record.invoked) for record in history
               if record.kind == "set" and (record.outcome == OK or record.outcome == UNKNOWN and record.value in seen)]
    clients: dict[int, int] = {}
    return [{"client": clients.setdefault(record.session, len(clients)), "path": record.path, "write": record.kind == "set",
             "value": record.value.rstrip(b"x").decode(), "call": int(start * 1e9),
             "return": int(record.returned * 1e9) if record.outcome == OK else NEVER_NS} for record, start in chosen]


def verdicts(program: str, chosen: list[dict[str, object]], *pages_directory: str) -> dict[str, str]:
    """Returns "Ok", "Illegal" or "Unknown" for each path."""
    return json.loads(subprocess.check_output([program, *pages_directory], input=json.dumps(chosen), text=True))
