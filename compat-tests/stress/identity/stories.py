"""What happens in a row. A story yields the name and the finding of each check."""

from collections.abc import Iterator
from contextlib import suppress
from enum import Enum, auto

from harness.client import Client
from harness.hosts import run
from harness.server import wait_for
from harness.wire import ZkError

from . import checks
from .checks import Writers, has_paths, like_java, rejoins, serve
from .lab import CLIENT_PORT, ELECTION_PORT, IDS, QUORUM_PORT, START_S, ZNODE, Lab
from .outcome import Finding, Harm

Findings = Iterator[tuple[str, Finding]]


class Move(Enum):
    ADDRESS = auto()
    NAME = auto()
    # The new host itself resolves the name to the old address, for the first seconds.
    STALE_NAME = auto()


def copy(lab: Lab, *, original_runs: bool) -> Findings:
    """All volumes are copied to hosts whose zoo.cfg names only those hosts. A client of the copy deletes a znode."""
    lab.start_ensemble()
    originals, copies = list(lab.members.values()), list(lab.spares.values())
    if not original_runs:
        for host in originals:
            host.kill()

    for n, host in lab.spares.items():
        run("cp", "-aT", str(lab.members[n].data), str(host.data))
        lab.configure(host, n, lab.spares)
        lab.count_packets(host, originals, [CLIENT_PORT, QUORUM_PORT, ELECTION_PORT])
    for host in copies:
        host.start()

    writers = Writers()
    if original_runs:
        yield "clients of the original", writers.write(originals, starting=copies[-1])
    yield "copy serves", serve(copies)
    yield "data of the copy", has_paths(copies, [ZNODE])

    for host in copies:
        with suppress(OSError, ZkError), Client(host.address) as client:
            client.delete(ZNODE)
    if original_runs:
        yield "data of the original", has_paths(originals, writers.acknowledged)

    packets = sum(map(lab.counted_packets, copies))
    yield "packets to the original", Finding(Harm.LOST_WRITE if packets else Harm.NONE, str(packets))


def clone(lab: Lab, *, original_runs: bool) -> Findings:
    return clone_beside_member(lab) if original_runs else clone_of_stopped_member(lab)


def clone_beside_member(lab: Lab, *, server_id: int | None = None, leader: int = 2, kills_leader: bool = False) -> Findings:
    """A member's disk boots on a second address. By default, the member is a follower."""
    lab.start_ensemble(leader)
    server_id = server_id or lab.follower()
    leading = lab.members[lab.leader()]
    members = list(lab.members.values())

    twin = lab.clone(server_id)
    lab.boot(twin, server_id)

    writers = Writers()
    yield "clients", writers.write(members, starting=twin)
    yield "clone", Finding(Harm.NONE, twin.state())
    if lab.is_oxkeeper and twin.is_running:
        yield "status", checks.status_names(lab.others(server_id)[0], [lab.members[server_id], twin])

    if kills_leader:
        leading.kill()
        members.remove(leading)
        yield "election", serve(members)
        yield "clients after the election", writers.write(members)

    twin.kill()
    yield "serves without the clone", serve(members)
    yield "data", has_paths(members, writers.acknowledged)


def clone_of_stopped_member(lab: Lab) -> Findings:
    """A stopped follower's disk boots on a second address. Then the follower starts again."""
    lab.start_ensemble()
    server_id = lab.follower()
    original = lab.members[server_id]
    original.kill()

    twin = lab.clone(server_id)
    lab.boot(twin, server_id)
    writers = Writers()
    yield "clients of the others", writers.write(lab.others(server_id), starting=twin)
    yield "clone serves", like_java(serve([twin], Harm.FAILED_REQUEST))

    # Both processes have a claim: one still answers, and the other restarts.
    lab.boot(original, server_id)
    rejoins(original)
    yield "clients after the member's return", like_java(writers.write(lab.members.values()))

    twin.kill()
    yield "serves without the clone", serve(lab.members.values())
    yield "data", has_paths(lab.members.values(), writers.acknowledged)


def move(lab: Lab, *, how: Move, original_runs: bool, server_id: int | None = None) -> Findings:
    """A follower moves to another host. If its old process still runs, the old host vanishes without closing its sockets."""
    lab.start_ensemble()
    server_id = server_id or lab.follower()
    old = lab.members[server_id]
    if original_runs:
        lab.unplug(old)
    else:
        old.kill()

    new = lab.members[server_id] = lab.clone(server_id)
    if how is Move.STALE_NAME:
        new.local_names[old.name] = old.host
    if how is Move.ADDRESS:
        lab.move_address(old, new)
    else:
        lab.move_name(old, new)

    lab.boot(new, server_id)
    yield "rejoins", rejoins(new)

    if how is Move.STALE_NAME:
        yield "clients under the stale name", Writers().write([new])
        new.local_names.clear()
        lab.publish_names()

    yield from lose_leader(lab)


def restart(lab: Lab) -> Findings:
    lab.start_ensemble()
    server_id = lab.follower()
    host = lab.members[server_id]

    host.kill()
    lab.boot(host, server_id)
    yield "rejoins", rejoins(host)
    yield from lose_leader(lab)


def lose_leader(lab: Lab) -> Findings:
    """Both followers must take part in the election."""
    leader = lab.leader()
    lab.members[leader].kill()
    yield "election", serve(lab.others(leader))
    yield "data", has_paths(lab.others(leader), [ZNODE])


def spread_wildcard(lab: Lab, *, first: tuple[int, ...], keeps_files: bool = False) -> Findings:
    """The first leader sends its server list, with its wildcard, to the others. Then each member is killed and started in turn.

    The members in `first` elect that leader. With `keeps_files`, a member restarts with the configuration that it has rewritten.
    """
    for n in reversed(first):
        lab.boot(lab.members[n], n)
    wait_for(lambda: any(lab.members[1].home.glob("zoo.cfg.dynamic.[0-9]*")), START_S)
    for n in set(IDS) - set(first):
        lab.boot(lab.members[n], n)
    yield "forms", serve(lab.members.values())

    leader = max(first)
    for server_id in [leader, *(n for n in reversed(IDS) if n != leader)]:
        survivors = dict(lab.members)
        host = survivors.pop(server_id)
        is_approved = lab.is_oxkeeper and any(checks.approves_stop(asked, server_id) for asked in lab.members.values())

        host.kill()
        service = serve(survivors.values())
        yield f"serves without {server_id}", service
        if is_approved:
            yield f"--can-stop {server_id}", Finding(service.harm, "approved")
        if lab.is_oxkeeper:
            yield f"another stop without {server_id}", checks.refuses_stops(survivors)

        if keeps_files:
            host.start()
        else:
            lab.boot(host, server_id)
        yield f"{server_id} rejoins", rejoins(host)


def listen_on_loopback(lab: Lab) -> Findings:
    """Only member 3 resolves its name to 127.0.1.1. No peer can dial it, but it can dial them."""
    host = lab.members[3]
    host.local_names[host.name] = "127.0.1.1"
    lab.publish_names()
    lab.start_members(1, 2)

    lab.configure(host, 3, lab.members)
    host.start()
    yield "joins", rejoins(host)
    yield "clients", Writers().write(lab.members.values())


def unbindable_address(lab: Lab) -> Findings:
    """Member 3 starts on a host that lacks the address of its line, such as a floating one."""
    lab.start_members(1, 2)
    host = lab.spares[3]

    lab.configure(host, 3, lab.members)
    host.start()
    yield "joins", serve([host], Harm.FAILED_REQUEST)
    yield "clients", Writers().write([*lab.others(3), host])
