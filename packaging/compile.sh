#!/usr/bin/env bash
# Compiles `pontoon` for a platform, and prints the path of the binary. Paths are remapped, so that the folder makes no difference.
# On Debian it installs what compiling for another platform needs; elsewhere it says what is missing.
#
# usage: packaging/compile.sh amd64|arm64|windows|macos [--client]
#
# PONTOON_PROFILE names another of cargo's profiles than dist: release compiles much sooner, and gives a larger binary.
set -euo pipefail
cd "$(dirname "$0")/.."

readonly profile=${PONTOON_PROFILE:-dist} target_folder=${CARGO_TARGET_DIR:-$PWD/target}
readonly rust_of_conda_forge=1.96.0
options=(--locked --profile "$profile" -p pontoon-cli --bin pontoon)

say() { printf 'compile: %s\n' "$*" >&2; }
die() { say "$@"; exit 1; }

as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}

install_packages() { # NAME…
    command -v apt-get >/dev/null || die "compiling for $target needs gcc for it, and 'rustup target add $target'"
    say "installing $*"
    as_root apt-get update -qq >&2
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -qq --yes --no-install-recommends "$@" >/dev/null ||
        die "compiling for $target needs these packages, of which Debian 12 has all: $*"
}

has_standard_library() { [ -d "$(rustc --print sysroot)/lib/rustlib/$target/lib" ]; }

# Without rustup's standard library for the target, Debian's compiler is used, whose libraries for other architectures are packages;
# bookworm has a recent one under the name rustc-web.
prepare_linux() { # ARCHITECTURE
    [ "$1" != "$(dpkg --print-architecture)" ] || return 0
    local gnu=${target/-unknown/}
    command -v "$gnu-gcc" >/dev/null || install_packages "gcc-${gnu//_/-}" "libc6-dev-$1-cross"
    export "CARGO_TARGET_$(tr a-z- A-Z_ <<<"$target")_LINKER=$gnu-gcc"
    ! has_standard_library || return 0
    export RUSTC=/usr/bin/rustc
    [ ! -d "/usr/lib/rustlib/$target/lib" ] || return 0
    as_root dpkg --add-architecture "$1"
    install_packages rustc-web "libstd-rust-web-dev:$1"
}

# Neither Debian nor conda-forge has a recent standard library for this target, so without rustup's it is compiled too.
prepare_windows() {
    command -v x86_64-w64-mingw32-gcc >/dev/null || install_packages gcc-mingw-w64-x86-64-win32
    # The linker would write the time into the file.
    flags+=('-Clink-arg=-Wl,--no-insert-timestamp')
    ! has_standard_library || return 0
    local rust=$target_folder/rust-$rust_of_conda_forge
    command -v micromamba >/dev/null || die "run 'rustup target add $target', then run this again"
    [ -d "$rust/lib/rustlib/src" ] || micromamba create --yes --quiet --no-deps --prefix "$rust" --channel conda-forge \
        {rust,rust-src,"rust-std-$(uname -m)-unknown-linux-gnu"}="$rust_of_conda_forge" >&2
    export PATH=$rust/bin:$PATH RUSTC_BOOTSTRAP=1
    options+=(-Zbuild-std)
}

# Messages of panics and assertions name their files. Of several matches, the last one counts.
flags=()
for mapping in "$PWD=/pontoon" "$target_folder=/target" "${CARGO_HOME:-$HOME/.cargo}=/cargo"; do
    flags+=("--remap-path-prefix=$mapping")
done
suffix=
case ${1:-} in
    amd64) target=x86_64-unknown-linux-gnu && prepare_linux "$1" ;;
    arm64) target=aarch64-unknown-linux-gnu && prepare_linux "$1" ;;
    windows) target=x86_64-pc-windows-gnu suffix=.exe && prepare_windows ;;
    macos)
        target=aarch64-apple-darwin
        [ "$(uname)" = Darwin ] || die "the client for macOS needs Apple's libraries: run 'make client-macos' on a Mac"
        ;;
    *) die "usage: packaging/compile.sh amd64|arm64|windows|macos [--client]" ;;
esac
[ "${2:-}" != --client ] || options+=(--no-default-features)
# As in the Makefile.
PONTOON_COMMIT=$(git --git-dir=.git rev-parse HEAD 2>/dev/null | cut -c1-8) || true
export PONTOON_COMMIT
# mimalloc has the time of its compilation in a message. Not that of the commit: all crates with C in them would be compiled again for each.
export SOURCE_DATE_EPOCH=1
say "compiling for $* (up to half an hour)"
# The level is that of the link step, as in `make dist`.
CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}") cargo rustc "${options[@]}" --target "$target" -- -C opt-level=2 >&2
echo "$target_folder/$target/${profile/#dev/debug}/pontoon$suffix"
