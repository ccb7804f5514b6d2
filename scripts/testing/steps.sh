#!/usr/bin/env bash
# steps.sh STEP CHOSEN...: runs one step of scripts/test. CHOSEN are all steps of the run; plan.py has their order.
# shellcheck source=/dev/null
set -u
. scripts/tools.sh
. scripts/testing/install.sh
STEP="$1" CHOSEN=("${@:2}")
has cargo || PATH="$HOME/.cargo/bin:$PATH"
export CARGO_TERM_COLOR=never

RELEASES=(
    cda12de9b3710144320af766fce68fbc9b75ba2c
    23a69412ec7e4b58d88e243b31f8abc5fd1652f5
    c169e5d030e7d48f176030833fdad4a07577913d # 1.0.0
    487540e3b3dd36e67abe6178feef9e72fa619eda # 1.1.0
)
# All steps use one profile, so each dependency is compiled once. With dev, the server checks overflows and debug assertions.
PROFILE="${OXKEEPER_TEST_PROFILE:-dev}"
BUILD=(--locked --profile "$PROFILE" --features "${OXKEEPER_TEST_FEATURES:-}")
TARGET="$(realpath -m "${CARGO_TARGET_DIR:-target}")"
BUILT="$TARGET/${PROFILE/#dev/debug}"
GIVEN_SERVER="${SERVER_CMD:-}"
export SERVER_CMD="${GIVEN_SERVER:-$BUILT/oxkeeper server}"
# The scenarios would otherwise call Cargo, and wait for the step that holds its lock.
export DIFFERENTIAL_PROGRAM="$BUILT/examples/differential" CAMPAIGN_PROGRAM="$BUILT/examples/campaign"

skip_step() { echo "SKIP $STEP: $*"; echo "0 passed, 0 failed, 1 skipped"; exit 0; }
only_oxkeeper() { [[ $SERVER_CMD == *oxkeeper\ server ]] || skip_step "${SERVER_CMD%% *} is not Oxkeeper"; }
# is_chosen REGEX: whether the run has such a step.
is_chosen() { [[ " ${CHOSEN[*]} " =~ \ ($1)\  ]]; }

# scenarios [-OPTION | PATH | FILE:NAME,NAME]...: runs pytest, with paths below compat-tests.
scenarios() {
    local argument names name arguments=()
    for argument in "$@"; do
        case "$argument" in
            -*) arguments+=("$argument") ;;
            *:*)
                IFS=, read -ra names <<<"${argument#*:}"
                for name in "${names[@]}"; do arguments+=("compat-tests/${argument%%:*}.py::test[$name]"); done ;;
            *) arguments+=("compat-tests/$argument") ;;
        esac
    done
    "$(pytest_program)" "${arguments[@]}"
}
side_by_side() { scenarios --numprocesses="${ENSEMBLE_JOBS:-2}" --maxschedchunk=1 "$@"; }

# ---- preparation -------------------------------------------------------------------------------

needs_build() { [ -z "$GIVEN_SERVER" ] || is_chosen 'differential|differential-long|kill9|campaigns'; }
step_toolchain() {
    if needs_build || is_chosen 'fmt|deny|rust|clippy|loom|seeds|doc|semver|macos|package|formats|crate|docker|guest|upgrade|runbooks|saturation|embedded|simulation|fuzz'; then
        need_rust || return 1
    fi
    if is_chosen 'fmt|clippy'; then need_rust_linters || return 1; fi
    # Earlier releases compile their own OpenSSL too.
    if [[ ${BUILD[*]} == *vendored-openssl* ]] || is_chosen 'package|formats|guest|upgrade|runbooks|saturation|faults'; then need_perl; fi
}
# Runs beside the build, and before any server. After a failure here, the step that is affected tries again and reports it.
step_install() {
    local step
    for step in "${CHOSEN[@]}"; do
        install_required "$step" && install_optional "$step"
    done
    return 0
}
step_build() {
    needs_build || return 0
    # Compiling the library uses one core for much of the time, so its unit tests are compiled beside it.
    if is_chosen rust; then step_build-tests || return 1; fi
    # With the examples, Cargo selects the same features as for the tests, so both share one library.
    cargo build "${BUILD[@]}" --bins --examples
}
step_build-tests() { cargo test "${BUILD[@]}" --no-run; }

