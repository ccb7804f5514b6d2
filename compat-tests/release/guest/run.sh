#!/usr/bin/env bash
# run.sh [CHECK...]: tests the Debian package under real systemd, in an emulated machine without a network.
# A CHECK is a name from checks.sh, power_cuts, or the path of a script to run in the guest. The default is all names.
#
#   GUEST_OLD_PROGRAM     the program for the package of the last release (default: RELEASE_PROGRAM, or compiled from Git)
#   GUEST_ARM64_PROGRAM   tests this program in an arm64 guest, which has no Java server and no earlier package
# scenario: needs=oxkeeper,root,java,git,perl,qemu minutes=40 slow="emulates a machine without KVM, and compiles an earlier release"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
HERE="$COMPAT/release/guest" POWER_CUTS=2
OLD_RELEASE="$(tail -n 1 "$COMPAT/release/releases.txt" | cut -c1-7)"
begin guest 5400
[[ $(id -u) = 0 && $(uname -m) = x86_64 ]] || { skip guest "needs root on x86_64"; exit; }
grep -qx ID=debian /etc/os-release || { skip guest "needs Debian, whose kernel and ZooKeeper packages the guest uses"; exit; }
PROGRAM="${OXKEEPER:-${SERVER_CMD%% *}}"

mapfile -t KNOWN < <(sed -n 's/^check_\(.*\)() {$/\1/p' "$HERE/checks.sh"; echo power_cuts)
[ $# -gt 0 ] || set -- "${KNOWN[@]}"
CHOSEN=("$@")
is_chosen() { [[ " ${CHOSEN[*]} " == *" $1 "* ]]; }

if [ -z "${GUEST_ARM64_PROGRAM:-}" ]; then
    ARCH=amd64 MACHINE=x86_64 CONSOLE=ttyS0 BOARD=()
else
    ARCH=arm64 MACHINE=aarch64 CONSOLE=ttyAMA0 BOARD=(-machine virt -cpu cortex-a72)
fi
SYSTEM="$CACHE/guest-$ARCH" PAYLOAD="$WORK/payload"

# package SOURCE PROGRAM NAME
package() {
    strip -o "$WORK/program" "$2" &&
        CARGO_TARGET_DIR="$WORK/target" RELEASE_PROFILE=dev RELEASE_GLIBC=system RELEASE_ARCHS=$MACHINE RELEASE_BINARY="$WORK/program" \
            RELEASE_BINARY_AARCH64="${GUEST_ARM64_PROGRAM:+$(realpath "$GUEST_ARM64_PROGRAM")}" "$1/scripts/release" deb &&
        dpkg-deb --raw-extract "$WORK"/target/dist/*.deb "$WORK/$3" &&
        # Decompression is slow under emulation.
        dpkg-deb -Znone --build "$WORK/$3" "$PAYLOAD/$3.deb"
}

package_old_release() {
    local program
    program="${GUEST_OLD_PROGRAM:-$("$COMPAT/stress/partial/programs.sh" release)}" &&
        mkdir "$WORK/source" && git -C "$ROOT" archive "$OLD_RELEASE" | tar -xC "$WORK/source" &&
        package "$WORK/source" "${program% server}" old
}

make_disk() {
    local file
    if is_chosen upgrade; then package_old_release || return 1; fi
    package "$ROOT" "$PROGRAM" new && "$HERE/bootstrap.sh" "$SYSTEM" $ARCH && mkfs.ext4 -q -d "$SYSTEM/root" "$WORK/disk" 3G || return 1

    {
        for file in "$PAYLOAD"/* "$HERE"/{main,checks}.sh; do echo "write \"$file\" ${file##*/}"; done
        printf '%s\n' "mkdir harness" "cd harness"
        for file in "$COMPAT"/harness/{wire,client,leaks}.py; do echo "write \"$file\" ${file##*/}"; done
        echo "cd /etc/systemd/system"
        echo "write \"$HERE/checks.service\" checks.service"
    } | debugfs -w -f - "$WORK/disk"
}

# boot CUTS ACKNOWLEDGED: runs the guest until it asks for a power cut. That loses its page cache.
# With -icount, the guest's clock follows its instructions, so a busy machine causes no timeouts in it.
boot() {
    local console="$WORK/console-$1.log" verdict name
    spawn "$console" qemu-system-$MACHINE "${BOARD[@]}" -nodefaults -no-reboot -accel tcg -icount shift=1 -m 1536 \
        -nic none -display none -serial stdio -kernel "$SYSTEM/vmlinuz" \
        -drive "file=$WORK/disk,format=raw,if=none,id=disk,cache=unsafe" -device nvme,drive=disk,serial=1 \
        -append "root=/dev/nvme0n1 rw rootwait console=$CONSOLE quiet panic=-1 mitigations=off cryptomgr.notests norandmaps \
            systemd.show_status=0 systemd.wants=checks.service systemd.getty_auto=0 systemd.mask=getty.target \
            systemd.setenv=CUTS=$1 systemd.setenv=ACKNOWLEDGED=$2"
    until grep -qsa '^CUT' "$console"; do
        running "$SPAWNED" || give_up "the guest has stopped: $(tail -n 20 "$console")"
        sleep 1
    done
    { kill -KILL "$SPAWNED" && wait "$SPAWNED"; } 2>/dev/null

    while read -r verdict name; do
        case "$verdict" in
            PASS) pass "guest/$name" ;;
            FAIL) grep -aF -B 40 "FAIL $name" "$console" >&2; fail "guest/$name" "see above" ;;
        esac
    done < <(tr -d '\r' <"$console")
}

mkdir "$PAYLOAD"
for name in "${CHOSEN[@]}"; do
    [[ " ${KNOWN[*]} " == *" $name "* ]] || cp "$name" "$PAYLOAD" || give_up "$name is no script, and none of: ${KNOWN[*]}"
    echo "${name##*/}" >>"$PAYLOAD/chosen"
done
make_disk >"$WORK/disk.log" 2>&1 || give_up "$(tail -n 5 "$WORK/disk.log")"

boot 0 none
is_chosen power_cuts || exit 0
for ((cuts = 1; cuts <= POWER_CUTS; cuts++)); do
    boot $cuts "$(grep -aoE 'Created /cut/n[0-9]{10}' "$WORK/console-$((cuts - 1)).log" | tail -n 1 | cut -d ' ' -f 2)"
done
