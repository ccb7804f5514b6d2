"""The chart, installed in a Kubernetes namespace of its own, with a writer, a watch for two leaders, and the checks after each step."""

import base64
import contextlib
import itertools
import os
import random
import socket
import ssl
import subprocess
import time

from control_plane import background, path, wait
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

CHART = "docker/helm/oxkeeper"
PAUSE_SECONDS_MAX = float(os.environ["PAUSE_SECONDS_MAX"])
CLIENT_ERRORS = KazooException, KazooTimeoutError, OSError


class Installation:
    def __init__(self, node, namespace):
        self.node, self.api, self.namespace, self.home = node, node.api, namespace, node.work / namespace
        self.name, self.tls, self.current_step, self.has_ended = "zk-oxkeeper", None, "set-up", False
        self.acknowledged, self.two_leaders = [], None
        self.home.mkdir()
        node.dns_cache_seconds[namespace] = 30
        self.api.apply("", {"kind": "Namespace", "metadata": {"name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        wait("the controllers run", lambda: self.api.call("GET", path(namespace, "serviceaccounts", "default")))
        background(self._write)
        background(self._watch_leaders)

    def helm(self, *words, succeeds=True):
        command = ["helm", "--kubeconfig", self.api.kubeconfig, "--namespace", self.namespace, *words]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        assert (result.returncode == 0) == succeeds, f"helm {words}: {result.stderr}"
        return result.stdout

    def upgrade(self, values, chart=CHART, succeeds=True):
        self.helm("upgrade", "zk", chart, "--install", "--reuse-values", "--set", values, succeeds=succeeds)

    def secret(self, name, files, kind="Opaque"):
        data = {file: base64.b64encode((self.home / file).read_bytes()).decode() for file in files}
        self.api.apply(self.namespace, {"kind": "Secret", "metadata": {"name": name}, "type": kind, "data": data})

    def issue_certificate(self):
        domain = f"{self.namespace}.svc.cluster.local"
        script = f"""
            new='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
            [ -e ca.crt ] || openssl req -x509 $new -subj /CN=ca -addext keyUsage=keyCertSign -keyout ca.key -out ca.crt
            openssl req $new -subj /CN=zk -addext 'subjectAltName=DNS:{self.name}.{domain},DNS:*.{self.name}-headless.{domain}' -keyout tls.key |
                openssl x509 -req -copy_extensions copy -CA ca.crt -CAkey ca.key -out tls.crt
            cat tls.key tls.crt >tls-combined.pem"""
        subprocess.run(["sh", "-ec", script], cwd=self.home, check=True, capture_output=True)
        tls = ssl.create_default_context(cafile=self.home / "ca.crt")
        tls.check_hostname = False
        tls.load_cert_chain(self.home / "tls-combined.pem")
        self.tls = tls

    def key(self, ordinal):
        return self.namespace, f"{self.name}-{ordinal}"

    def pods(self):
        return {ordinal: pod for ordinal in range(9) if (pod := self.node.running.get(self.key(ordinal)))}

    def fail(self, *ordinals):
        """Kills these pods, and keeps their successors pending."""
        self.node.held.update(map(self.key, ordinals))
        for ordinal in ordinals:
            self.pods()[ordinal].cut_power()
        wait("the pods have ended", lambda: self.pods().keys().isdisjoint(ordinals))

    def release(self, *ordinals):
        self.node.held.difference_update(map(self.key, ordinals))
        wait("the pods run", lambda: self.pods().keys() >= set(ordinals))

    def connect(self, pod):
        connection = socket.create_connection((pod.address, 2281 if self.tls else 2181), timeout=2)
        return self.tls.wrap_socket(connection) if self.tls else connection

    @contextlib.contextmanager
    def client(self, address, timeout=30):
        store = str(self.home / "tls-combined.pem")
        tls = {"use_ssl": True, "ca": str(self.home / "ca.crt"), "certfile": store, "keyfile": store} if self.tls else {}
        client = KazooClient(f"{address}:{2281 if self.tls else 2181}", **tls)
        try:
            client.start_async().wait(timeout)
            yield client
        finally:
            # This may wait for a connection attempt.
            background(lambda: (client.stop(), client.close()))

    def _write(self):
        """Writes through the Service, and connects again when it loses its member."""
        names = (f"w{number}" for number in itertools.count())
        while not self.has_ended:
            time.sleep(0.1)
            if addresses := self.node.records.get((self.namespace, self.name)):
                with contextlib.suppress(*CLIENT_ERRORS):
                    self._write_to(random.choice(addresses), names)

    def _write_to(self, address, names):
        # kazoo would retry a pod that has just stopped.
        socket.create_connection((address, 8080), timeout=0.3).close()
        with self.client(address, timeout=3) as client:
            while client.connected and not self.has_ended:
                result = client.create_async(next(names))
                while client.connected and not result.ready():
                    result.wait(0.1)
                self.acknowledged.append((result.get_nowait().lstrip("/"), time.monotonic()))
                time.sleep(0.1)

    def srvr(self, pod):
        with contextlib.suppress(OSError), self.connect(pod) as connection:
            connection.sendall(b"srvr")
            return connection.recv(4096)
        return b""

    def leaders(self):
        return [ordinal for ordinal, pod in self.pods().items() if b"Mode: leader" in self.srvr(pod)]

    def _watch_leaders(self):
        while not self.has_ended:
            # One round of questions can span a handover.
            if len(leaders := self.leaders()) > 1 and leaders == self.leaders():
                self.two_leaders = leaders
            time.sleep(0.5)

    def _has_rolled_out(self, voters):
        assert not (crashed := [name for space, name in self.node.crashed.copy() if space == self.namespace]), f"{crashed} exited"
        if [pod.is_ready for pod in self.pods().values()] != [True] * voters:
            return False
        found = self.api.call("GET", path(self.namespace, "statefulsets", self.name))
        status = found["status"]
        return status["observedGeneration"] == found["metadata"]["generation"] and status.get("updatedReplicas") == status.get("readyReplicas") == voters

    def await_write(self):
        before = len(self.acknowledged)
        wait("a write is acknowledged", lambda: len(self.acknowledged) > before, 60)

    @contextlib.contextmanager
    def step(self, name, voters, is_planned=True):
        """After the block, every pod must have the expected voters and every acknowledged write."""
        self.current_step, first = name, max(len(self.acknowledged) - 1, 0)
        yield
        # The controller can take twice minReadySeconds for each pod.
        wait("the rollout is complete", lambda: self._has_rolled_out(voters), 100 * voters)
        self.await_write()
        names, times = zip(*self.acknowledged, strict=True)
        for ordinal, pod in self.pods().items():
            with self.client(pod.address) as client:
                client.sync_async("/").get(timeout=30)
                self.membership = client.get("/zookeeper/config")[0].decode()
                assert self.membership.count(":participant") == voters, f"pod {ordinal} has the voters {self.membership}"
                assert not (lost := set(names) - set(client.get_children("/"))), f"pod {ordinal} lacks {len(lost)} writes"
        assert not self.two_leaders, f"the pods {self.two_leaders} led at the same time"
        wait("the watch sees the leader", self.leaders, 30)
        pause = max((later - earlier for earlier, later in itertools.pairwise(times[first:])), default=0)
        assert not is_planned or pause < PAUSE_SECONDS_MAX, f"writes paused for {pause:.1f} s"
        print(f"PASS {self.namespace}/{name} {len(names)} writes" + is_planned * f", longest pause {pause:.2f} s" + "\n", end="", flush=True)
