#!/usr/bin/env bash
# run.sh ARGS...: starts the campaign of faults with the servers it needs; scripts/campaign faults calls it.
#   SERVER_CMD         the server under test (default: our own, built here)
#   CAMPAIGN_PROFILE   its Cargo profile (default quick)
. "$(dirname "$0")/../../lib/common.sh"
profile="${CAMPAIGN_PROFILE:-quick}" folder="${CAMPAIGN_PROFILE:-quick}"
[ "$profile" = dev ] && folder=debug
if [ -z "${SERVER_CMD:-}" ]; then
    cargo build --quiet --locked --manifest-path "$ROOT/Cargo.toml" --profile "$profile" --bin oxkeeper || exit 1
    SERVER_CMD="${CARGO_TARGET_DIR:-$ROOT/target}/$folder/oxkeeper server"
fi
server="$(with_delays "$SERVER_CMD")" || exit 1
# The simulator's model judges the rounds. SIMULATOR names a build of the example `simulate` that exists already.
[ -n "${SIMULATOR:-}" ] || "$ROOT/scripts/simulate" --help >/dev/null || exit 1
args=(--server "$server" --simulator "${SIMULATOR:-${CARGO_TARGET_DIR:-$ROOT/target}/debug/examples/simulate}")
# Members of Java are asked for by --mix, --observers or --plans.
case " $* " in *java* | *--plans*) resolve zookeeper || exit 1; args+=(--java "$LIB/java-server") ;; esac
case " $* " in *release*) release="$("$COMPAT/stress/partial/programs.sh" release)" || exit 1; args+=(--release "$release") ;; esac
if command -v go >/dev/null; then
    (cd "$COMPAT/stress/faults/porcupine" && GOPATH="$CACHE/go" go build -modcacherw -buildvcs=false -o "$CACHE/porcupine" .) || exit 1
    args+=(--porcupine "$CACHE/porcupine")
else
    echo "SKIP Porcupine: Go is not installed"
fi
exec python3 "$COMPAT/stress/faults/faults.py" "${args[@]}" "$@"
