"""free_ports.py N: prints the first of N consecutive ports of 127.0.0.1 that are free now.

Tests that run at the same time name the same file in TEST_PORTS_FILE, and get different ports.
"""
import fcntl
import os
import random
import socket
import sys

# A server may open its port long after it was told of it, and a member leaves its own when it is killed.
GIVEN = set()
# The ports from 10,000 to here belong to the tests in Rust: tools/dev.rs, lib/program.rs, the campaigns and the differential test.
FIRST = 18000
# A port in TEST_PORTS_FILE is reserved until this many others follow it.
RESERVED_MAX = 2000


def free(port):
    with socket.socket() as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            s.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def free_ports(count):
    if not (path := os.environ.get("TEST_PORTS_FILE")):
        return choose(count, GIVEN)
    with open(path, "r+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        ports = choose(count, GIVEN.union(map(int, file.read().split()[-RESERVED_MAX:])))
        print(*ports, file=file)
        return ports


def choose(count, reserved):
    """Below those that the kernel takes for outgoing connections, and none that is reserved."""
    try:
        with open("/proc/sys/net/ipv4/ip_local_port_range") as f:
            end = int(f.read().split()[0])
    except OSError:
        end = 32768
    start = FIRST if end > FIRST + 2 * RESERVED_MAX else 1024
    for _ in range(1000):
        first = random.randrange(start, max(end, start + 2 * count) - count)
        ports = list(range(first, first + count))
        if reserved.isdisjoint(ports) and all(map(free, ports)):
            GIVEN.update(ports)
            return ports
    sys.exit("no free ports")


if __name__ == "__main__":
    print(free_ports(int(sys.argv[1]))[0])
