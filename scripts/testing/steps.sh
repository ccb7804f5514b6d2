#!/usr/bin/env bash
# steps.sh STEP [ARGUMENT...]: runs one step of scripts/test, after it has installed what NEEDS lists. plan.py has their order.
# shellcheck source=/dev/null
set -u
. scripts/tools.sh
. scripts/testing/install.sh
STEP="$1"
read -ra NEEDS <<<"${NEEDS:-}"
has cargo || PATH="$HOME/.cargo/bin:$PATH"
export CARGO_TERM_COLOR=never

# All steps use one profile, so each dependency is compiled once. With dev, the server checks overflows and debug assertions.
BUILD=(--locked --profile "$OXKEEPER_TEST_PROFILE" --features "$OXKEEPER_TEST_FEATURES")
TARGET="$(realpath -m "${CARGO_TARGET_DIR:-target}")"
BUILT="$TARGET/${OXKEEPER_TEST_PROFILE/#dev/debug}"
export SERVER_CMD="${SERVER_CMD:-$BUILT/oxkeeper server}"
# The scenarios would otherwise call Cargo, and wait for the step that holds its lock.
export DIFFERENTIAL_PROGRAM="$BUILT/examples/differential" CAMPAIGN_PROGRAM="$BUILT/examples/campaign"

# ---- preparation -------------------------------------------------------------------------------

step_toolchain() { [ "$OXKEEPER_TEST_FEATURES" != vendored-openssl ] || need_perl; }
step_build() {
    # Compiling the library uses one core for much of the time, so its unit tests are compiled beside it.
    [ -z "${BUILDS_TESTS:-}" ] || step_build-tests || return 1
    # With the examples, Cargo selects the same features as for the tests, so both share one library.
    cargo build "${BUILD[@]}" --bins --examples
}
step_build-tests() { cargo test "${BUILD[@]}" --no-run; }
# Its need has built it.
step_build-release() { :; }

# ---- the source code ---------------------------------------------------------------------------

step_fmt() { cargo fmt --check && cargo fmt --check --manifest-path compat-tests/stress/fleet/client/Cargo.toml; }
step_clippy() { cargo clippy "${BUILD[@]}" --all-targets -- -D warnings; }
step_doc() { RUSTDOCFLAGS="-D warnings" cargo doc "${BUILD[@]}" --document-private-items --no-deps --lib; }
step_lint() { scripts/version --check && scripts/lint; }
# The output of the passed tests has the reasons for skips.
step_rust() { cargo test "${BUILD[@]}" --no-fail-fast -- --show-output; }
step_loom() { CARGO_TARGET_DIR="$TARGET" cargo run --locked --example oxkeeper-loom --manifest-path compat-tests/stress/loom/Cargo.toml; }
# The optimizer takes longer than it saves on so few seeds. The unit tests run the first 24.
step_seeds() {
    export SIMULATOR_DEBUG=1
    scripts/simulate --model --from 24 --seeds 40 --threads "$(nproc)" && scripts/simulate --mode mild --seeds 30 --threads "$(nproc)"
}
step_deny() { scripts/dependencies; }

# ---- the scenarios -----------------------------------------------------------------------------

step_collect() { local pytest && pytest="$(pytest_program)" && "$pytest" compat-tests --collect-only --catalog="$1"; }
step_scenarios() { "$(pytest_program)" "${@/#/compat-tests/}"; }

if [ "$STEP" = install ]; then
    install_all "${NEEDS[@]}"
    exit
fi
for need in "${NEEDS[@]}"; do
    need "$need" && continue
    is_optional "$need" || exit 1
    echo "SKIP ${2:-$STEP} needs $need: $(tail -n 1 "$LOGS/apt.log")"
    echo "0 passed, 0 failed, $(($# > 1 ? $# - 1 : 1)) skipped"
    exit 0
done
"step_$STEP" "${@:2}"
