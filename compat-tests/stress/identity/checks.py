"""What clients and operators see. Each check returns a finding, and raises nothing for a server's failure."""

import re
import time
from collections.abc import Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from harness.client import Client, opens_session, word
from harness.server import wait_for
from harness.wire import ZkError

from .lab import START_S, ZNODE, Host
from .outcome import Finding, Harm

# Half of syncLimit, so a member that waits for its old connection to time out is late.
AT_ONCE_S = 5
# Longer than initLimit.
GIVE_UP_S = 25
# Longer than the three attempts of a Java server to bind its election address.
WRITING_S = 6
PAUSE_S = 0.2


def like_java(finding: Finding) -> Finding:
    """Accepts as much harm as Java does in the same check."""
    return replace(finding, is_promised=False)


def wait_for_process(host: Host) -> None:
    """Keeps the start of a JVM out of the measured times."""
    wait_for(lambda: not host.is_running or word(host.address, "ruok"), START_S, PAUSE_S)


def serve(hosts: Collection[Host], otherwise: Harm = Harm.OUTAGE, late_s: float = float("inf")) -> Finding:
    """Opening a session is a write, so it proves a quorum."""
    start = time.monotonic()
    while not all(opens_session(host.address) for host in hosts):
        if time.monotonic() - start > GIVE_UP_S or not all(host.is_running for host in hosts):
            return Finding(otherwise, ", ".join(f"host {host.number} {host.state()}" for host in hosts))
        time.sleep(PAUSE_S)

    elapsed_s = time.monotonic() - start
    return Finding(Harm.WAIT if elapsed_s > late_s else Harm.NONE, f"after {elapsed_s:.1f} s")


def rejoins(host: Host) -> Finding:
    wait_for_process(host)
    return serve([host], Harm.FAILED_REQUEST, AT_ONCE_S)


def has_paths(hosts: Iterable[Host], paths: Collection[str]) -> Finding:
    for host in hosts:
        try:
            with Client(host.address) as client:
                client.sync()
                lost = set(paths) - {f"/{name}" for name in client.children("/")}
        except (OSError, ZkError) as error:
            return Finding(Harm.FAILED_REQUEST, f"host {host.number}: {error}")

        if lost:
            return Finding(Harm.LOST_WRITE, f"host {host.number} lacks {len(lost)} znodes, such as {min(lost)}")
    return Finding(Harm.NONE, "kept")


class Writers:
    """One client on each given host. They remember which writes were acknowledged."""

    def __init__(self) -> None:
        self.acknowledged = [ZNODE]
        self._deadline = 0.0

    def write(self, hosts: Collection[Host], starting: Host | None = None) -> Finding:
        """Writes for WRITING_S, and also for as long as the process on `starting` takes to start."""
        self._deadline = float("inf")
        with ThreadPoolExecutor(len(hosts)) as pool:
            results = {host.number: pool.submit(self._count_failures, host) for host in hosts}
            try:
                if starting:
                    wait_for_process(starting)
            finally:
                self._deadline = time.monotonic() + WRITING_S

        failures = [f"{result.result()} failures on host {number}" for number, result in results.items() if result.result()]
        return Finding(Harm.FAILED_REQUEST, ", ".join(failures)) if failures else Finding(Harm.NONE, "no failure")

    def _count_failures(self, host: Host) -> int:
        failures = 0
        while time.monotonic() < self._deadline:
            try:
                with Client(host.address) as client:
                    while time.monotonic() < self._deadline:
                        self.acknowledged.append(client.create(f"/write-{host.number}-{time.monotonic_ns()}"))
                        time.sleep(PAUSE_S)
            except (OSError, ZkError):
                failures += 1
                time.sleep(PAUSE_S)
        return failures


def status_names(asked: Host, hosts: Iterable[Host]) -> Finding:
    output = asked.status().stdout
    print(output)

    missing = [host.host for host in hosts if not re.search(rf"\b{re.escape(host.host)}\b", output)]
    return Finding(Harm.FAILED_REQUEST, f"does not name {' and '.join(missing)}") if missing else Finding(Harm.NONE, "names both")


def approves_stop(asked: Host, server_id: int) -> bool:
    answer = asked.status("--can-stop", str(server_id))
    print(answer.stdout, answer.stderr)
    return answer.returncode == 0


def refuses_stops(survivors: dict[int, Host]) -> Finding:
    """The survivors are a bare quorum, so none of them can stop."""
    for asked in survivors.values():
        for server_id in survivors:
            if approves_stop(asked, server_id):
                return Finding(Harm.OUTAGE, f"--can-stop {server_id} approves on host {asked.number}")
    return Finding(Harm.NONE, "refused")
