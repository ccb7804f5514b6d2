#!/usr/bin/env bash
# backup.sh KEEP: writes and verifies a backup of server 1, which then exports its time as a metric.
set -uo pipefail
# shellcheck source=/dev/null
. /chart/ensemble.sh

attempt() {
    CLIENT_JVMFLAGS="$(client_flags)" oxkeeper backup /data "/backup/$ENSEMBLE_NAME" --keep "$1" \
        --server "$(host 1):$ENSEMBLE_PORT" --metrics-file /data/backup.prom
}

# back_up KEEP: outlasts a restart of pod 0. The Job itself does not retry.
back_up() {
    local pause
    [ ! -s /chart/restore ] || die "no backup is taken while restore.backup is set"
    prepare_tls
    for pause in 10 20; do
        attempt "$1" && return
        sleep $pause
    done
    attempt "$1"
}

logged /data/backup.log back_up "$1"
