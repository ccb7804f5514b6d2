#!/usr/bin/env bash
# backup.sh KEEP: writes and verifies a backup of server 1, which then exports its time as a metric.
set -euo pipefail
# shellcheck source=/dev/null
. /chart/ensemble.sh
prepare_tls
CLIENT_JVMFLAGS="$(client_flags)" exec oxkeeper backup /data "/backup/$ENSEMBLE_NAME" --keep "$1" \
    --server "$(host 1):$ENSEMBLE_PORT" --metrics-file /data/backup.prom
