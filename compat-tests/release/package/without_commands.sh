#!/usr/bin/env bash
# Lints the library without its default features, and type-checks the fuzz targets, which are a package of their own.
# scenario: name=without-commands needs=rust,rust_linters minutes=6 slow="checks the library twice more; CI lints the same code with the default features"
# shellcheck source=/dev/null
set -eu
cd "$(dirname "$0")/../../.."
. scripts/tools.sh

cargo clippy --locked --no-default-features -- -D warnings

empty="$(empty_archive)"
JEMALLOC_OVERRIDE="$empty" CUSTOM_LIBFUZZER_PATH="$empty" CARGO_TARGET_DIR="$(realpath -m "${CARGO_TARGET_DIR:-target}")" \
    cargo check --locked --examples --manifest-path compat-tests/stress/fuzz/Cargo.toml
