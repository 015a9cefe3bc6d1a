#!/usr/bin/env bash
# Puts in place what `make demo`, `make test` and `make check` need on a Debian with Rust. It installs only what is
# missing, starts nothing but a Docker engine, and says what it does.
#
# usage: hack/setup.sh [--tests] [--checks] [--release] [--book]     each option adds what only these need
set -euo pipefail
cd "$(dirname "$0")/.."

# How each package is recognized: a command of it, so that one installed in another way counts too.
readonly -a packages=(
    "gcc cc"                  # crates with C in them (ring, zstd), and linking
    "libc6-dev -file=/usr/include/stdio.h" # also the static libc of agent/init
    "curl curl"
    "python3 python3"         # checks the budgets
    "debootstrap debootstrap" # the base image where no registry can be reached
    "ca-certificates -file=/etc/ssl/certs/ca-certificates.crt"
)

# What only tests need.
readonly -a packages_of_tests=(
    "faketime faketime" # a controller whose clock is wrong
    "iproute2 ss"       # links that the kernel forwards
    "git git"           # the client of `git push`, and the controllers' side
    "chromium chromium" # what a real browser makes of the balancer
    "pebble pebble"     # an ACME authority, and a DNS for it
    "restic restic"     # opens snapshots without Pontoon
    "zstd zstd"         # unpacks the data of released versions
    "openssl openssl"   # renews its certificates
    "openssh-client ssh" # for Ansible
    "openssh-sftp-server -file=/usr/lib/openssh/sftp-server" # a backup target
    "python3-venv -module=ensurepip" # for ansible-core and Playwright
)

# What only `make check` needs.
readonly -a packages_of_checks=(
    "git git"
    "shellcheck shellcheck"
    "python3-venv -module=ensurepip" # for ansible-core and ruff
)

# What only `make release` needs.
readonly -a packages_of_releases=(
    "apt-utils apt-ftparchive"
    "gnupg gpg"
    "minisign minisign"
    "zip zip"
)

# Where `cargo install` puts programs.
readonly cargo_bin=${CARGO_INSTALL_ROOT:-${CARGO_HOME:-${HOME:-/root}/.cargo}}/bin

say() { printf 'setup: %s\n' "$*"; }
die() { printf 'setup: %s\n' "$*" >&2; exit 1; }

is_there() { # COMMAND | -file=PATH | -module=NAME (of Python)
    case $1 in
        -file=*) [ -e "${1#-file=}" ] ;;
        -module=*) python3 -c "import ${1#-module=}" 2>/dev/null ;;
        # Some commands are in sbin, which Debian leaves out of a user's PATH.
        *) PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null ;;
    esac
}

as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    elif command -v sudo >/dev/null; then
        sudo "$@"
    else
        die "this needs root, and there is no sudo; as root, run: $*"
    fi
}

install_packages() { # "NAME MARK"…
    local package name mark
    local -a missing=()
    for package in "$@"; do
        read -r name mark <<<"$package"
        is_there "$mark" || missing+=("$name")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    command -v apt-get >/dev/null ||
        die "this system has no apt-get; install these by its own means, then run this again: ${missing[*]}"
    say "installing ${missing[*]}"
    as_root apt-get update -qq
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -qq --yes --no-install-recommends "${missing[@]}" >/dev/null
}

need_rust() {
    command -v cargo >/dev/null || die "cargo is missing; install Rust from https://rustup.rs, then run this again"
}

# Only the program is kept, so it must run with the system's libraries.
install_from_conda_forge() { # NAME [PACKAGE]
    command -v micromamba >/dev/null || return 1
    say "installing $1 from conda-forge"
    local work status=0
    work=$(mktemp -d)
    timeout 300 micromamba create --yes --quiet --no-deps --prefix "$work/env" --channel conda-forge "${2:-$1}" >/dev/null &&
        "$work/env/bin/$1" --version >/dev/null &&
        install -D "$work/env/bin/$1" "$cargo_bin/$1" || status=$?
    rm -rf "$work"
    return $status
}

# These tools run for seconds or mostly wait, so optimizing them would take longer than it saves.
compile() { # CRATE [OPTION]…
    say "compiling $1 (some minutes, once)"
    CARGO_PROFILE_DEV_DEBUG=none env -u CARGO_TARGET_DIR cargo install "$@" --locked --debug --quiet
}

install_cargo_tool() { # NAME
    is_there "$1" || install_from_conda_forge "$1" || compile "$1"
}

set_up_tests() {
    install_cargo_tool cargo-nextest
    # A hundred cases of HTTP/2 for the balancer. No distribution packages it.
    is_there httpwg || compile httpwg-cli --version 0.2.5 || say "there is no httpwg: the test that asks with it is skipped"
    hack/browser.sh >/dev/null || say "there is no Playwright: the test of the dashboard is skipped"
    hack/python-tools.sh >/dev/null || say "there is no moto: the tests of backups in S3 and of pools are skipped"
    is_there gitea || install_from_conda_forge gitea || say "there is no Gitea: the tests of connected repositories are skipped"
    is_there minio || install_from_conda_forge minio minio-server || say "there is no MinIO: the fault test is skipped"
    is_there rclone || install_from_conda_forge rclone || say "there is no rclone: the test of a rescue fails"
    hack/mcp-client.sh >/dev/null || say "there is no Node.js 26: the test of the MCP server is skipped"
    hack/postfix.sh || say "there is no Postfix: the test of e-mail alerts is skipped"
    hack/sshd.sh || say "there is no sshd: the test of a long restore over SFTP fails"
    hack/rsyslog.sh || say "there is no rsyslog: the test of log drains is skipped"
}

set_up_checks() {
    install_cargo_tool cargo-deny
    is_there actionlint || install_from_conda_forge actionlint || say "there is no actionlint: the workflows are not checked"
    hack/ansible.sh >/dev/null
}

set_up_docker() {
    PATH=$PATH:/usr/sbin:/sbin hack/docker-engine.sh && return
    [ "${PONTOON_REQUIRE_DOCKER:-}" != 1 ] || die "Docker is required here (PONTOON_REQUIRE_DOCKER=1)"
    say "going on without Docker: apps run as processes, without a build step, and tests that need it are skipped"
}

main() {
    local argument tests=false checks=false book=false
    local -a wanted=("${packages[@]}")
    for argument; do
        case $argument in
            --tests) tests=true wanted+=("${packages_of_tests[@]}") ;;
            --checks) checks=true wanted+=("${packages_of_checks[@]}") ;;
            --release) wanted+=("${packages_of_releases[@]}") ;;
            --book) book=true ;;
            *) die "unknown argument: $argument (usage: hack/setup.sh [--tests] [--checks] [--release] [--book])" ;;
        esac
    done
    # CI runs this in the background; a step that needs the result runs it again and waits here.
    exec 8<hack/setup.sh
    flock --wait 1800 8 || die "another hack/setup.sh is still running after 30 minutes; stop it and try again"
    install_packages "${wanted[@]}"
    need_rust
    # Checks, the book and a release need no engine.
    if [ $# = 0 ] || $tests; then set_up_docker; fi
    ! $tests || set_up_tests
    ! $checks || set_up_checks
    ! $book || install_cargo_tool mdbook
    say "done"
}

main "$@"
