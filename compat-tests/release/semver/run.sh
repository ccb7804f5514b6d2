#!/usr/bin/env bash
# Compares the public Rust API with that of every release in ../releases.txt.
# scenario: needs=rust,git minutes=35 slow="compiles cargo-semver-checks, and documents every release; a pull request has a job for it"
# shellcheck source=/dev/null
set -u
cd "$(dirname "$0")/../../.." || exit 1
. scripts/tools.sh
tool="$(cargo_semver_checks)" && empty="$(empty_archive)" || exit 1

passed=0 failed=0
# The tool treats a hidden item as removed, so the current code shows its internal modules. No release needs its own OpenSSL here.
# With --release-type minor it rejects every break, even if the major version has changed.
while read -r release _; do
    if JEMALLOC_OVERRIDE="$empty" OPENSSL_NO_VENDOR=1 "$tool" semver-checks --package oxkeeper --default-features \
        --current-features internal-docs --release-type minor --baseline-rev "$release" </dev/null; then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
    fi
done <compat-tests/release/releases.txt

echo "$passed passed, $failed failed, 0 skipped"
[ "$failed" = 0 ]