# ---- the source code ---------------------------------------------------------------------------

step_fmt() { cargo fmt --check && cargo fmt --check --manifest-path compat-tests/stress/fleet/client/Cargo.toml; }
# A check links nothing, so an empty archive in place of a C library saves compiling it.
empty_archive() { { [ -f "$TARGET/libempty.a" ] || ar cr "$TARGET/libempty.a"; } && echo "$TARGET/libempty.a"; }
step_clippy() {
    cargo clippy "${BUILD[@]}" --all-targets -- -D warnings || return 1
    # The fuzz targets are a package of their own.
    local empty
    empty="$(empty_archive)" || return 1
    JEMALLOC_OVERRIDE="$empty" CUSTOM_LIBFUZZER_PATH="$empty" CARGO_TARGET_DIR="$TARGET" \
        cargo check --locked --examples --manifest-path compat-tests/stress/fuzz/Cargo.toml
}
step_doc() { RUSTDOCFLAGS="-D warnings" cargo doc "${BUILD[@]}" --features internal-docs --no-deps --lib; }
# Collecting imports every scenario, also those that only --full runs.
step_lint() {
    scripts/version --check && scripts/lint && scenarios --collect-only --quiet . && scenarios lib harness stress/calm stress/manual
}
# The output of the passed tests has the reasons for skips.
step_rust() { cargo test "${BUILD[@]}" --no-fail-fast -- --show-output; }
step_loom() { CARGO_TARGET_DIR="$TARGET" cargo run --locked --manifest-path compat-tests/stress/loom/Cargo.toml; }
step_seeds() {
    scripts/simulate --model --seeds 500 --threads "$(nproc)" && scripts/simulate --mode mild --seeds 200 --threads "$(nproc)" &&
        scripts/simulate --mutants --quick && scripts/simulate --sequences 2
}
step_simulation() {
    scripts/simulate --model --seeds "${SIMULATION_SEEDS:-50000}" --from "${SIMULATION_FROM:-0}" --threads "$(nproc)" &&
        scripts/simulate --mode mild --model --seeds 10000 --from "${SIMULATION_FROM:-0}" --threads "$(nproc)" &&
        scripts/simulate --mutants --threads "$(nproc)" && scripts/simulate --sequences 3
}
step_embedded() { EMBEDDED_CYCLES=100 cargo test "${BUILD[@]}" --test integration embedded::; }
step_fuzz() { scripts/fuzz; }
# The tool treats a hidden item as removed, so the current code shows its internal modules. No release needs its own OpenSSL here.
# With --release-type minor it rejects every break, even if the major version has changed.
step_semver() {
    local tool empty release failed=0
    tool="$(cargo_semver_checks)" && empty="$(empty_archive)" || return 1
    for release in "${RELEASES[@]}"; do
        JEMALLOC_OVERRIDE="$empty" OPENSSL_NO_VENDOR=1 "$tool" semver-checks --package oxkeeper --default-features \
            --current-features internal-docs --release-type minor --baseline-rev "$release" || failed=$((failed + 1))
    done
    echo "$((${#RELEASES[@]} - failed)) passed, $failed failed, 0 skipped"
    [ $failed = 0 ]
}
# Licenses, bans and sources of the dependencies; advisories if their database is reachable.
step_deny() {
    local deny passed=0 failed=0 skipped=0 check
    deny="$(cargo_deny)" || return 1
    for check in licenses bans sources; do
        if "$deny" --locked check --hide-inclusion-graph "$check"; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
    done
    if scripts/notices --check; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
    if ! timeout 120 "$deny" fetch db >"$LOGS/advisories.log" 2>&1; then
        skipped=1
        echo "SKIP advisories: their database cannot be fetched: $(grep -E '^fatal:|error' "$LOGS/advisories.log" | tail -n 1)"
    elif "$deny" --locked check --disable-fetch advisories; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
    echo "$passed passed, $failed failed, $skipped skipped"
    [ $failed = 0 ]
}

