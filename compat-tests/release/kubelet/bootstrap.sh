#!/usr/bin/env bash
# bootstrap.sh DIR: makes DIR/vmlinuz and DIR/root, a Debian of this machine's release with containerd and what a node needs.
set -euo pipefail
KEY="$(sha256sum <"$0")"
[ "$(cat "$1/done" 2>/dev/null)" != "$KEY" ] || exit 0
mkdir -p "$1"
cd "$1"
rm -rf --one-file-system "done" root kernel ./*.deb

# The cloud kernel has NVMe and ext4 built in, so it boots without an initrd.
# shellcheck disable=SC2016
download='export APT_CONFIG="$MMDEBSTRAP_APT_CONFIG"
    apt-get download $(apt-cache depends linux-image-cloud-amd64 | sed -n "s/ *Depends: //p")'
unshare --mount mmdebstrap --mode=root --variant=essential --extract-hook="$download" \
    --dpkgopt='path-exclude=/usr/share/'{doc,locale,man}'/*' \
    --include=containerd,crun,containernetworking-plugins,iptables,conntrack,iproute2,kmod,mount,e2fsprogs \
    "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" root

dpkg-deb --extract linux-image-*.deb kernel
mv kernel/boot/vmlinuz-* vmlinuz
modules="$(find kernel -type d -path '*/lib/modules' -prune)"
mv "$modules" root/usr/lib/
chroot root depmod "$(ls root/usr/lib/modules)"

rm -r kernel ./*.deb
echo "$KEY" >"done"
