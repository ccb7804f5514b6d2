"""Three members, each on its own test host, with the timeouts of the sample configuration."""

from pathlib import Path
from typing import Self

import sandbox
from hosts import Network
from scenario import Ensemble, wait_for
from zk import Client, ZkError

SETTINGS = ["tickTime=2000", "initLimit=10", "syncLimit=5", "maxClientCnxns=0", "preAllocSize=65536"]
RECOVERY_S = 120


class Cluster(Ensemble):
    """With `slow_disks`, the members run under slow_disk.c."""

    def __init__(self, kinds: dict[int, str], slow_disks: bool = False, extra: tuple[str, ...] = ()) -> None:
        self.slow_disk = sandbox.program("slow_disk") if slow_disks else None
        self.network = Network(len(kinds))
        super().__init__(kinds, {n: (self.network.address(n),) for n in kinds}, [*SETTINGS, *extra])
        # The heap of zkServer.sh.
        self.environment["JVMFLAGS"] = "-Xmx1000m"

    def __enter__(self) -> Self:
        self.start()
        self.settle()
        return self

    def __exit__(self, *_: object) -> None:
        self.end()
        self.network.close()

    def client(self, n: int) -> tuple[str, int]:
        return self.network.address(n), self.ports[n][0]

    def connect_string(self, *members: int) -> str:
        return ",".join(f"{host}:{port}" for host, port in map(self.client, members or self.kinds))

    def others(self, *members: int) -> list[int]:
        return [n for n in self.kinds if n not in members]

    def disk_control(self, n: int) -> Path:
        return Path(self.folder, str(n), "disk-delay")

    def server_command(self, n: int) -> list[str]:
        return super().command(n)

    def command(self, n: int) -> list[str]:
        disk = [self.slow_disk, str(self.disk_control(n))] if self.slow_disk else []
        return ["nsenter", f"--net=/run/netns/{self.network.host(n)}", *disk, *self.server_command(n)]

    def serves(self, n: int) -> bool:
        try:
            Client(self.client(n)).end()
        except (OSError, ZkError):
            return False
        return True

    def settle(self) -> int:
        """Waits until every member accepts clients, which its mode does not prove. Returns the leader."""
        self.leader(RECOVERY_S)
        wait_for(lambda: all(map(self.serves, self.kinds)), RECOVERY_S)
        return self.leader(RECOVERY_S)
