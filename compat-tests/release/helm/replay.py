"""replay.py HELM OXKEEPER WORK [plain|tls]...: installs, rolls and resizes the chart's ensemble under a writer.

After each step, every member must have the expected voters and every acknowledged write. run.sh starts this in new
namespaces, and reads the PASS and FAIL lines.
"""

import itertools
import json
import os
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

from cluster import HEADLESS, NAME, SERVICE, Cluster

HELM, OXKEEPER, WORK = sys.argv[1], sys.argv[2], Path(sys.argv[3])


def tls_secret() -> dict[str, bytes]:
    """A CA and the one certificate that docs/reference/helm-chart.md describes."""
    script = f"""
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout ca.key -out ca.crt
        openssl req -newkey rsa:2048 -nodes -subj /CN=zk -addext 'subjectAltName=DNS:{SERVICE},DNS:*.{HEADLESS}' -keyout tls.key -out tls.csr
        openssl x509 -req -in tls.csr -copy_extensions copy -CA ca.crt -CAkey ca.key -CAcreateserial -out tls.crt
        cp ca.crt ca.pem
        cat tls.key tls.crt >tls-combined.pem"""
    subprocess.run(["sh", "-ec", script], cwd=WORK, check=True, capture_output=True)
    return {name: (WORK / name).read_bytes() for name in ("tls-combined.pem", "ca.crt")}


class Replay:
    def __init__(self, mode: str) -> None:
        self.mode = mode
        is_tls = mode == "tls"
        self.values = ["tls.secretName=tls"] if is_tls else []
        self.port = 2281 if is_tls else 2181
        stores = f"-Dzookeeper.ssl.keyStore.location={WORK}/tls-combined.pem -Dzookeeper.ssl.trustStore.location={WORK}/ca.pem"
        self.environment = {"CLIENT_JVMFLAGS": f"-Dzookeeper.client.secure={is_tls} {stores}"}
        self.cluster = Cluster(HELM, OXKEEPER, WORK / mode, 1 + is_tls, {"tls": tls_secret()} if is_tls else {})
        self.acknowledged: list[str] = []
        self.stop = threading.Event()

    def cli(self, server: str, *command: str) -> subprocess.CompletedProcess[str]:
        words = [OXKEEPER, "cli", "--format", "json", "-timeout", "5000", "-server", server, *command]
        return subprocess.run(words, env=self.environment, capture_output=True, text=True, check=False)

    def write(self) -> None:
        for number in itertools.count():
            if self.cli(f"{SERVICE}:{self.port}", "create", f"/w{number}").returncode == 0:
                self.acknowledged.append(f"w{number}")
            if self.stop.wait(0.1):
                return

    def upgrade(self, *values: str) -> None:
        self.values += values
        self.cluster.helm_upgrade(*self.values)

    def resize(self, replicas: int) -> None:
        founders = [self.cluster.pods[ordinal].process.pid for ordinal in range(3)]
        self.upgrade(f"replicas={replicas}")
        assert founders == [self.cluster.pods[ordinal].process.pid for ordinal in range(3)], "a resize restarted a pod"

    def restart_all(self) -> None:
        self.cluster.delete(*self.cluster.pods)
        self.cluster.reconcile()

    def scale_without_helm(self, replicas: int) -> None:
        """`kubectl scale` runs no hook. The next upgrade completes the change."""
        self.cluster.stateful_set["replicas"] = replicas
        self.cluster.reconcile()
        self.resize(replicas)

    def verify(self, voters: int) -> None:
        before = len(self.acknowledged)
        self.cluster.wait("a write is acknowledged", lambda: len(self.acknowledged) > before)
        acknowledged = set(self.acknowledged)
        for pod in self.cluster.pods.values():
            server = f"{pod.name}.{HEADLESS}:{self.port}"
            self.cluster.wait(f"{pod.name} serves", lambda server=server: self.cli(server, "sync", "/").returncode == 0)
            assert self.cli(server, "config").stdout.count(":participant") == voters == len(self.cluster.pods), f"voters on {pod.name}"
            lost = acknowledged - set(json.loads(self.cli(server, "ls", "/").stdout)["children"])
            assert not lost, f"{pod.name} lacks {sorted(lost)}"

    def verify_settings(self) -> None:
        plain = subprocess.run([OXKEEPER, "4lw", f"{NAME}-0.{HEADLESS}", "2181", "ruok"], capture_output=True, check=False)
        assert (plain.returncode == 0) == (self.mode == "plain"), "the plain client port must be closed exactly with TLS"
        configurations = [file.read_text() for file in self.cluster.work.glob("conf-*/zoo.cfg")]
        assert any("memoryBudgetInMb=716\n" in text for text in configurations), "the budget is not 70 % of 1 GiB"

    def run(self) -> None:
        steps: list[tuple[str, Callable[[], None], int]] = [
            ("install", self.upgrade, 3),
            ("grow-to-5", lambda: self.resize(5), 5),
            ("roll", lambda: self.upgrade("resources.limits.memory=1Gi"), 5),
            ("settings", self.verify_settings, 5),
            ("shrink-to-3", lambda: self.resize(3), 3),
        ]
        if self.mode == "plain":
            steps += [
                ("grow-on-old-volumes", lambda: self.resize(5), 5),
                ("restart-all", self.restart_all, 5),
                ("kubectl-scale-to-3", lambda: self.scale_without_helm(3), 3),
            ]
        writer = threading.Thread(target=self.write, daemon=True)
        writer.start()
        for name, step, voters in steps:
            try:
                step()
                self.verify(voters)
            except AssertionError as error:
                print(f"FAIL {self.mode}/{name} {error}", flush=True)
                break
            print(f"PASS {self.mode}/{name} {len(self.acknowledged)} writes", flush=True)
        self.stop.set()
        writer.join()
        self.cluster.delete(*self.cluster.pods)


os.umask(0o022)
subprocess.run(["mount", "-t", "tmpfs", "run", "/run"], check=True)
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
for wanted in sys.argv[4:] or ["plain", "tls"]:
    Replay(wanted).run()
