#!/usr/bin/env bash
# Runs lintian on the deb and rpmlint on the RPM. conf/debian/lintian-overrides and conf/rpm/rpmlint.toml have the exceptions.
# scenario: name=package-lint needs=oxkeeper,package_linters minutes=8 slow="builds the deb and the RPM, and installs their linters"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
begin package-lint 1800

CARGO_TARGET_DIR="$WORK" RELEASE_PROFILE=quick RELEASE_GLIBC=system RELEASE_BINARY="${OXKEEPER:-${SERVER_CMD%% *}}" \
    "$ROOT/scripts/release" deb rpm >"$WORK/release.log" 2>&1 || give_up "$(tail -n 5 "$WORK/release.log")"

check() { if "$@" >&2; then pass "package-lint/$1"; else fail "package-lint/$1" "see above"; fi; }
check lintian --fail-on error,warning "$WORK"/dist/*.deb
check rpmlint --strict --config "$ROOT/conf/rpm/rpmlint.toml" "$WORK"/dist/*.rpm
