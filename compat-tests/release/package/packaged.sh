#!/usr/bin/env bash
# packaged.sh SCRIPT [ARGUMENT...]: runs a script of this directory on an optimized program with its own OpenSSL, as the packages hold it.
# scenario: name=package args="run.sh static" needs=rust,perl,openssl,image_base minutes=40 slow="compiles two optimized programs"
# scenario: name=formats args="formats.sh x86_64 aarch64" needs=rust,perl,cross_tools minutes=40 slow="compiles two optimized programs"
# shellcheck source=/dev/null
set -eu
here="$(cd "$(dirname "$0")" && pwd)"
cd "$here/../../.."
. scripts/tools.sh

[ "${RELEASE_GLIBC:-}" = system ] || use_glibc "$(uname -m)" "$OLDEST_GLIBC"
cargo build --locked --profile quick --features vendored-openssl --bins --examples
OXKEEPER="$(realpath "${CARGO_TARGET_DIR:-target}/quick/oxkeeper")" RELEASE_PROFILE=quick exec "$here/$1" "${@:2}"
