"""Test hosts: network namespaces on a bridge, with addresses of their own, whose connections can be cut in each direction.

The kernel forwards the packets, so this suits blocking tests and heavy load. `network` can also delay and hold them.
"""

import os
import random
import shutil
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path

INSTALL_PACKAGES = Path(__file__).resolve().parents[2] / "scripts/install-packages"


def run(*words: str, check: bool = True) -> str:
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    if check and done.returncode:
        raise RuntimeError(f"{' '.join(words)}: {done.stderr.strip()}")
    return done.stdout


def obstacle() -> str:
    """Returns the reason why this machine cannot have hosts and disks, if there is one. Installs their tools if asked to."""
    if os.geteuid() != 0:
        return "network namespaces need root"

    packages = {"nsenter": "util-linux", "ip": "iproute2", "nft": "nftables", "mkfs.ext4": "e2fsprogs", "mkfs.xfs": "xfsprogs", "xfs_io": "xfsprogs"}
    lacking = sorted({package for tool, package in packages.items() if not shutil.which(tool)})
    if lacking:
        done = subprocess.run([INSTALL_PACKAGES, *lacking], capture_output=True, text=True, check=False)
        if done.returncode:
            return " ".join(done.stderr.split()) or f"missing packages: {', '.join(lacking)}"

    name = f"oxf-try-{os.getpid()}"
    try:
        run("ip", "netns", "add", name)
        run("nsenter", f"--net=/var/run/netns/{name}", "nft", "add table inet faults")
    except RuntimeError as error:
        return f"this kernel gives no network namespace: {error}"
    finally:
        run("ip", "netns", "del", name, check=False)
    return ""


class Hosts:
    """Host n is 10.B.C.n, clients are 10.B.C.254. With several `paths`, each host is on as many bridges, with an address on each:
    10.B.(C + path).n."""

    def __init__(self, count: int, paths: int = 1) -> None:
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

    def add(self, n: int) -> None:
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

    def host(self, n: int) -> str:
        return f"{self.tag}-{n}"

    def bridge(self, path: int) -> str:
        return f"{self.tag}br{path}"

    def link(self, n: int, path: int) -> str:
        return f"{self.tag}v{n}p{path}"

    def address(self, n: int, path: int = 0) -> str:
        return f"{self.subnets[path]}.{n}"

    def prefix(self, n: int) -> list[str]:
        """Runs the command that follows on the host."""
        # `ip netns exec` would copy the mounts of all disks, which could then not be unmounted.
        return ["nsenter", f"--net=/var/run/netns/{self.host(n)}"]

    def inside(self, n: int, *words: str) -> str:
        return run(*self.prefix(n), *words)

    def cut(self, source: int, target: int, path: int = 0) -> None:
        """What `source` sends does not arrive at `target`."""
        self.inside(target, "nft", f"add rule inet faults in ip saddr {self.address(source, path)} drop")

    def reset(self, n: int, others: Iterable[int], seconds: float) -> None:
        """Every packet of the others to n, and n's to them, is answered by a reset for a moment: all connections end."""
        for other in others:
            self.inside(n, "nft", f"add rule inet faults in ip saddr {self.address(other)} meta l4proto tcp reject with tcp reset")
            self.inside(other, "nft", f"add rule inet faults in ip saddr {self.address(n)} meta l4proto tcp reject with tcp reset")
        time.sleep(seconds)
        self.heal()

    def hang_up(self, n: int, others: Iterable[int]) -> None:
        """n's connections to the others are reset as soon as it sends. The others are not told, and receive nothing."""
        for other in others:
            self.inside(n, "nft", f"add rule inet faults out ip daddr {self.address(other)} meta l4proto tcp reject with tcp reset")

    def heal(self) -> None:
        for n in range(1, self.count + 1):
            self.inside(n, "nft", "flush chain inet faults in; flush chain inet faults out")

    def close(self) -> None:
        for n in range(1, self.count + 1):
            # The kernel removes the links of a namespace only later, and the next test may need their names.
            for path in range(len(self.subnets)):
                run("ip", "link", "del", self.link(n, path), check=False)
            run("ip", "netns", "del", self.host(n), check=False)
        for path in range(len(self.subnets)):
            run("ip", "link", "del", self.bridge(path), check=False)
