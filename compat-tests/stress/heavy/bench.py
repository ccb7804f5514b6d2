#!/usr/bin/env python3
"""Measures what a heavy client costs an ordinary one, on Oxkeeper and on Apache ZooKeeper, in alternating rounds.

Each workload runs on a new standalone server. Beside it, an ordinary client alternates one write and one read. For each of
its requests the benchmark records the CPU time that the whole server process used between request and reply. The table has
the longest such wait, and the growth and peak of the server's resident memory, over all rounds. "rejected" means that the server
closed or refused the heavy client, and "failed" that the ordinary client got an error. Use an otherwise idle machine.
"""

import argparse
import multiprocessing
import os
import re
import resource
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness import pod
from harness.programs import COMPAT, Program
from harness.server import SETTINGS, Server
from harness.site import Site
from lib.free_ports import free_ports
from workloads import WORKLOADS, Ports, Workload, connect, zk

RUN_LIMIT_S = 40
# Exit code of a heavy client that the server has closed or refused, which is a legitimate response.
REJECTED = 3


@dataclass
class Result:
    wait_cpu_ms: float = 0
    wait_ms: float = 0
    growth_mb: float = 0
    peak_mb: float = 0
    ordinary_failed: bool = False
    heavy_rejected: bool = False


def cpu_ms(pid: int) -> float:
    """The CPU clock of another process, as clock_getcpuclockid(3) names it."""
    return time.clock_gettime(~pid << 3 | 2) * 1000


def memory_mb(pid: int, name: str) -> float:
    found = re.search(rf"{name}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(found[1]) * 1024 / 1e6 if found else 0


def run_heavy(workload: Workload, ports: Ports) -> None:
    # The measuring process must not wait for a core behind this one.
    os.nice(10)
    try:
        workload.run(ports)
    except (OSError, zk.ZkError):
        sys.exit(REJECTED)


def observe(workload: Workload, ports: Ports, pid: int, result: Result) -> None:
    workload.prepare(ports)
    client = connect(ports)
    client.create("/ordinary")
    for _ in range(500):
        client.set("/ordinary", client.get("/ordinary"))
    result.peak_mb = max(result.peak_mb, memory_mb(pid, "VmHWM"))
    Path(f"/proc/{pid}/clear_refs").write_text("5")
    before = memory_mb(pid, "VmRSS")
    # A workload has closures, which only a forked process can receive.
    heavy = multiprocessing.get_context("fork").Process(target=run_heavy, args=(workload, ports))
    heavy.start()
    deadline = time.monotonic() + RUN_LIMIT_S
    client.socket.settimeout(RUN_LIMIT_S / 2)
    try:
        while heavy.is_alive() and time.monotonic() < deadline:
            for request in (lambda: client.set("/ordinary", bytes(100)), lambda: client.get("/ordinary")):
                began, began_cpu = time.monotonic(), cpu_ms(pid)
                request()
                result.wait_cpu_ms = max(result.wait_cpu_ms, cpu_ms(pid) - began_cpu)
                result.wait_ms = max(result.wait_ms, (time.monotonic() - began) * 1000)
            time.sleep(0.001)
    except (OSError, zk.ZkError):
        result.ordinary_failed = True
    finally:
        heavy.kill()
        heavy.join()
    if heavy.exitcode == 1:
        sys.exit(f"the workload {workload.name} has failed")
    result.heavy_rejected |= heavy.exitcode == REJECTED
    result.growth_mb = max(result.growth_mb, memory_mb(pid, "VmHWM") - before)
    result.peak_mb = max(result.peak_mb, memory_mb(pid, "VmHWM"))


def measure(options: argparse.Namespace, command: list[str], workload: Workload, result: Result) -> None:
    with tempfile.TemporaryDirectory(prefix="oxkeeper-heavy-") as directory:
        server = Server(Program(tuple(command)), directory)
        ports = Ports(server.port, *free_ports(1))
        admin = {"admin.enableServer": "true", "admin.serverAddress": server.host, "admin.serverPort": ports.admin}
        server.configure({**SETTINGS, **pod.settings(options), **admin, **workload.settings})
        # Java gets the heap of zkServer.sh and its optimizing compiler.
        server.environment = {**Site(cores=options.cores).environment(), "JVMFLAGS": "-Xmx1000m -XX:TieredStopAtLevel=4"}

        with server:
            server.wait_for_mode(300)
            observe(workload, ports, server.pid, result)


def cells(result: Result) -> str:
    wait = "failed" if result.ordinary_failed else f"{result.wait_cpu_ms:,.0f} ms ({result.wait_ms:,.0f})"
    return f"{wait} | {result.growth_mb:,.0f} MB{', rejected' if result.heavy_rejected else ''} | {result.peak_mb:,.0f} MB"


def fits_pod(results: dict[str, Result]) -> bool:
    """Prints the verdict. A server that has died has no peak, so the ordinary client must have been served too."""
    largest = max(results, key=lambda name: results[name].peak_mb)
    fits, text = pod.verdict(results[largest].peak_mb)
    print(f"\n{'PASS' if fits else 'FAIL'} {largest}: {text}")

    failed = [name for name, result in results.items() if result.ordinary_failed]
    for name in failed:
        print(f"FAIL {name}: the ordinary client got an error")
    return fits and not failed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("workloads", nargs="*", help=", ".join(workload.name for workload in WORKLOADS))
    parser.add_argument("--oxkeeper", default="target/release/oxkeeper", help="the program (default: %(default)s)")
    parser.add_argument("--no-java", action="store_true")
    parser.add_argument("--rounds", type=int, default=3)
    pod.add_arguments(parser)
    options = parser.parse_args()
    if unknown := set(options.workloads) - {workload.name for workload in WORKLOADS}:
        parser.error(f"no such workload: {', '.join(sorted(unknown))}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    servers = {"Oxkeeper": [options.oxkeeper, "server"]} | ({} if options.no_java else {"Java": [str(COMPAT / "lib/java-server")]})
    print("| Heavy client |" + "".join(f" {name}: wait, CPU (elapsed) | {name}: memory added | {name}: peak |" for name in servers))
    print("|---|" + "--:|--:|--:|" * len(servers))

    ours = {}
    for workload in WORKLOADS:
        if options.workloads and workload.name not in options.workloads:
            continue
        results = {name: Result() for name in servers}
        for number in range(options.rounds):
            for name in list(servers)[::-1 if number % 2 else 1]:
                measure(options, servers[name], workload, results[name])
        print(f"| {workload.description} | {' | '.join(map(cells, results.values()))} |", flush=True)
        ours[workload.name] = results["Oxkeeper"]

    if options.pod and not fits_pod(ours):
        sys.exit(1)


if __name__ == "__main__":
    main()
