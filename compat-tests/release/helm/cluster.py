"""What Helm and Kubernetes do with the rendered chart, with processes for pods. It is a model, not a cluster.

Each pod has a network namespace and a new address, and gets the command, environment, volumes and readiness probe of its
manifest. A hosts file stands for DNS and for the Services. The caller must be alone in its mount, network and PID namespaces.
"""

from __future__ import annotations

import base64
import os
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

HERE = Path(__file__).resolve().parent
CHART = HERE.parents[2] / "docker/helm/oxkeeper"
NAME = "zk-oxkeeper"
SERVICE = f"{NAME}.default.svc.cluster.local"
HEADLESS = f"{NAME}-headless.default.svc.cluster.local"
WAIT_SECONDS_MAX = 120
HOSTS_BYTES = 4096
Manifest = dict[str, Any]


@dataclass
class Pod:
    name: str
    template: Manifest
    address: str
    process: subprocess.Popen[bytes]


def ip(*commands: str, namespace: str | None = None) -> None:
    subprocess.run(["ip", *(["-n", namespace] if namespace else []), "-batch", "-"], input="\n".join(commands), text=True, check=True)


class Cluster:
    def __init__(self, helm: str, oxkeeper: str, work: Path, network: int, secrets: dict[str, dict[str, bytes]]) -> None:
        self.helm, self.oxkeeper, self.work, self.network, self.secrets = helm, oxkeeper, work, network, secrets
        self.pods: dict[int, Pod] = {}
        self.ready: set[int] = set()
        self.config_maps: dict[str, dict[str, bytes]] = {}
        self.stateful_set: Manifest = {}
        self.started = 0
        self.hosts = work / "hosts"
        (work / "root").mkdir(parents=True)
        self.hosts.write_text("127.0.0.1 localhost\n")
        subprocess.run(["mount", "--bind", self.hosts, "/etc/hosts"], check=True)
        ip(f"link add switch{network} up type bridge", f"address add 10.{network}.0.1/24 dev switch{network}")

    def helm_upgrade(self, *values: str) -> None:
        """`helm upgrade --install --wait`: the pre hooks, the resources, readiness, and the post hooks."""
        settings = [word for value in values for word in ("--set", value)]
        manifests = list(yaml.safe_load_all(subprocess.check_output([self.helm, "template", "zk", CHART, *settings])))
        action = "upgrade" if self.stateful_set else "install"
        self._run_hooks(manifests, f"pre-{action}")
        for manifest in manifests:
            name = manifest["metadata"]["name"]
            if manifest["kind"] == "ConfigMap":
                self.config_maps[name] = {key: text.encode() for key, text in manifest["data"].items()}
            elif manifest["kind"] == "Secret":
                # With a cluster, the chart looks the existing password up.
                self.secrets.setdefault(name, {key: base64.b64decode(text) for key, text in manifest["data"].items()})
            elif manifest["kind"] == "StatefulSet":
                self.stateful_set = manifest["spec"]
        self.reconcile()
        self._run_hooks(manifests, f"post-{action}")

    def reconcile(self) -> None:
        """The StatefulSet controller: it deletes and creates pods in parallel, and replaces outdated ones one at a time."""
        ordinals = range(self.stateful_set["replicas"])
        self.delete(*(set(self.pods) - set(ordinals)))
        self.wait("all pods are ready", lambda: self.ready == set(ordinals))
        for ordinal in reversed(ordinals):
            if self.pods[ordinal].template != self.stateful_set["template"]:
                self.delete(ordinal)
                self.wait(f"pod {ordinal} is ready again", lambda: self.ready == set(ordinals))

    def delete(self, *ordinals: int) -> None:
        pods = [self.pods.pop(ordinal) for ordinal in ordinals]
        self.ready -= set(ordinals)
        self._publish()
        for pod in pods:
            pod.process.terminate()
        for pod in pods:
            pod.process.wait(30)

    def wait(self, what: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while True:
            for ordinal in set(range(self.stateful_set["replicas"])) - set(self.pods):
                self.pods[ordinal] = self._start(f"{NAME}-{ordinal}", self.stateful_set["template"])
            for pod in self.pods.values():
                assert pod.process.poll() is None, f"{pod.name} has exited with code {pod.process.returncode}"
            self.ready = {ordinal for ordinal, pod in self.pods.items() if self._is_ready(pod)}
            self._publish()
            if condition():
                return
            assert time.monotonic() < deadline, f"timed out until {what}"
            time.sleep(0.3)

    def _is_ready(self, pod: Pod) -> bool:
        container = pod.template["spec"]["containers"][0]
        probe = container["readinessProbe"]["httpGet"]
        port = next(port["containerPort"] for port in container["ports"] if port["name"] == probe["port"])
        try:
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            opener.open(f"http://{pod.address}:{port}{probe['path']}", timeout=5).close()
        except OSError:
            return False
        return True

    def _publish(self) -> None:
        lines = [f"{pod.address} {pod.name}.{HEADLESS}" for pod in self.pods.values()]
        lines += [f"{self.pods[ordinal].address} {SERVICE}" for ordinal in self.ready]
        # One write of a fixed length, so that a reader never sees an empty file.
        with self.hosts.open("r+") as file:
            file.write("\n".join(["127.0.0.1 localhost", *lines, ""]).ljust(HOSTS_BYTES, "\n"))

    def _run_hooks(self, manifests: list[Manifest], hook: str) -> None:
        for job in manifests:
            if hook in job["metadata"].get("annotations", {}).get("helm.sh/hook", "").split(","):
                pod = self._start(job["metadata"]["name"], job["spec"]["template"])
                self.wait(f"{pod.name} has ended", lambda pod=pod: pod.process.poll() is not None)
                assert pod.process.returncode == 0, f"{pod.name} has failed"

    def _start(self, name: str, template: Manifest) -> Pod:
        self.started += 1
        namespace, address = f"pod{self.network}-{self.started}", f"10.{self.network}.0.{self.started + 1}"
        ip(f"netns add {namespace}", f"link add {namespace} up master switch{self.network} type veth peer name eth0 netns {namespace}")
        ip("link set lo up", "link set eth0 up", f"address add {address}/24 dev eth0", namespace=namespace)
        container = template["spec"]["containers"][0]
        volumes = {volume["name"]: volume for volume in template["spec"]["volumes"]}
        mounts = [f"{self.oxkeeper}:/oxkeeper/bin/oxkeeper"]
        for mount in container["volumeMounts"]:
            # A volume that the template does not declare is a claim, which outlives the pod.
            volume = volumes.get(mount["name"])
            directory = self.work / f"{mount['name']}-{namespace if volume else name}"
            directory.mkdir(exist_ok=True)
            os.chown(directory, 1000, 1000)
            for file, content in self._files(volume or {}).items():
                (directory / file).write_bytes(content)
            mounts.append(f"{directory}:{mount['mountPath']}")
        environment = {variable["name"]: self._value(variable, container) for variable in container["env"]}
        environment["PATH"] = "/oxkeeper/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        command = [shutil.which("nsenter") or "nsenter", f"--net=/run/netns/{namespace}", "unshare", "--mount", "--uts"]
        command += [str(HERE / "container"), str(self.work / "root"), name, *mounts, "--", *container["command"]]
        with (self.work / f"{name}.log").open("a") as log:
            process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return Pod(name, template, address, process)

    def _files(self, volume: Manifest) -> dict[str, bytes]:
        if secret := volume.get("secret"):
            entries = self._entries(self.secrets, secret["secretName"], secret)
            return {item["path"]: entries[item["key"]] for item in secret["items"] if item["key"] in entries or not secret.get("optional")}
        return self._entries(self.config_maps, source["name"], source) if (source := volume.get("configMap")) else {}

    @staticmethod
    def _entries(objects: dict[str, dict[str, bytes]], name: str, reference: Manifest) -> dict[str, bytes]:
        return objects.get(name, {}) if reference.get("optional") else objects[name]

    def _value(self, variable: Manifest, container: Manifest) -> str:
        source = variable.get("valueFrom", {})
        if reference := source.get("secretKeyRef"):
            return self._entries(self.secrets, reference["name"], reference).get(reference["key"], b"").decode()
        if "resourceFieldRef" in source:
            limit = container["resources"]["limits"]["memory"]
            return str(int(limit[:-2]) * {"Mi": 1, "Gi": 1024}[limit[-2:]])
        return variable["value"]