# ---- servers and clients -----------------------------------------------------------------------

step_interface() { only_oxkeeper; compat-tests/release/interface/check.py "${SERVER_CMD% server}"; }
step_operations() { only_oxkeeper; scenarios tools/operations.py '-k [ox-'; }
step_hosts() { only_oxkeeper; compat-tests/release/hosts.py "${SERVER_CMD% server}"; }
step_operations-java() { only_oxkeeper; scenarios tools/operations.py '-k [java-'; }
step_test-server() { only_oxkeeper; compat-tests/run test-server; }
step_top() { only_oxkeeper; compat-tests/tools/top/picture --check "${SERVER_CMD% server}"; }
step_tls() { compat-tests/run tls openssl-conf; }
step_kerberos() {
    compat-tests/run kerberos &&
        scenarios ensemble/tickets:ox-leads-kerberos,java-leads-kerberos,ox-kdc-is-away,ox-kdc-trickles,ox-keys-change,ox-strangers-with-tickets
}
step_systems() { compat-tests/run pulsar hadoop solr clickhouse helix storm; }
step_differential() { compat-tests/stress/differential/run --ops 20000; }
step_differential-long() { compat-tests/stress/differential/run --ops 1000000; }
step_hostile() { HOSTILE_CONNECTIONS="${HOSTILE_CONNECTIONS:-3000}" scenarios stress/hostile; }
ensembles() { side_by_side "${@/#/ensemble/}"; }
# These must need neither Java nor root.
step_smoke() {
    ensembles smoke.py scenario:ox-members,ox-leader-stops,ox-everybody-dies,ox-empty-member reconfig:ox-1-3-5-3
}
# The scenarios that take long and repeat what the simulator or another step proves run only in ensemble-long.
step_ensemble() {
    ensembles scenario:mixed-leader-stops,java-leads,ox-leads,ox-leads-java38,ox-leads-java310,java-holds-its-folder \
        reconfig:ox-roles-change,mixed-1-3-5-3-ox-first,ox-joins-while-proposed,java-joins-while-proposed \
        reconfig:java-hears-a-modest-vote,ox-hears-a-modest-vote,ox-misses-the-hand-over,ox-stops-while-proposed \
        reconfig:java-is-to-come \
        sessions:ox-read-only,ox-unsure-leader,ox-quiet-term,mixed-local-upgrading \
        sessions:ox-leads-late-handshake \
        mixed:java-leads-log-is-cut,ox-leads-everything-is-copied,java-leads-watches-move,java-leads-unfit-requests \
        mixed:java-observes-observer-master \
        addresses:ox-address-changes,ox-own-name-is-unknown,ox-all-addresses-of-ipv6 \
        disks:ox-disk-of-the-leader-hangs,ox-copy-does-not-fit \
        secure:ox-leads-tls-and-sasl,java-leads-tls,ox-certificates-are-renewed \
        healing:ox-damaged-log-snapshot-epoch,ox-wiped-and-lagging,ox-lost-quorum \
        {answers,peers,failover}.py
}
step_ensemble-long() { ensembles {scenario,reconfig,sessions,mixed,folders,healing,disks,addresses,peers,secure,tickets,answers,failover,pipelined,long_requests,undecided}.py; }
step_runbooks() {
    local release
    release="$(compat-tests/stress/partial/programs.sh release)" && RELEASE_PROGRAM="${release% server}" ensembles {runbooks,histories}.py &&
        compat-tests/ensemble/sequences.py "${SERVER_CMD% server}"
}
step_migration() { scenarios ensemble/clients:migration,leader-changes; }
step_kafka-ensemble() { scenarios ensemble/clients:kafka-leader-changes; }
step_clients() {
    scenarios ensemble/clients:systems-leader-changes,kafka-flow,kafka-secure-flow,kafka-migration,kafka-members-die,hbase-members-die
}
step_kill9() { scripts/campaign kill9 --rounds 10 --java-every 5; }
step_campaigns() {
    local campaign failed=0
    for campaign in diskfull handover kill9 powercut; do
        echo "-- $campaign"
        scripts/campaign "$campaign" || { failed=1; [ "$KEEP_GOING" = 1 ] || break; }
    done
    return $failed
}
step_faults() { scripts/campaign faults --minutes 4 --linearizable-reads; }
step_calm() { only_oxkeeper; scripts/campaign calm --seed "${CALM_FROM:-0}" --plans "${CALM_PLANS:-26}"; }
LONG_LIVE_TESTS='a_thousand_reloads or 900_java_sessions'
step_live-quick() { only_oxkeeper; scenarios features/live "-k not ($LONG_LIVE_TESTS)"; }
step_live() {
    only_oxkeeper
    if is_chosen live-quick; then scenarios features/live "-k $LONG_LIVE_TESTS"; else scenarios features/live; fi
}
step_identity-quick() { only_oxkeeper; compat-tests/stress/identity/run --quick --only oxkeeper --jobs 3; }
step_identity() { only_oxkeeper; compat-tests/stress/identity/run; }
step_cores() { only_oxkeeper; scenarios features/cores_test.py; }
step_large-site() { scenarios stress/large_site.py; }
step_partial-failures() { side_by_side stress/partial '-k kafka or curator'; }
step_upgrade() {
    local release
    for release in "${RELEASES[@]:1}"; do RELEASE="${release:0:7}" scenarios stress/partial/checks:rolling-upgrade || return 1; done
    RELEASE="${release:0:7}" ensembles retained.py
}
step_saturation() { scenarios stress/partial/checks:saturation; }

