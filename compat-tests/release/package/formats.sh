#!/usr/bin/env bash
# formats.sh [ARCH...]: builds the tarball, the deb, the RPM and the wheel, unpacks each, and runs its server and its shell.
# Another architecture than this machine's is cross-compiled and runs under qemu-user. run.sh tests the installation of the deb.
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
# shellcheck source=/dev/null
. "$COMPAT/release/package/serves.sh"
begin formats 3600
# shellcheck source=/dev/null
. "$ROOT/scripts/tools.sh"
PROGRAM="${OXKEEPER:-${SERVER_CMD%% *}}" DIST="${CARGO_TARGET_DIR:-$ROOT/target}/dist"
unset OXKEEPER
[ $# -gt 0 ] || set -- "$(uname -m)"

RELEASE_ARCHS="$*" RELEASE_BINARY="$PROGRAM" limited 3400 "$ROOT/scripts/release" tar deb rpm wheel >"$WORK/release.log" 2>&1 ||
    give_up "$(tail -n 5 "$WORK/release.log")"
if (cd "$DIST" && sha256sum --quiet --check SHA256SUMS && [ "$(grep -cE '\.(tar\.gz|deb|rpm|whl)$' SHA256SUMS)" -ge $((4 * $#)) ]); then
    pass formats/checksums
else
    fail formats/checksums "$(cat "$DIST/SHA256SUMS")"
fi

# check NAME ARCH ROOT: an unpacked package.
check() {
    local file program scripts problem
    for file in grafana-dashboard.json prometheus-alerts.yml zoo_sample.cfg oxkeeper.service oxkeeper.1.gz oxkeeper-undelete.1.gz \
        _oxkeeper oxkeeper.fish deploy.yml inspect.sh install.md THIRD-PARTY-NOTICES; do
        [ -n "$(find "$3" -name $file -size +0)" ] || fail "formats/$1" "$file is missing"
    done
    program="$(find "$3" -path '*/bin/oxkeeper')" scripts="$(dirname "$(find "$3" -name zkServer.sh)")"
    if [ "$2" != "$(uname -m)" ]; then
        printf '#!/bin/sh\nexec qemu-%s -L /usr/%s-linux-gnu %q "$@"\n' "$2" "$2" "$program" >"$3/emulated"
        chmod +x "$3/emulated"
        program="$3/emulated"
        OXKEEPER="$program" serves "$1" "$scripts"
    else
        PATH="$3/usr/bin:$PATH" serves "$1" "$scripts"
    fi
    if problem="$("$ROOT/scripts/check-allocator" "$program" 2>&1)"; then
        pass "formats/allocator-$1"
    else
        fail "formats/allocator-$1" "$problem"
    fi
}

# RHEL 8 has glibc 2.28.
check_glibc() {
    local newest
    [ "${RELEASE_GLIBC:-}" != system ] || { skip "formats/glibc-$1" "RELEASE_GLIBC is system"; return; }
    newest="$(rpm --query --requires --package "$DIST"/oxkeeper-*."$1".rpm | grep -o 'GLIBC_[0-9.]*' | sort -V | tail -n 1)"
    if [ -n "$newest" ] && printf '%s\n' "$newest" GLIBC_2.28 | sort -VC; then
        pass "formats/glibc-$1" "$newest"
    else
        fail "formats/glibc-$1" "the RPM requires '$newest'"
    fi
}

# Both the allocator and the segments of the program must suit a kernel with 64K pages.
check_page_size() {
    local program="$WORK/rpm-aarch64/usr/bin/oxkeeper" runner="$WORK/rpm-aarch64/emulated" found
    [ -x "$runner" ] || runner="$program"
    found="$(_RJEM_MALLOC_CONF=stats_print:true "$runner" version 2>&1 | sed -n 's/^Page size: //p')"
    found+=" $(readelf --wide --segments "$program" | awk '$1 == "LOAD" {print $NF}' | sort -u)"
    if [ "$found" = "65536 0x10000" ]; then pass formats/64k-pages; else fail formats/64k-pages "page size and alignment: $found"; fi
}

check_wheel() {
    local bin="$WORK/venv/bin"
    if python_environment "$WORK/venv" --no-index "$DIST"/oxkeeper-*_"$1".whl &&
        [ "$("$bin/python" -m oxkeeper version)" = "oxkeeper $("$ROOT/scripts/version")" ]; then
        cp "$ROOT"/scripts/zk*.sh "$bin"
        serves "wheel-$1" "$bin"
    else
        fail "formats/wheel-$1" "it does not install a program of this version"
    fi
}

for arch in "$@"; do
    debian=amd64
    [ "$arch" = x86_64 ] || debian=arm64
    mkdir "$WORK"/{tar,deb,rpm}-"$arch"
    tar -C "$WORK/tar-$arch" -xf "$DIST"/oxkeeper-*-linux-"$arch".tar.gz
    dpkg-deb --extract "$DIST"/oxkeeper_*_$debian.deb "$WORK/deb-$arch"
    rpm --install --root "$WORK/rpm-$arch" --nodeps --noscripts --ignorearch "$DIST"/oxkeeper-*."$arch".rpm 2>"$WORK/rpm.log"
    for format in tar deb rpm; do check "$format-$arch" "$arch" "$WORK/$format-$arch"; done
    check_glibc "$arch"
    [ "$arch" != aarch64 ] || check_page_size
    [ "$arch" != "$(uname -m)" ] || check_wheel "$arch"
done

# The RPM's scripts, in a small Debian: no RPM distribution is at hand.
[ "$(id -u)" = 0 ] || { skip formats/rpm-scripts "needs root"; exit; }
[[ " $* " == *" $(uname -m) "* ]] || { skip formats/rpm-scripts "needs the RPM of this machine's architecture"; exit; }
# shellcheck source=/dev/null
. "$COMPAT/release/image/base.sh"
{ debian_tools debootstrap && debian_base; } || give_up "$(cat "$WORK/why")"
system="$WORK/system"
cp -a "$BASE" "$system"
package() { rpm --root "$system" --nodeps "$@" >>"$WORK/rpm.log" 2>&1; }
if package --install "$DIST"/oxkeeper-*."$(uname -m)".rpm && [ "$(chroot "$system" stat -c %U:%a /var/lib/zookeeper)" = zookeeper:750 ] &&
    echo '# edited' >>"$system/etc/zookeeper/zoo.cfg" && package --upgrade --replacepkgs "$DIST"/oxkeeper-*."$(uname -m)".rpm &&
    chroot "$system" oxkeeper version >/dev/null && package --erase oxkeeper && [ ! -e "$system/usr/bin/oxkeeper" ] &&
    grep -q '^dataDir=' "$system/etc/zookeeper/zoo.cfg" && grep -q '^# edited' "$system/etc/zookeeper/zoo.cfg"; then
    pass formats/rpm-scripts
else
    fail formats/rpm-scripts "$(tail -n 5 "$WORK/rpm.log")"
fi
