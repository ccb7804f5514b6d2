"""Three etcd members at their default settings, on the same test hosts, and a writer that uses their JSON gateway."""

import http.client
import json
import threading
import time
from contextlib import closing
from typing import Any

from .cluster import Cluster


class Etcd(Cluster):
    """SERVER_CMD is `etcd --config-file`."""

    def __init__(self, kinds: dict[int, str], slow_disks: bool) -> None:
        super().__init__(kinds, slow_disks)
        peers = {n: f"http://{self.network.address(n)}:{self.ports[n][1]}" for n in kinds}
        for n, member in self.members.items():
            clients = f"http://{self.connect_string(n)}"
            member.config.write_text(json.dumps({
                "name": str(n), "data-dir": f"{member.data}/etcd", "listen-client-urls": clients, "advertise-client-urls": clients,
                "listen-peer-urls": peers[n], "initial-advertise-peer-urls": peers[n], "enable-grpc-gateway": True,
                "initial-cluster": ",".join(f"{m}={url}" for m, url in peers.items())}))

    def post(self, n: int, route: str, **body: str) -> dict[str, Any]:
        """Returns the reply, which is empty after an error."""
        try:
            with closing(http.client.HTTPConnection(*self.client(n), timeout=10)) as connection:
                connection.request("POST", f"/v3/{route}", json.dumps(body))
                response = connection.getresponse()
                return json.load(response) if response.status == 200 else {}
        except (OSError, http.client.HTTPException):
            return {}

    def mode(self, n: int) -> str:
        status = self.post(n, "maintenance/status")
        if "leader" not in status:
            return ""
        return "leader" if status["leader"] == status["header"]["member_id"] else "follower"

    def modes(self) -> dict[int, str]:
        return {n: self.mode(n) for n in self.processes}

    def serves(self, n: int) -> bool:
        return bool(self.post(n, "kv/put", key="a2V5", value="MQ=="))


class EtcdWriter(threading.Thread):
    """Stays on one member. It does not wait for replies: etcd reports a write that a failed leader has lost only after 7 s."""

    def __init__(self, cluster: Etcd, home: int) -> None:
        super().__init__(daemon=True)
        self.cluster, self.home = cluster, home
        self.writes: list[tuple[float, float]] = []
        self.start()

    def run(self) -> None:
        while self.cluster.processes:
            threading.Thread(target=self.write, daemon=True).start()
            time.sleep(0.1)

    def write(self) -> None:
        began = time.monotonic()
        if self.cluster.serves(self.home):
            self.writes.append((began, time.monotonic()))
