"""Reads the memory and the file descriptors of processes from /proc. Each figure is a sum."""

import os
from pathlib import Path


def status_mb(pids: list[int], field: str) -> float:
    lines = (line for pid in pids for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return sum(int(line.split()[1]) for line in lines if line.startswith(field)) * 1024 / 1e6


def resident_mb(pids: list[int]) -> float:
    return status_mb(pids, "VmRSS:")


def peak_mb(pids: list[int]) -> float:
    return status_mb(pids, "VmHWM:")


def reset_peak(pids: list[int]) -> None:
    for pid in pids:
        Path(f"/proc/{pid}/clear_refs").write_text("5")


def descriptors(pids: list[int]) -> int:
    return sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in pids)


def tcp_drops() -> int:
    """The packets that the kernel has dropped for lack of socket memory, for all processes."""
    names, values = (line.split() for line in Path("/proc/net/netstat").read_text().splitlines() if line.startswith("TcpExt:"))
    return int(values[names.index("TCPRcvQDrop")])
