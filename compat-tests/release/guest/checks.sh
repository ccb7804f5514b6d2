# shellcheck shell=bash
# The checks that main.sh runs in the guest, with `set -e`. Each prepares its own server.
DATA=/var/lib/zookeeper CONFIG=/etc/zookeeper/conf/zoo.cfg OVERRIDE=/run/systemd/system/oxkeeper.service.d/test.conf
[ -e $CONFIG ] || CONFIG=/etc/zookeeper/zoo.cfg

cli() { oxkeeper cli -q "$@"; }
shows() { [ "$(systemctl show -P "$1" oxkeeper)" = "$2" ]; }
serves() { oxkeeper 4lw localhost 2181 srvr | grep Mode; }
fails() { ! "$@"; }
files() { find "$@" -printf '%p %i %u %m %C@\n'; }
# logged PRIORITY TEXT: the matching lines of the unit's last run.
logged() { journalctl -o cat -p "$1" "_SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID oxkeeper)" | grep "$2"; }

eventually() {
    local deadline=$((SECONDS + 90))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || return 1
        sleep 3
    done
}

# override LINE...: replaces the test's settings of the unit.
override() {
    mkdir -p "${OVERRIDE%/*}"
    printf '%s\n' '[Service]' "$@" >$OVERRIDE
    systemctl daemon-reload
}

