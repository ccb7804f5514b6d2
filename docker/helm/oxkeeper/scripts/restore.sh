#!/usr/bin/env bash
# restore.sh STEP CONFIG BACKUP UNTIL REPLICAS: the jobs of a restore; hold.sh explains the members' part. CONFIG is the
# text of zoo.cfg, and the others are the values restore.backup, restore.until and replicas.
#   schedule  Before the members stop: proves that such a job can start, and that the pods for which it will wait run.
#   check     Before the members stop: restores into a scratch directory.
#   restore   Waits until all members are held, and replaces the data of server 1.
#   rollback  Fails, because a rollback to this revision would stop the members.
set -uo pipefail
# shellcheck source=/dev/null
. /chart/ensemble.sh
step="$1" config="$2" backup="$3" until="$4" replicas="$5"
# A container that crashes waits for up to five minutes before it starts again.
SECONDS_MAX="${RESTORE_SECONDS_MAX:-600}"

case "$backup" in
    /*) ;;
    */*) backup="/backup/$backup" ;;
    *) backup="/backup/$ENSEMBLE_NAME/$backup" ;;
esac

refuse() {
    [ ! -d /backup ] || printf 'The volume has these backups:\n%s\n' "$(compgen -G '/backup/*/backup-*' | cut -d / -f 3- | sort | grep . || echo none)" >&2
    die "$* Nothing was restored. See 'Restore' in docs/reference/helm-chart.md"
}

# reaches BACKUP: it was taken at or after restore.until.
reaches() {
    if [[ $until == 0x* ]]; then
        local zxid
        zxid="$(sed -n 's/.*"zxid": *"\(0x[0-9a-f]*\)".*/\1/p' "$1/backup.json")"
        ((${zxid:-0} >= until))
    else
        [[ ! ${1##*/} < "$(date -u -d "$until" +backup-%Y%m%dT%H%M%S.%3NZ)" ]]
    fi
}

# resolve_latest: a later backup than the first that reaches restore.until may begin after that point.
resolve_latest() {
    local directory="${backup%/*}" series one
    mapfile -t series < <(compgen -G "$directory/backup-*" | sort)
    [ ${#series[@]} != 0 ] || refuse "There is no backup in $directory."

    backup="${series[-1]}"
    [ -n "$until" ] || return 0
    for one in "${series[@]}"; do
        reaches "$one" && backup="$one" && return
    done
    refuse "No backup in $directory reaches $until. To use the logs of pod 0, set restore.backup=/data."
}

# restore_into DATA_DIR: the restored ensemble begins with the founders, like a new one.
restore_into() {
    local options=() result
    [[ $until != 0x* ]] || options=(--zxid "$until")
    [[ $until != *T* ]] || options=(--time "$until")
    printf '%s\n' "$config" "dataDir=$1" "$(founders)" >/conf/zoo.cfg

    echo "reading $backup${until:+ up to $until}"
    # The exit code is also 1 after a restore with a harmless digest mismatch. The advice on the order of starts is for hosts.
    result="$(oxkeeper restore "$backup" /conf/zoo.cfg --replace "${options[@]}" 2>/conf/restore.err)"
    grep -v '^All other members must be stopped' /conf/restore.err >&2
    [ -n "$result" ] && echo "$result"
}

# has_node ID: a pod whose server is down refuses the connection. One that is pending, or whose node is lost, cannot.
has_node() {
    local error
    error="$(LC_ALL=C timeout 5 bash -c ": </dev/tcp/$(host "$1")/$ENSEMBLE_PORT" 2>&1)" || [[ $error == *"Connection refused"* ]]
}

# require_pods: if no quorum serves, stopping the members costs nothing, and the missing pods may come later.
require_pods() {
    local id missing=""
    [ -e /chart/replicas ] || return 0
    for id in $(seq "$(</chart/replicas)"); do
        [ "$id" -gt "$replicas" ] || has_node "$id" || missing+=" $ENSEMBLE_NAME-$((id - 1))"
    done
    [ -n "$missing" ] || return 0

    prepare_tls
    # The Service may still route one request to a pod that has just failed.
    { members || members; } >/dev/null || return 0
    die "a restore needs all pods, but these do not run:$missing. No member was stopped. Repair those pods, and run the upgrade again"
}

check() {
    [[ $until != *T* ]] || date -d "$until" >/dev/null || die "restore.until is not a valid time"
    [[ $backup != */latest ]] || resolve_latest
    if [[ -n $until && $backup == /backup/*/backup-* && -d $backup ]] && ! reaches "$backup"; then
        refuse "$backup ends before $until."
    fi

    echo 1 >/restore-check/myid
    restore_into /restore-check || refuse "$backup cannot be restored${until:+ up to $until}."
}

# await_members: returns with the lock that keeps server 1 from starting. The others wait for server 1.
await_members() {
    local id waiting reported=""
    exec 9>>"$RESTORE_LOCK" || die "cannot write to the volume of pod 0"
    while true; do
        flock 9 || die "cannot lock $RESTORE_LOCK"
        waiting=""
        for id in $(seq "$(</chart/replicas)"); do
            announces "$id" "$HELD" || waiting+=" $ENSEMBLE_NAME-$((id - 1))"
        done
        [ -n "$waiting" ] || return 0
        flock --unlock 9

        [ "$waiting" = "$reported" ] || echo "waiting for these pods to run without their server:$waiting"
        reported="$waiting"
        [ "$SECONDS" -le "$SECONDS_MAX" ] ||
            die "gave up after $SECONDS s, and restored nothing. Repair those pods, or run 'kubectl delete pod --now$waiting'." \
                "Then run the upgrade again"
        sleep 1
    done
}

restore() {
    local was_empty=true
    # shellcheck source=/dev/null
    . /chart/placeholder.sh
    await_members
    [[ $backup != */latest ]] || resolve_latest

    ! has_data || was_empty=false
    if ! restore_into /data; then
        # In an empty directory, a failed restore leaves an invalid snapshot, with which the member would not start.
        ! $was_empty || rm -f /data/version-2/snapshot.0.unfinished-restore
        refuse "The restore of $backup has failed."
    fi
    record "$RESTORED_FILE" "$(</chart/replicas)" || die "cannot write $RESTORED_FILE. Run the upgrade again"
    echo "restored. To start the members, clear restore.backup and restore.until"
}

case "$step" in
    schedule) require_pods ;;
    check) check ;;
    restore) logged /data/restore.log restore ;;
    rollback) die "this revision is a step of a restore, and would stop all members. Helm may now refuse upgrades:" \
        "run 'helm rollback' with the revision that 'helm history' lists as deployed" ;;
esac
