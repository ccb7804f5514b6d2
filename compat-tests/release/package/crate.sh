#!/usr/bin/env bash
# `cargo install --git` finds one package, and `cargo package` has every file that the compiler has read.
# `crate.sh build` also compiles both, and runs the programs. The installation uses the last commit.
# scenario: name=crate-contents needs=oxkeeper,rust,git minutes=1 slow="clones the repository, and downloads the crates of all platforms"
# scenario: args=build needs=oxkeeper,rust,git minutes=20 slow="compiles the package and its dependencies twice"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
# shellcheck source=/dev/null
. "$COMPAT/release/package/serves.sh"
begin crate 3600
cd "$ROOT" || exit 1
PROGRAM="${SERVER_CMD%% *}"
from_git=(cargo install --locked --debug --git "file://$ROOT" --rev "$(git rev-parse HEAD)" --root "$WORK/git")

# Cargo selects the package before it looks for the binary.
"${from_git[@]}" --bin none >"$WORK/select.log" 2>&1
if grep -q 'Installing oxkeeper v' "$WORK/select.log"; then pass crate/one-package; else fail crate/one-package "$(tail -n 3 "$WORK/select.log")"; fi

cargo package --locked --allow-dirty --list 2>"$WORK/list.log" | sort >"$WORK/packaged"
if [ -f "$PROGRAM.d" ]; then
    # The program also depends on Git's own files, and build.rs on the directory src.
    missing="$(cut -d : -f 2- "$PROGRAM.d" | xargs realpath -m --relative-to=. | grep -v -e '\.git/' -e '^src$' | sort -u | comm -23 - "$WORK/packaged")"
    if [ -z "$missing" ]; then pass crate/files "$(wc -l <"$WORK/packaged")"; else fail crate/files "missing: $missing $(cat "$WORK/list.log")"; fi
else
    skip crate/files "$PROGRAM was not built by Cargo"
fi
[ "${1:-}" = build ] || exit 0

# installed NAME COMMAND...: the command installs the program into $WORK/NAME.
installed() {
    limited 1700 "${@:2}" --target-dir "$WORK/target" >"$WORK/$1.log" 2>&1 || { fail "crate/$1" "$(tail -n 5 "$WORK/$1.log")"; return; }
    cp scripts/zk*.sh "$WORK/$1/bin"
    serves "$1" "$WORK/$1/bin"
}
installed git "${from_git[@]}"
cargo package -q --locked --allow-dirty --no-verify --target-dir "$WORK/target" 2>"$WORK/package.log" || give_up "$(tail -n 3 "$WORK/package.log")"
tar -C "$WORK" -xf "$WORK"/target/package/oxkeeper-*.crate
installed package cargo install --locked --debug --path "$WORK"/oxkeeper-* --root "$WORK/package"