# ---- the release -------------------------------------------------------------------------------

step_docs() {
    local failed=0
    compat-tests/release/docs/log_lines.py || failed=1
    compat-tests/release/docs/run.sh || failed=1
    return $failed
}
step_image() { compat-tests/release/image/run.sh build; }
step_docker() { compat-tests/release/image/run.sh compile; }
# packaged SCRIPT ARGS...: packages hold an optimized binary with its own OpenSSL, whatever the other steps test.
packaged() {
    [ "${RELEASE_GLIBC:-}" = system ] || use_glibc "$(uname -m)" "$OLDEST_GLIBC" || return 1
    cargo build --locked --profile quick --features vendored-openssl --bins --examples &&
        OXKEEPER="$TARGET/quick/oxkeeper" RELEASE_PROFILE=quick "$@"
}
step_package() { packaged compat-tests/release/package/run.sh static; }
step_formats() { packaged compat-tests/release/package/formats.sh x86_64 aarch64; }
step_package-lint() { only_oxkeeper; compat-tests/release/package/lint.sh; }
step_guest() { only_oxkeeper; compat-tests/release/guest/run.sh; }
step_crate() { compat-tests/release/package/crate.sh build; }
step_macos() { compat-tests/release/macos/check.sh; }
step_workflow() {
    local actionlint bin
    actionlint="$(actionlint_program)" && bin="$(linters)" && "$actionlint" -shellcheck "$bin/shellcheck" .github/workflows/*.yml
}
step_helm() { compat-tests/release/helm/run.sh; }
step_kubernetes() { compat-tests/release/kubernetes/run.sh; }
step_docs-secured() { compat-tests/release/docs/run.sh secured; }
step_for-java() { only_oxkeeper; compat-tests/tools/for_java.py "${SERVER_CMD% server}"; }
step_chdb() { only_oxkeeper; scenarios systems/chdb; }
step_hbase-kerberos() { scenarios ensemble/clients:hbase-kerberos; }
step_interruptions() { only_oxkeeper; scenarios tools/interruptions.py; }

# The lock keeps two steps from running apt or Maven at the same time.
{
    flock 7
    install_required "$STEP" 7>&- || exit 1
    install_optional "$STEP" 7>&- || skip_step "its packages cannot be installed: $(tail -n 1 "$LOGS/apt.log")"
} 7>"$LOGS/install.lock"
# A step without a function is the scenario of the same name.
if declare -F "step_$STEP" >/dev/null; then "step_$STEP"; else compat-tests/run "$STEP"; fi
