"""Test hosts: network namespaces on a bridge, with addresses of their own, whose connections can be cut in each direction."""

import os
import random
import subprocess
import time


def run(*words, check=True):
    done = subprocess.run(words, capture_output=True, text=True)
    if check and done.returncode:
        raise RuntimeError(f"{' '.join(words)}: {done.stderr.strip()}")
    return done.stdout


class Network:
    """Host n is 10.B.C.n, clients are 10.B.C.254. With several `paths`, each host is on as many bridges, with an address on each:
    10.B.(C + path).n."""

    def __init__(self, count, paths=1):
        self.tag = f"oxf{os.getpid() % 100000}"
        first, second = random.randrange(200, 255), random.randrange(1, 255 - paths)
        self.subnets = [f"10.{first}.{second + path}" for path in range(paths)]
        self.count = count
        try:
            for path, subnet in enumerate(self.subnets):
                run("ip", "link", "add", self.bridge(path), "type", "bridge")
                run("ip", "addr", "add", f"{subnet}.254/24", "dev", self.bridge(path))
                run("ip", "link", "set", self.bridge(path), "up")
            for n in range(1, count + 1):
                self.add(n)
        except RuntimeError:
            self.close()
            raise

    def add(self, n):
        name = self.host(n)
        run("ip", "netns", "add", name)
        for path in range(len(self.subnets)):
            veth, end = self.link(n, path), f"eth{path}"
            run("ip", "link", "add", veth, "type", "veth", "peer", "name", end, "netns", name)
            run("ip", "link", "set", veth, "master", self.bridge(path), "up")
            self.inside(n, "ip", "addr", "add", f"{self.address(n, path)}/24", "dev", end)
            self.inside(n, "ip", "link", "set", end, "up")
        self.inside(n, "ip", "link", "set", "lo", "up")
        rules = "table inet faults { chain in { type filter hook input priority 0; }; chain out { type filter hook output priority 0; }; }"
        self.inside(n, "nft", rules)

    def host(self, n):
        return f"{self.tag}-{n}"

    def bridge(self, path):
        return f"{self.tag}br{path}"

    def link(self, n, path):
        return f"{self.tag}v{n}p{path}"

    def address(self, n, path=0):
        return f"{self.subnets[path]}.{n}"

    def inside(self, n, *words):
        # Not `ip netns exec`: it copies the mounts of all disks, and one that another campaign mounts again meanwhile stays without power.
        return run("nsenter", f"--net=/var/run/netns/{self.host(n)}", *words)

    def cut(self, source, target, path=0):
        """What `source` sends does not arrive at `target`."""
        self.inside(target, "nft", f"add rule inet faults in ip saddr {self.address(source, path)} drop")

    def reset(self, n, others, seconds):
        """Every packet of the others to n, and n's to them, is answered by a reset for a moment: all connections end."""
        for other in others:
            self.inside(n, "nft", f"add rule inet faults in ip saddr {self.address(other)} meta l4proto tcp reject with tcp reset")
            self.inside(other, "nft", f"add rule inet faults in ip saddr {self.address(n)} meta l4proto tcp reject with tcp reset")
        time.sleep(seconds)
        self.heal()

    def hang_up(self, n, others):
        """n's connections to the others are reset as soon as it sends. The others are not told, and receive nothing."""
        for other in others:
            self.inside(n, "nft", f"add rule inet faults out ip daddr {self.address(other)} meta l4proto tcp reject with tcp reset")

    def heal(self):
        for n in range(1, self.count + 1):
            self.inside(n, "nft", "flush chain inet faults in; flush chain inet faults out")

    def close(self):
        for n in range(1, self.count + 1):
            # A name space goes by and by, and its links with it: their names may be wanted again before.
            for path in range(len(self.subnets)):
                run("ip", "link", "del", self.link(n, path), check=False)
            run("ip", "netns", "del", self.host(n), check=False)
        for path in range(len(self.subnets)):
            run("ip", "link", "del", self.bridge(path), check=False)
