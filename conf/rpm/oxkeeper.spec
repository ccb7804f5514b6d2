# Packs the files that scripts/release has staged. That script defines the macros package_version, staged and postinst.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio

Name: oxkeeper
Version: %{package_version}
Release: 1
Summary: A drop-in replacement for the Apache ZooKeeper server
License: Apache-2.0
Requires: bash, coreutils, findutils, grep, sed, util-linux
Requires(post): coreutils, findutils, grep, sed, /usr/sbin/useradd
Recommends: logrotate

%description
ZooKeeper clients connect to it unchanged, and it reads and writes the files
of Apache ZooKeeper. The server is one program without a JVM. The package also
has the shell, the zk*.sh scripts and the tools for operators.

%install
cp -a "%{staged}/." "%{buildroot}"

%post -f %{postinst}

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now oxkeeper-backup.timer oxkeeper.service || true
fi

# The data, the logs, zoo.cfg and the user are kept.
%postun
if [ "$1" = 0 ]; then
    rm -f /etc/systemd/system/oxkeeper.service.d/zoo-cfg.conf
    [ ! -d /run/systemd/system ] || systemctl daemon-reload || true
fi

%files
%defattr(-,root,root,-)
%dir /etc/oxkeeper
%config(noreplace) /etc/oxkeeper/zookeeper-env.sh
%config(noreplace) /etc/default/oxkeeper
%config(noreplace) /etc/logrotate.d/oxkeeper
/usr/bin/oxkeeper
/usr/lib/systemd/system/oxkeeper.service
/usr/lib/systemd/system/oxkeeper-backup.service
/usr/lib/systemd/system/oxkeeper-backup.timer
/usr/share/oxkeeper
/usr/share/bash-completion/completions/oxkeeper
/usr/share/fish/vendor_completions.d/oxkeeper.fish
/usr/share/zsh/site-functions/_oxkeeper
%doc /usr/share/doc/oxkeeper
%doc /usr/share/man/man1/*
%license /usr/share/licenses/oxkeeper
