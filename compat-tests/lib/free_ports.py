"""free_ports.py N: prints the first of N consecutive ports of 127.0.0.1 that are free now."""
import os
import random
import socket
import sys

# A server may open its port long after it was told of it, and a member leaves its own when it is killed.
GIVEN = set()
# Tests that run at the same time set TEST_PORT_LANE to different numbers below this, and get disjoint ranges of ports.
LANES = 8


def free(port):
    with socket.socket() as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            s.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def free_ports(count):
    """Below those that the kernel takes for outgoing connections, and none that this process has had before."""
    try:
        with open("/proc/sys/net/ipv4/ip_local_port_range") as f:
            end = int(f.read().split()[0])
    except OSError:
        end = 32768
    start = 10000 if end > 12000 else 1024
    if lane := os.environ.get("TEST_PORT_LANE"):
        width = (end - start) // LANES
        start += int(lane) * width
        end = start + width
    for _ in range(1000):
        first = random.randrange(start, max(end, start + 2 * count) - count)
        ports = list(range(first, first + count))
        if GIVEN.isdisjoint(ports) and all(map(free, ports)):
            GIVEN.update(ports)
            return ports
    sys.exit("no free ports")


if __name__ == "__main__":
    print(free_ports(int(sys.argv[1]))[0])
