"""cluster.py DIR GUEST: runs a Kubernetes cluster with one node, and writes DIR/ready. GUEST is the directory of bootstrap.sh.

The node is a QEMU guest. The control plane, CoreDNS and a registry run natively. This must be process 1 of new network,
PID and mount namespaces: they have no route out, and the cluster ends with this process.
"""

import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from release.kubelet.addresses import (
    DIRECT_CLIENT,
    HOST,
    NODE,
    PODS,
    REGISTRY_PORT,
    SERVICES,
)
from release.kubelet.registry import Registry
from release.kubernetes.control_plane import ControlPlane, background, path, wait

HERE = Path(__file__).resolve().parent
# A volume is used only once.
VOLUMES = 64
# The times are those of a default installation. Other names do not exist.
COREFILE = """
cluster.local in-addr.arpa {
    kubernetes cluster.local in-addr.arpa {
        kubeconfig kubeconfig test
        pods insecure
        ttl 30
    }
    cache 30
}
. {
    template ANY ANY {
        rcode NXDOMAIN
    }
}
"""


def run(command: str, lines: str = "") -> None:
    subprocess.run(command.split(), input=lines, text=True, check=True, stdout=subprocess.DEVNULL)


def set_up_network() -> None:
    run("mount -t tmpfs run /run")
    run("ip -batch -", f"""link set lo up
        tuntap add tap mode tap
        link set tap up
        address add {HOST}/24 dev tap
        address add {DIRECT_CLIENT}/24 dev tap
        route add {SERVICES} via {NODE} src {HOST}
        route add {PODS} via {NODE} src {DIRECT_CLIENT}
    """)
    Path("/proc/sys/net/ipv4/ip_forward").write_text("0")


def make_disks(guest: Path) -> None:
    shutil.copy(HERE / "init.sh", "init")
    for program in "kubelet", "kube-proxy":
        Path(program).symlink_to(shutil.which(program) or program)

    subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init=0", "-d", guest / "root", "root.img", "8G"], check=True)
    run("debugfs -w -f - root.img", """write init init
        cd /usr/local/bin
        write kubelet kubelet
        write kube-proxy kube-proxy
        cd /etc
        write kubeconfig kubeconfig
        write api.crt api.crt
    """)

    for number in range(VOLUMES):
        run(f"mkfs.ext4 -q -E lazy_itable_init=0 -N 8192 -J size=8 volume-{number}.img 2G")


def boot(guest: Path) -> subprocess.Popen[bytes]:
    """With -icount, the guest's clock follows its instructions, so a busy machine causes no timeouts in it."""
    command = ["qemu-system-x86_64", "-nodefaults", "-no-reboot", "-accel", "tcg,tb-size=1024", "-icount", "shift=1", "-m", "4096", "-display", "none", "-serial", "file:console.log", "-nic", "tap,ifname=tap,script=no,downscript=no,model=virtio-net-pci", "-device", "nvme,serial=1"]

    # The kernel numbers the disks from 1, in this order.
    for disk in ["root"] + [f"volume-{number}" for number in range(VOLUMES)]:
        command += ["-drive", f"file={disk}.img,id={disk},format=raw,if=none,cache=unsafe", "-device", f"nvme-ns,drive={disk}"]

    kernel_options = """root=/dev/nvme0n1 rw rootwait init=/init console=ttyS0 quiet panic=-1 tsc=reliable nowatchdog
        mitigations=off cryptomgr.notests norandmaps apparmor=0 audit=0 init_on_alloc=0"""
    return subprocess.Popen([*command, "-kernel", guest / "vmlinuz", "-append", " ".join(kernel_options.split())])


def add_volumes(api: ControlPlane) -> None:
    api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", {
        "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    })

    on_the_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["node"]}
    for number in range(VOLUMES):
        api.apply("", {
            "kind": "PersistentVolume",
            "metadata": {"name": f"volume-{number}"},
            "spec": {
                "storageClassName": "local",
                "capacity": {"storage": "10Gi"},
                "accessModes": ["ReadWriteOnce"],
                "local": {"path": f"/dev/nvme0n{number + 2}", "fsType": "ext4"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_the_node]}]}},
            },
        })


def is_ready(api: ControlPlane, node: subprocess.Popen[bytes]) -> bool:
    assert node.poll() is None, f"the guest has stopped: {Path('console.log').read_text(errors='replace')[-4000:]}"
    found = api.call("GET", path("", "nodes", "node"))
    return bool(found) and any(one["type"] == "Ready" and one["status"] == "True" for one in found["status"]["conditions"])


def main() -> None:
    assert os.getpid() == 1, "this would change the host's network"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    directory, guest = map(Path, sys.argv[1:])
    os.chdir(directory)
    started = time.monotonic()

    set_up_network()
    api = ControlPlane(directory, HOST, controllers="*")
    make_disks(guest)
    node = boot(guest)

    Path("Corefile").write_text(COREFILE)
    api.start("coredns")
    api.start("kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0")
    background(Registry((HOST, REGISTRY_PORT), directory / "images").serve_forever)
    add_volumes(api)

    wait("the node is ready", lambda: is_ready(api, node), 1800)
    Path("ready").write_text(f"{time.monotonic() - started:.0f} s")
    node.wait()
    sys.exit(f"the guest has stopped: see {directory}/console.log")


main()
