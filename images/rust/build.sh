#!/bin/bash
# Compiles the programs of a Rust app into bin/.
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

CARGO_HOME=$(cache_folder cargo)
CARGO_TARGET_DIR=$(cache_folder cargo-target)
export CARGO_HOME CARGO_TARGET_DIR
# The git command has the app's settings for private repositories.
export CARGO_NET_GIT_FETCH_WITH_CLI=true

# The programs in Cargo's folder; libraries there have a file ending.
programs() { find "$CARGO_TARGET_DIR/release" -maxdepth 1 -type f -executable ! -name '*.*' "$@"; }

compile() { # JOBS
    local -a options=(--release --jobs "$1")
    [ ! -f Cargo.lock ] || options+=(--locked)
    cargo build "${options[@]}" 2>&1 | tee "$HOME/log" | indent
}

use_toolchain Rust "$(rustc --version | cut -d' ' -f2)" /opt/rust
[ -f Cargo.lock ] || note "there is no Cargo.lock: using the newest versions that Cargo.toml allows"
# Programs of earlier builds. Cargo puts those back that still belong to the app.
mkdir -p "$CARGO_TARGET_DIR/release"
programs -delete
# Cargo compiles again what is newer than its last result, and a source may have older dates.
find . -name node_modules -prune -o -type f -exec touch {} +
run_hook pre_compile
build_front_end
keep_previous_assets
# Where a command expects what Cargo has built.
rm -rf target
ln -s "$CARGO_TARGET_DIR" target
if ! CARGO_BUILD_JOBS=${CARGO_BUILD_JOBS:-2} run_command; then
    step "Compiling with cargo build --release"
    if ! compile 2; then
        grep -q 'signal: 9' "$HOME/log" || fail "cargo could not compile the app; its message is above"
        step "Out of memory, continuing with one compiler at a time"
        compile 1 || fail "cargo could not compile the app; its message is above"
    fi
    [ -n "$(programs)" ] || fail "cargo built no program, only a library. In a workspace, default-members says what it compiles"
fi
mkdir -p bin
programs -exec cp -t bin {} +
# Where the Procfiles of other platforms look for them.
rm -rf target
mkdir target
ln -s ../bin target/release
run_hook post_compile
finish