# new_server [SETTING...]: leaves the package installed and stopped. The unit must create the data directory.
new_server() {
    [ -e /usr/bin/oxkeeper ] || dpkg -i /new.deb
    systemctl stop 'oxkeeper*' 'zookeeper*'
    [ ! -e $OVERRIDE ] || { rm $OVERRIDE; systemctl daemon-reload; }
    # shellcheck disable=SC2114 # Only these checks use the guest's /srv.
    rm -rf $DATA /srv/* /tmp/zookeeper /etc/zookeeper/zoo.cfg
    printf '%s\n' clientPort=2181 preAllocSize=1024 "$@" >$CONFIG
    grep -q ^dataDir $CONFIG || echo dataDir=$DATA >>$CONFIG
}

# The steps of docs/start/migrate.md, on Debian's unchanged zoo.cfg, which keeps the data in /tmp. It must be the first check.
check_migration() {
    echo 1 >/etc/zookeeper/conf/myid
    echo 'JAVA_OPTS="-Xint -Xverify:none -XX:+UseSerialGC -Dzookeeper.admin.enableServer=false"' >>/etc/default/zookeeper
    systemctl enable zookeeper
    systemctl start zookeeper
    dpkg -i /new.deb
    shows ActiveState inactive
    eventually serves
    cli create /app java

    before="$(files /tmp/zookeeper $DATA)"
    fails systemctl start oxkeeper
    shows ExecMainStatus 2
    shows ActiveState failed
    [ "$(files /tmp/zookeeper $DATA)" = "$before" ]

    oxkeeper check /etc/zookeeper/zoo.cfg | grep 'would not get.*admin.enableServer'
    echo 'SERVER_JVMFLAGS="-Dzookeeper.admin.enableServer=false"' >>/etc/default/oxkeeper
    oxkeeper check /etc/zookeeper/zoo.cfg
    systemctl stop zookeeper
    systemctl disable zookeeper
    systemctl mask zookeeper
    systemctl enable --now oxkeeper
    [ "$(cli get /app)" = java ]
    cli set /app oxkeeper

    oxkeeper check /etc/zookeeper/zoo.cfg --for-java 3.8
    systemctl disable --now oxkeeper
    systemctl unmask zookeeper
    systemctl enable zookeeper
    systemctl start zookeeper
    eventually serves
    [ "$(cli get /app)" = oxkeeper ]
    systemctl stop zookeeper
    systemctl disable zookeeper
}

check_upgrade() {
    dpkg --purge oxkeeper
    dpkg -i /old.deb
    new_server
    systemctl enable --now oxkeeper
    cli create /app old

    dpkg -i /new.deb
    [ "/proc/$(systemctl show -P MainPID oxkeeper)/exe" -ef /usr/bin/oxkeeper ]
    shows UnitFileState enabled
    [ "$(cli get /app)" = old ]

    dpkg --purge oxkeeper
    fails pgrep -x oxkeeper
    [ -e $DATA/version-2/log.1 ]
}

check_journal() {
    new_server
    complaints="$(systemd-analyze verify oxkeeper.service oxkeeper-backup.{service,timer} 2>&1)"
    [ -z "$complaints" ]
    systemctl start oxkeeper
    eventually logged info..info ready
    /usr/share/oxkeeper/bin/zkServer.sh status | grep 'Mode: standalone'
    echo maxClientCnxns=77 >>$CONFIG
    systemctl reload oxkeeper
    eventually logged info maxClientCnxns
    systemctl stop oxkeeper
    shows Result success

    echo tickTime=soon >>$CONFIG
    fails systemctl start oxkeeper
    shows ActiveState failed
    eventually logged err tickTime
    [ "$(logged debug tickTime | wc -l)" = 1 ]
}

check_backup_timer() {
    new_server dataLogDir=$DATA/logs
    systemctl start oxkeeper
    cli create /saved

    rm -r /var/lib/oxkeeper-backup
    mkdir /run/systemd/system/oxkeeper-backup.timer.d
    printf '%s\n' '[Timer]' OnActiveSec=1 AccuracySec=1 RandomizedDelaySec=0 >/run/systemd/system/oxkeeper-backup.timer.d/soon.conf
    systemctl daemon-reload
    systemctl start oxkeeper-backup.timer
    eventually test -e /var/lib/oxkeeper-backup/backup.prom

    backups=(/var/lib/oxkeeper-backup/backups/backup-*)
    oxkeeper verify "${backups[0]}"
    grep -r /saved "${backups[0]}"
}

check_data_of_another_user() {
    new_server
    install -d -o daemon -g daemon $DATA $DATA/version-2
    before="$(files $DATA)"
    fails systemctl start oxkeeper
    systemctl stop oxkeeper
    [ "$(files $DATA)" = "$before" ]

    mapfile -t advice < <(oxkeeper check | grep -oE '(User|Group)=\w+')
    override "${advice[@]}"
    oxkeeper check
    systemctl start oxkeeper
    cli create /app
}

check_data_elsewhere() {
    new_server dataDir=/tmp/zookeeper
    systemctl start oxkeeper

    new_server dataDir=/srv/zk/data dataLogDir=/srv/logs
    oxkeeper init
    override "$(oxkeeper check | grep -oE 'ReadWritePaths=(-/\S+ )+')"
    oxkeeper check
    systemctl start oxkeeper
    cli create /app
}

# The data directory is a link to a disk that systemd does not know of.
check_late_mount() {
    new_server initLimit=5 syncLimit=5 standaloneEnabled=false server.1=localhost:2888:3888
    mkdir /srv/disk /srv/mount
    install -d -o zookeeper /srv/disk/data
    oxkeeper init /srv/disk/data --myid 1
    ln -s /srv/mount/data $DATA
    fails systemctl start oxkeeper

    mount --bind /srv/disk /srv/mount
    trap 'umount --lazy /srv/mount' EXIT
    eventually serves
    cli create /app
}

check_late_certificate() {
    new_server secureClientPort=2281 ssl.keyStore.location=/srv/host.pem ssl.clientAuth=none
    fails systemctl start oxkeeper

    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -keyout /srv/new.pem -out /srv/new.pem
    install -o zookeeper /srv/new.pem /srv/host.pem
    eventually shows ActiveState active
    echo srvr | openssl s_client -quiet -connect localhost:2281 | grep Mode
}

check_watchdog() {
    new_server
    override WatchdogSec=8 TimeoutAbortSec=1 LimitCORE=0
    systemctl start oxkeeper
    sleep 20
    shows NRestarts 0

    systemctl kill --signal STOP oxkeeper
    eventually shows NRestarts 1
    eventually serves
}

check_memory_limit() {
    new_server
    override MemoryMax=96M
    systemctl start oxkeeper
    eventually logged warning "memory is limited"
    fails logged warning "of its memory limit"

    printf 'create -s /n %0200000d\n' {1..20} >/srv/writes
    until oxkeeper status --response-timeout 30 | grep "of its memory limit"; do
        cli </srv/writes >/dev/null 2>&1
        shows NRestarts 0
    done
    eventually logged warning "of its memory limit"
    shows NRestarts 0
}

# The budget is 70 % of the limit, as the manual advises. The limit also covers the page cache and the sockets.
check_memory_budget() {
    local group=/sys/fs/cgroup/system.slice/oxkeeper.service settings
    cd /
    mapfile -t settings < <(python3 -c 'from harness.leaks import SETTINGS; [print(*item, sep="=") for item in SETTINGS.items()]')
    new_server memoryBudgetInMb=89 reactorThreads=4 "${settings[@]}"
    override MemoryMax=128M MemorySwapMax=0
    systemctl start oxkeeper

    # This seed has sessions and watches, and values that are large enough for an emulated machine.
    python3 -m harness.leaks 306 89 2181
    [ "$(cat $group/memory.max)" = $((128 << 20)) ]
    grep -x 'oom_kill 0' $group/memory.events
    shows NRestarts 0
    grep VmHWM "/proc/$(systemctl show -P MainPID oxkeeper)/status"
}
