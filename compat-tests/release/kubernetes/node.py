"""Stands in for the kubelet of one node, to which it binds every pod, and for DNS.

A pod is a process in its own namespaces, with a new address. DNS is a hosts file that follows the EndpointSlices. The
name of a Service with a cluster IP resolves to its ready endpoints.
"""

import base64
import contextlib
import itertools
import os
import re
import signal
import subprocess
import time
import urllib.request
from pathlib import Path

from control_plane import background, path

CONTAINER = Path(__file__).resolve().parents[1] / "helm/container"
HOSTS_BYTES = 8192
IMAGE_COMMAND = ["entrypoint.sh", "zkServer.sh", "start-foreground"]
# For a pod that names no user, as on OpenShift.
ASSIGNED_UID = 1000680000


def ip(*commands, namespace=None):
    subprocess.run(["ip", *(["-n", namespace] if namespace else []), "-batch", "-"], input="\n".join(commands), text=True, check=True)


class Node:
    def __init__(self, api, work):
        self.api, self.work = api, work
        self.objects = {resource: api.watch(resource) for resource in ("pods", "configmaps", "secrets", "endpointslices")}
        # By namespace and name: the pods that have a process, those that must stay pending, and members that have crashed.
        self.running, self.held, self.crashed = {}, set(), set()
        self.dns_cache_seconds, self.records = {}, {}
        self.numbers = itertools.count(2)
        (work / "root").mkdir()
        (work / "hosts").touch()
        subprocess.run(["mount", "--bind", work / "hosts", "/etc/hosts"], check=True)
        ip("link add switch address 02:00:00:00:00:01 up type bridge", "address add 10.1.0.1/16 dev switch")
        api.apply("", {"kind": "Node", "metadata": {"name": "node"}})
        background(self._run)

    def _run(self):
        seen, stale_since = set(), {}
        while True:
            for key, manifest in self.objects["pods"].copy().items():
                if key not in self.held and manifest["metadata"]["uid"] not in seen:
                    seen.add(manifest["metadata"]["uid"])
                    background(Pod(self, key, manifest).run)
            self._publish(stale_since)
            time.sleep(0.1)

    def _publish(self, stale_since):
        records = {}
        for (namespace, _), endpoints in self.objects["endpointslices"].copy().items():
            service = endpoints["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in endpoints["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    records.setdefault((namespace, service), []).extend(endpoint["addresses"])
                    if "hostname" in endpoint:
                        records[namespace, f"{endpoint['hostname']}.{service}"] = endpoint["addresses"]
        # The worst case of a cache: it has fetched a pod's record just before the change.
        for key, cached in self.records.items():
            if "." in key[1] and records.get(key) != cached:
                if time.monotonic() < stale_since.setdefault(key, time.monotonic()) + self.dns_cache_seconds[key[0]]:
                    records[key] = cached
                else:
                    del stale_since[key]
        if records != self.records:
            lines = [f"{address} {name}.{space}.svc.cluster.local {name}" for (space, name), found in records.items() for address in found]
            # One write of a fixed length, so that a reader never sees an empty file.
            with (self.work / "hosts").open("r+") as file:
                file.write("\n".join(["127.0.0.1 localhost", *lines, ""]).ljust(HOSTS_BYTES))
            self.records = records


class Pod:
    def __init__(self, node, key, manifest):
        self.node, self.key, self.uid, self.spec = node, key, manifest["metadata"]["uid"], manifest["spec"]
        (self.container,) = self.spec["containers"]
        number = next(node.numbers)
        self.network, self.address = f"pod{number}", f"10.1.{number // 256}.{number % 256}"
        self.url, self.home = path(key[0], "pods", key[1]), node.work / key[0]
        context = self.spec["securityContext"]
        self.user = context.get("runAsUser", ASSIGNED_UID), context.get("runAsGroup", 0)
        self.projected, self.is_ready, self.has_lost_power = {}, False, False

    def run(self):
        api = self.node.api
        if not api.call("POST", f"{self.url}/binding", {"metadata": {"name": self.key[1], "uid": self.uid}, "target": {"name": "node"}}):
            return
        while not self.is_deleted() and not self._prepare():
            time.sleep(0.3)
        if not self.is_deleted():
            ip(f"netns add {self.network}", f"link add {self.network} up master switch type veth peer name eth0 netns {self.network}")
            ip("link set lo up", "link set eth0 up", f"address add {self.address}/16 dev eth0", namespace=self.network)
            self._run_container()
            ip(f"netns delete {self.network}")
        while not self.is_deleted():
            time.sleep(0.3)
        api.call("DELETE", self.url, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def _run_container(self):
        command = [word.replace("$$", "$") for word in self.container.get("command", IMAGE_COMMAND)]
        self.process = self.execute(*command)
        self.node.running[self.key] = self
        self._report("Running")
        probe, probe_at = self.container.get("readinessProbe"), 0
        while self.process.poll() is None and not self.is_deleted():
            time.sleep(0.2)
            if probe and time.monotonic() > probe_at:
                probe_at = time.monotonic() + probe["periodSeconds"]
                self._prepare()
                if self._probe(probe) != self.is_ready:
                    self.is_ready = not self.is_ready
                    self._report("Running")
        if self.process.poll() is None:
            self._stop()
        elif self.spec["restartPolicy"] == "Always" and not self.has_lost_power:
            self.node.crashed.add(self.key)
        self._kill()
        self.is_ready = False
        self._report("Failed" if self.process.wait() else "Succeeded")
        del self.node.running[self.key]

    def _stop(self):
        if hook := self.container.get("lifecycle", {}).get("preStop"):
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.execute(*hook["exec"]["command"]).wait(self.spec["terminationGracePeriodSeconds"])
        self.process.terminate()
        self.process.wait(30)

    def _kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)

    def cut_power(self):
        self.has_lost_power = True
        self._kill()

    def execute(self, *command):
        """Starts a command with the container's network, volumes and environment."""
        words = ["nsenter", f"--net=/run/netns/{self.network}", "unshare", "--mount", "--uts", CONTAINER, self.node.work / "root", self.key[1]]
        with (self.home / f"{self.key[1]}.log").open("a") as log:
            return subprocess.Popen([*words, *self.mounts, "--", *command], env=self.environment, stdin=subprocess.DEVNULL,
                                    stdout=log, stderr=log, start_new_session=True)

    def is_deleted(self):
        metadata = self.node.objects["pods"].get(self.key, {}).get("metadata", {})
        return metadata.get("uid") != self.uid or "deletionTimestamp" in metadata

    def _report(self, phase):
        ready = {"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}
        status = {"phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": [ready]}
        self.node.api.patch(f"{self.url}/status", {"status": status})

    def _probe(self, probe):
        if "exec" in probe:
            return self.execute(*probe["exec"]["command"]).wait() == 0
        port = next(port["containerPort"] for port in self.container["ports"] if port["name"] == probe["httpGet"]["port"])
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{self.address}:{port}{probe['httpGet']['path']}", timeout=5):
            return True
        return False

    def _prepare(self):
        """Writes the volumes and the environment. Returns False if a required object or entry is missing."""
        try:
            self.mounts = [f"{self.node.work}/image:/oxkeeper/bin", *map(self._mount, self.container["volumeMounts"])]
            image = {"PATH": "/oxkeeper/bin:/usr/sbin:/usr/bin:/sbin:/bin", "CONTAINER_USER": ":".join(map(str, self.user))}
            variables = {}
            for variable in self.container["env"]:
                variables[variable["name"]] = self._value(variable, variables)
            self.environment = image | variables
        except KeyError:
            return False
        return True

    def _mount(self, mount):
        volume = next(volume for volume in self.spec["volumes"] if volume["name"] == mount["name"])
        name = volume.get("persistentVolumeClaim", {}).get("claimName", f"{self.network}/{mount['name']}")
        directory = self.home / name / mount.get("subPath", "")
        directory.mkdir(parents=True, exist_ok=True)
        if source := volume.get("configMap") or volume.get("secret"):
            files = self._entries("secrets" if "secret" in volume else "configmaps", source)
            if "items" in source:
                files = {item["path"]: files[item["key"]] for item in source["items"] if item["key"] in files or not source.get("optional")}
            before = self.projected.get(name, {})
            for file, text in files.items() - before.items():
                (directory / ".new").write_text(text)
                (directory / ".new").replace(directory / file)
            for file in before.keys() - files.keys():
                (directory / file).unlink()
            self.projected[name] = files
        else:
            os.chown(directory, *self.user)
        return f"{directory}:{mount['mountPath']}"

    def _entries(self, resource, source):
        key, objects = (self.key[0], source.get("name") or source["secretName"]), self.node.objects[resource]
        data = {} if source.get("optional") and key not in objects else objects[key]["data"]
        return {name: base64.b64decode(text).decode() if resource == "secrets" else text for name, text in data.items()}

    def _value(self, variable, earlier):
        source = variable.get("valueFrom", {})
        if reference := source.get("secretKeyRef"):
            return self._entries("secrets", reference).get(reference["key"], "")
        if "resourceFieldRef" in source:
            limit = self.container["resources"]["limits"]["memory"]
            return str(int(limit[:-2]) * {"Mi": 1, "Gi": 1024}[limit[-2:]])
        if source.get("fieldRef", {}).get("fieldPath") == "metadata.name":
            return self.key[1]
        return re.sub(r"\$\((\w+)\)", lambda found: earlier.get(found[1], found[0]), variable.get("value", ""))
