"""A release of the chart on the model cluster, and what its user does with it."""

import json
import os
import subprocess
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

from cluster import CHART, HEADLESS, NAME, SERVICE, Cluster, HookFailed

HELM, OXKEEPER, WORK = sys.argv[1], sys.argv[2], Path(sys.argv[3])


def certificate(ca: str) -> dict[str, bytes]:
    """A Secret with a new CA and the one certificate that docs/reference/helm-chart.md describes."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    script = f"""
        {new} -subj /CN={ca} -keyout ca.key -out ca.crt
        {new} -subj /CN=zk -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \\
            -addext 'subjectAltName=DNS:{SERVICE},DNS:*.{HEADLESS}'"""
    subprocess.run(["sh", "-ec", script], cwd=WORK, check=True, capture_output=True)
    return {name: (WORK / name).read_bytes() for name in ("tls.key", "tls.crt", "ca.crt")}


class Release:
    def __init__(self, name: str, network: int) -> None:
        self.name = name
        self.cluster = Cluster(HELM, OXKEEPER, WORK / name, network, {})
        self.values: list[str] = []

    def passed(self, step: str) -> None:
        print(f"PASS {self.name}/{step}", flush=True)

    def upgrade(self, *values: str, chart: Path = CHART, wait: bool = True) -> None:
        """`helm upgrade --install --reuse-values`, which forgets the values of a failed upgrade."""
        self.cluster.helm_upgrade(*self.values, *values, chart=chart, wait=wait)
        self.values += values

    def refusal(self, *values: str) -> str:
        """The log of the hook that fails this upgrade."""
        try:
            self.upgrade(*values, wait=False)
        except HookFailed as failure:
            return failure.log
        raise AssertionError(f"the upgrade with {values} has succeeded")

    def run(self, ordinal: int, script: str) -> str:
        done = self.cluster.execute(ordinal, "bash", "-ec", script)
        assert done.returncode == 0, f"`{script}` in pod {ordinal} exits with {done.returncode}: {done.stdout!r}"
        return done.stdout

    def znodes(self, ordinal: int) -> set[str]:
        self.run(ordinal, "oxkeeper cli -q sync /")
        return set(json.loads(self.run(ordinal, "oxkeeper cli --json ls /"))["children"]) - {"zookeeper"}

    def expect(self, *znodes: str) -> None:
        """All pods vote, and serve these top-level znodes."""
        for ordinal in self.cluster.pods:
            assert self.znodes(ordinal) == set(znodes), f"pod {ordinal} has {self.znodes(ordinal)}, not {znodes}"
        assert self.run(0, "oxkeeper cli -q config").count(":participant") == len(self.cluster.pods)

    def client(self) -> subprocess.Popen[str]:
        """A shell outside the pods, which reads its commands from a pipe."""
        port, environment = 2181, {}
        if secret := self.cluster.secrets.get("tls"):
            keys, trust = self.cluster.work / "client.pem", self.cluster.work / "client-ca.pem"
            keys.write_bytes(secret.get("tls-combined.pem") or secret["tls.key"] + secret["tls.crt"])
            trust.write_bytes(secret["ca.crt"])
            stores = f"-Dzookeeper.ssl.keyStore.location={keys} -Dzookeeper.ssl.trustStore.location={trust}"
            port, environment = 2281, {"CLIENT_JVMFLAGS": f"-Dzookeeper.client.secure=true {stores}"}

        servers = ",".join(f"{pod.name}.{HEADLESS}:{port}" for pod in self.cluster.pods.values())
        with (self.cluster.work / "client.log").open("a") as log:
            return subprocess.Popen([OXKEEPER, "cli", "-server", servers], env=environment, stdin=subprocess.PIPE, stdout=log, stderr=log, text=True)

    def processes(self) -> list[int]:
        return [pod.process.pid for pod in self.cluster.pods.values()]

    def log(self, ordinal: int) -> str:
        return (self.cluster.work / f"{NAME}-{ordinal}.log").read_text()

    def restart_all(self) -> None:
        self.cluster.delete(*self.cluster.pods)
        self.cluster.reconcile()


def main(*scenarios: Callable[[Release], None]) -> None:
    """Runs the scenarios that the arguments after WORK name, or all."""
    os.umask(0o022)
    subprocess.run(["mount", "-t", "tmpfs", "run", "/run"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)

    for network, scenario in enumerate(scenarios, 1):
        if sys.argv[4:] and scenario.__name__ not in sys.argv[4:]:
            continue
        release = Release(scenario.__name__, network)
        try:
            scenario(release)
        except AssertionError as error:
            print(f"{traceback.format_exc()}FAIL {release.name} {error!r}", flush=True)
        release.cluster.delete(*release.cluster.pods)
