#!/usr/bin/env bash
# The two Rust examples of the manual, today's and the last release's, run unchanged in a project that takes the crate from a Git URL.
# It uses the last commit. CARGO_TARGET_DIR keeps the compiled dependencies for another run.
# scenario: name=rust-examples needs=oxkeeper,rust,git minutes=12 slow="compiles the crate and its dependencies outside the checkout, with and without the commands"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
begin examples 2400
commit="$(git -C "$ROOT" rev-parse HEAD)"
release="$(tail -n 1 "$COMPAT/release/releases.txt" | cut -d ' ' -f 1)"
mkdir -p "$WORK/project/src/bin" "$WORK/project/tests"
cd "$WORK/project" || exit 1

# extract NAME COMMIT: the program in src/lib.rs, and the test in the manual.
extract() {
    git -C "$ROOT" show "$2:src/lib.rs" | sed -n 's|^//! \?||p' | awk '/^```/ { fences++; next } fences == 1' >"src/bin/$1.rs"
    git -C "$ROOT" grep -h '' "$2" -- 'docs/*test-server.md' | awk '/^```rust/ { blocks++; inside = 1; next } /^```/ { inside = 0 } inside && blocks == 1' >"tests/$1.rs"
    grep -q 'fn main' "src/bin/$1.rs" && grep -q 'tokio::test' "tests/$1.rs" && return
    give_up "$2 lacks an example"
}

# runs NAME DEFAULT_FEATURES
runs() {
    cat >Cargo.toml <<EOF
[package]
name = "examples"
edition = "2024"

[dependencies]
oxkeeper = { git = "file://$ROOT", rev = "$commit", default-features = $2 }
tempfile = "3"
tokio = { version = "1", features = ["macros", "rt-multi-thread"] }

[workspace]
EOF
    if { limited 1100 cargo test --tests && limited 60 cargo run --bin today && limited 60 cargo run --bin released; } >"$WORK/$1.log" 2>&1; then
        pass "examples/$1"
    else
        fail "examples/$1" "$(tail -n 20 "$WORK/$1.log")"
    fi
}

extract today "$commit"
extract released "$release"
# The tested versions of the dependencies.
git -C "$ROOT" show "$commit:Cargo.lock" >Cargo.lock

runs default true
runs without-commands false

needless="$(cargo tree --prefix none 2>&1 | grep -E '^(error|clap|ratatui|rustyline)')"
if [ -z "$needless" ]; then pass examples/light; else fail examples/light "$needless"; fi
