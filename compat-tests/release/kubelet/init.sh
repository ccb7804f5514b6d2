#!/bin/bash
# Process 1 of the guest: runs containerd, the kubelet and kube-proxy. cluster.py has the other end of the network.
set -e
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
HOST=10.1.0.1 NODE=10.1.0.2

mount_file_systems() {
    mount -t proc proc /proc
    mount -t sysfs sys /sys
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
    mount -t tmpfs run /run
    mountpoint -q /dev || mount -t devtmpfs dev /dev
    mount -t devpts --mkdir pts /dev/pts
    mount -t tmpfs --mkdir shm /dev/shm
    ln -s /proc/self/fd /dev/fd
    mount --make-rshared /
}

# The guest has no default route.
set_up_network() {
    modprobe -a virtio_pci virtio_net overlay veth br_netfilter nf_conntrack
    echo node >/proc/sys/kernel/hostname
    echo 1 >/proc/sys/net/ipv4/ip_forward
    echo "127.0.0.1 localhost node" >/etc/hosts
    : >/etc/resolv.conf
    ip link set lo up
    ip link set eth0 up
    ip address add $NODE/24 dev eth0
}

configure() {
    mkdir -p /etc/containerd /etc/cni/net.d
    tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id

    # crun starts a container in a fraction of runc's time, which matters under emulation.
    cat >/etc/containerd/config.toml <<TOML
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "$HOST:5000/pause:latest"
registry.mirrors."$HOST:5000".endpoint = ["http://$HOST:5000"]
cni.bin_dir = "/usr/lib/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options.BinaryName = "crun"
[timeouts]
"io.containerd.timeout.task.state" = "60s"
"io.containerd.timeout.shim.cleanup" = "60s"
"io.containerd.timeout.shim.shutdown" = "60s"
TOML

    cat >/etc/cni/net.d/pods.conflist <<JSON
{
    "cniVersion": "1.0.0",
    "name": "pods",
    "plugins": [{
        "type": "bridge",
        "isDefaultGateway": true,
        "hairpinMode": true,
        "ipam": {"type": "host-local", "subnet": "10.3.0.0/24"}
    }]
}
JSON

    cat >/etc/kubelet.yaml <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
clusterDNS: [$HOST]
clusterDomain: cluster.local
authentication:
  x509: {clientCAFile: /etc/api.crt}
  webhook: {enabled: false}
authorization: {mode: AlwaysAllow}
runtimeRequestTimeout: 15m
# The pods see a changed ConfigMap sooner. The default minute takes several under emulation.
syncFrequency: 20s
# Less bookkeeping saves emulated instructions.
localStorageCapacityIsolation: false
volumeStatsAggPeriod: -1s
cpuManagerReconcilePeriod: 1h
nodeStatusUpdateFrequency: 30s
YAML
}

# The guest's time follows its instructions, so it falls behind under load. But minReadySeconds compares the kubelet's
# time with the controller's. The emulated hardware clock has the host's time.
follow_the_hosts_clock() {
    local now
    while sleep 3; do
        read -r now </sys/class/rtc/rtc0/since_epoch
        [ "$now" -le "$EPOCHSECONDS" ] || date -s "@$now" >/dev/null
    done
}

# daemon COMMAND...: runs it with a lower CPU weight than the pods, so that a busy kubelet does not stall a member.
daemon() {
    echo $BASHPID >/sys/fs/cgroup/daemons/cgroup.procs
    GOGC=400 "$@" 2>&1 | tee "/var/log/$1.log" | tail -n 20
}

mount_file_systems
set_up_network
configure
mkdir /sys/fs/cgroup/daemons
echo +cpu >/sys/fs/cgroup/cgroup.subtree_control
echo 20 >/sys/fs/cgroup/daemons/cpu.weight

follow_the_hosts_clock &
daemon containerd &
until [ -S /run/containerd/containerd.sock ]; do sleep 1; done
daemon kubelet --config /etc/kubelet.yaml --kubeconfig /etc/kubeconfig --node-ip $NODE --housekeeping-interval 60s &
daemon kube-proxy --kubeconfig /etc/kubeconfig --iptables-sync-period 10m &

# If one of them ends, the guest ends, and the console has the last lines of its log.
wait -n
