# shellcheck shell=bash
# inspect.sh JAVA_UNIT COMPARE: prints the state of this host's server as one JSON object, and changes nothing.
# JAVA_UNIT may be empty. If COMPARE is true, the object also says how a running Oxkeeper differs from its files.
set -u
java_unit="$1" compare="$2"
config=/etc/zookeeper/zoo.cfg environment=/etc/default/oxkeeper

truth() { if "$@"; then echo true; else echo false; fi; }
setting() { sed -n "s/^[[:space:]]*$1[[:space:]]*[=:][[:space:]]*\([0-9]\+\).*/\1/p" $config 2>/dev/null | tail -n 1; }

# Oxkeeper's command line has the class name too, but only as a part of an argument.
java_runs() { grep -qszx 'org\.apache\.zookeeper\.server\.\(quorum\.QuorumPeerMain\|ZooKeeperServerMain\)' /proc/[0-9]*/cmdline; }
java_unit_is_active() { [ -n "$java_unit" ] && systemctl is-active --quiet "$java_unit"; }
# A member adds this key to zoo.cfg, which outlasts a lost or unmounted data directory.
has_run() { [ "$running" != nothing ] || grep -qs '^dynamicConfigFile' $config; }
is_before_last_stage() { grep -qs '"stage": [012]\b' /etc/oxkeeper/bundle.json; }

program_has_changed() { ! [ "/proc/$pid/exe" -ef "$(head -z -n 1 "/proc/$pid/cmdline" | tr -d '\0')" ]; }

# assigned NAME: the last value in the environment file. A backslash or an open quote continues a line.
assigned() {
    awk -v name="$1" -v q="'" '
        text == "" && /^[ \t]*[#;]/ { next }
        { text = text $0 }
        text ~ /\\$/ || text ~ /^[^=]*=[ \t]*"([^"\\]|\\.)*$/ || text ~ "^[^=]*=[ \t]*" q "[^" q "]*$" { text = text " "; next }
        sub("^[ \t]*" name "[ \t]*=", "", text) { value = text }
        { text = "" }
        END { print value }' $environment
}
without_quoting() { tr -d "[:space:]\\\\\"'\\0"; }

flags_have_changed() {
    local booted ticks name
    # If the file is older than the server, a difference comes from a drop-in of the unit, and no restart would remove it.
    booted="$(sed -n 's/^btime //p' /proc/stat)" ticks="$(sed 's/.*) //' "/proc/$pid/stat" | cut -d ' ' -f 20)"
    [ -e $environment ] && [ "$(stat -L -c %Z $environment)" -ge $((booted + ticks / $(getconf CLK_TCK))) ] || return 1

    for name in JVMFLAGS SERVER_JVMFLAGS; do
        [ "$(assigned $name | without_quoting)" = "$(sed -zn "s/^$name=//p" "/proc/$pid/environ" | without_quoting)" ] || return 0
    done
    return 1
}

command -v oxkeeper >/dev/null || { echo "Oxkeeper is not installed on this host. See docs/start/install.md" >&2; exit 1; }
pid="$(systemctl show --property=MainPID --value oxkeeper)" || exit 1
running=nothing
if [ "${pid:-0}" != 0 ]; then running=oxkeeper; elif java_runs; then running=java; fi

reason=null reload=null
if [ $running = java ]; then
    reason='"it runs Apache ZooKeeper"'
elif [ $running = oxkeeper ] && [ "$compare" = true ]; then
    if program_has_changed; then
        reason='"its program has changed"'
    elif flags_have_changed; then
        reason='"JVMFLAGS or SERVER_JVMFLAGS has changed"'
    elif ! reload="$(oxkeeper reload --pid "$pid" --dry-run --force --json)"; then
        # The way back from a stage takes the stores from a TLS port that is still open. `oxkeeper check` guards the restart.
        is_before_last_stage || { echo "$reload"; exit 1; }
        reason='"it cannot reload the files of this stage"' reload=null
    fi
fi

tick_ms="$(setting tickTime)" timeout_ms="$(setting maxSessionTimeout)"
cat <<JSON
{"running": "$running", "has_run": $(truth has_run), "is_java_unit_active": $(truth java_unit_is_active),
 "session_timeout_ms": $((10#${timeout_ms:-$((20 * 10#${tick_ms:-3000}))})), "reason": $reason, "reload": $reload}
JSON
