# shellcheck shell=bash
# A member's part in a restore; restore.sh is the job's. All steps are recorded on the volumes, so pods may start in any order.
#
# 1. While restore.backup is set, every pod stops its server, records that it is held, and announces HELD.
# 2. When all do, the job restores the volume of server 1, and records its success there.
# 3. When the value is cleared, server 1 announces RESTORED. The others set their data aside, and announce CLEARED.
# 4. Server 1 starts, and then the others. Without data, they cannot form a quorum that would cancel the restore.
#
# If the job has not succeeded, server 1 starts at once in step 3, and the others follow with their data.
HELD_FILE=/data/restore-held

is_restoring() { [ -s /chart/restore ]; }

hold_for_restore() {
    is_restoring || return 0
    record $HELD_FILE
    echo "restore.backup is set: this member does not serve until that value is cleared. See 'Restore' in docs/reference/helm-chart.md" >&2
    announce "$HELD"
    while is_restoring; do sleep 1; done
}

# stop_for_restore: runs beside the server, and ends the container when a restore begins.
stop_for_restore() {
    while sleep 2 && kill -0 $$ 2>/dev/null; do
        is_restoring || continue
        echo "restore.backup is set: stopping the server" >&2
        kill $$
        sleep 10
    done
}

# clear_for_restore: keeps the old files where no purge removes them.
clear_for_restore() {
    local aside
    aside="/data/before-restore-$(date -u +%Y%m%dT%H%M%SZ)"
    rm -f /data/initialize "$FOUNDING_FILE"
    if [ -d /data/version-2 ]; then
        mv -T /data/version-2 "$aside"
        echo "server 1 has restored data: the old files of this member are in $aside" >&2
    fi
    record "$CLEARED_FILE"
}

# lead_restore: the part of server 1 in step 3.
lead_restore() {
    local replicas
    # The job may have outlived the Helm command.
    exec 9>>"$RESTORE_LOCK"
    until flock --nonblock 9; do sleep 1; done

    if [ -e "$RESTORED_FILE" ]; then
        echo "the data is restored: waiting until all other pods have set theirs aside" >&2
        announce "$RESTORED"
        replicas="$(printf '%s\n' "$(<"$RESTORED_FILE")" "$(</chart/replicas)" | sort -n | head -n 1)"
        until all_announce "$CLEARED" 2 "$replicas"; do sleep 1; done
        rm "$RESTORED_FILE"
        sync /data
    else
        echo "nothing was restored: starting with the earlier data" >&2
    fi

    stop_placeholder
    exec 9>&-
}

# follow_restore: the part of the others in step 3. After a restore, no founder starts until all pods are cleared.
follow_restore() {
    echo "waiting for pod 0, which knows whether the restore has succeeded" >&2
    until announces 1 "$RESTORED"; do
        if announces 1 "$EMPTY" || runs_server 1 || runs_server 2 || runs_server 3; then
            echo "nothing was restored: starting with the earlier data" >&2
            return
        fi
        sleep 1
    done
    clear_for_restore
}

finish_restore() {
    [ -e $HELD_FILE ] || return 0
    announce "$HELD"
    if [ "$(own_id)" = 1 ]; then lead_restore; else follow_restore; fi
    stop_placeholder
    rm $HELD_FILE
    sync /data
}
