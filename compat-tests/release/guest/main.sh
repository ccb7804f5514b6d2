#!/usr/bin/env bash
# Runs in the guest of run.sh at each boot, and prints verdicts on the console. The line CUT asks for a power cut.
[[ ${CUTS:-} && -e /new.deb ]] || { echo "only for the guest of run.sh"; exit 1; }
# shellcheck source=/dev/null
. /checks.sh
WRITES_BEFORE_CUT=200

# verdict NAME COMMAND...
verdict() {
    (set -ex; "${@:2}") 2>&1 | sed -u 's/^/| /'
    if [ "${PIPESTATUS[0]}" = 0 ]; then echo "PASS $1"; return; fi

    journalctl -b -n 15 -o cat | sed 's/^/| /'
    echo "FAIL $1"
}

run_script() {
    new_server
    DISPOSABLE_HOST=1 bash "/$1"
}

prepare_cuts() {
    new_server snapCount=100
    # A failed migration may have left it enabled.
    systemctl mask zookeeper
    systemctl enable oxkeeper
    sync
    systemctl start oxkeeper
    cli create /cut
    uname -m
}

# The service has started by itself, and has every znode up to the last acknowledged one.
has_survived() {
    shows ActiveState active
    shows NRestarts 0
    last="${ACKNOWLEDGED:?}"
    diff <(seq -f n%010.0f 0 "${last#/cut/n}") <(cli ls /cut | grep -o 'n[0-9]*' | sed "/${last#/cut/}/q")
}

echo
if [ "$CUTS" = 0 ]; then
    mapfile -t names < <(grep -vx power_cuts /chosen)
    for name in "${names[@]}"; do
        if [ -f "/$name" ]; then verdict "$name" run_script "$name"; else verdict "$name" "check_$name"; fi
    done
    grep -qx power_cuts /chosen || { echo CUT; sleep infinity; }
    verdict serves prepare_cuts
else
    verdict "power_cut_$CUTS" has_survived
fi

# The writer is still running at the cut.
count=0
yes 'create -s /cut/n' | cli 2>&1 | while read -r line; do
    echo "$line"
    [ $((++count)) != $WRITES_BEFORE_CUT ] || echo CUT
done
