#!/usr/bin/env bash
# check.sh [CARGO ARGUMENTS]: type-checks the library and the program for aarch64-apple-darwin on Linux.
# It compiles no C library, links nothing and runs nothing: that needs Apple's SDK and a Mac.
# scenario: name=macos needs=rust minutes=6 slow="checks all dependencies again, for another target"
# shellcheck source=/dev/null
set -euo pipefail
cd "$(dirname "$0")/../../.."
. scripts/tools.sh
rust_target aarch64-apple-darwin
CARGO_TARGET_DIR="$(realpath -m "${CARGO_TARGET_DIR:-target}")/macos"
mkdir -p "$CARGO_TARGET_DIR"

# An empty archive stands in for jemalloc, and an override for the build script of ring.
JEMALLOC_OVERRIDE="$CARGO_TARGET_DIR/libempty.a"
[ -f "$JEMALLOC_OVERRIDE" ] || ar cr "$JEMALLOC_OVERRIDE"
ring="$(sed -n '/^name = "ring"$/{n;s/version = "\(.*\)"/\1/p}' Cargo.lock)"
# openssl-sys selects its declarations by this machine's headers.
OPENSSL_INCLUDE_DIR="$(pkg-config --variable=includedir openssl)" OPENSSL_LIB_DIR="$(pkg-config --variable=libdir openssl)"
export CARGO_TARGET_DIR JEMALLOC_OVERRIDE OPENSSL_INCLUDE_DIR OPENSSL_LIB_DIR CC=cc CRATE_CC_NO_DEFAULTS=1

RUSTFLAGS="-D warnings" cargo check --locked --target aarch64-apple-darwin \
    --config "target.aarch64-apple-darwin.ring_core_${ring//./_}_.rustc-link-lib=[]" "$@"
