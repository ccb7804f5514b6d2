#!/usr/bin/env bash
# Checks that nothing the service user writes makes root's scripts act for it, also after an upgrade from a package that
# kept the sourced files in /etc/zookeeper. run.sh runs this as root in a throwaway system with the package installed.
set -eu
[ -e /oxkeeper.deb ] || { echo "only for the throwaway system of run.sh"; exit 1; }
bin=/usr/share/oxkeeper/bin
pid_file=/var/lib/zookeeper/zookeeper_server.pid
as_service() { setpriv --reuid zookeeper --regid zookeeper --init-groups sh -ec "$1"; }
failed() { echo "$1"; exit 1; }

# The earlier package: root's settings, a file that the service user has planted, and data that root has written.
rm -r /etc/oxkeeper/imported
echo 'SERVER_JVMFLAGS=-Dkept=yes' >/etc/zookeeper/zookeeper-env.sh
as_service 'echo "touch /tmp/sourced" >/etc/zookeeper/java.env'
chown -R root /var/lib/zookeeper/version-2
dpkg -i --force-confold /oxkeeper.deb </dev/null
[[ $("$bin/zkServer.sh" print-cmd) == *-Dkept=yes* ]] || failed "the upgrade lost root's settings"

echo untouched >/root/file
as_service "echo 'touch /tmp/sourced' >/etc/zookeeper/zookeeper-env.sh; ln -s /root/file $pid_file"
"$bin/zkCli.sh" --help >/dev/null
"$bin/zkCleanup.sh" -n 3
sleep 60 >/dev/null 2>&1 &
bystander=$!
as_service "rm $pid_file; echo $bystander >$pid_file"
"$bin/zkServer.sh" stop
kill "$bystander" || failed "stop killed a process of root's"

"$bin/zkServer.sh" start
[ "$(stat -c %U "/proc/$(cat "$pid_file")")" = zookeeper ] || failed "the server runs as root"
"$bin/zkServer.sh" stop
as_service "ln -s /root/file $pid_file"
"$bin/zkServer.sh" start || true
[ "$(cat /root/file)" = untouched ] || failed "start wrote through the pid file"
[ ! -e /tmp/sourced ] || failed "a file of the service user was sourced"

as_service 'cd /etc/zookeeper; cp zoo.cfg zoo.cfg.tmp; mv -f zoo.cfg.tmp zoo.cfg' || failed "a reconfig could not replace zoo.cfg"
rm /etc/zookeeper/zookeeper-env.sh /etc/zookeeper/java.env "$pid_file"
