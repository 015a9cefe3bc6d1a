#!/usr/bin/env bash
# Puts in place what `make demo` and `make test` need on a Debian with Rust and Docker. Installs only what is missing,
# says what it does, starts nothing.
#
# usage: hack/setup.sh [--tests]     --tests also installs what only the tests need
set -euo pipefail

# How each package is recognized: a command of it, so that one installed in another way counts too.
readonly -a packages=(
    "gcc cc"                  # crates with C in them (ring, zstd), and linking
    "libc6-dev -file=/usr/include/stdio.h" # also the static libc of agent/init
    "curl curl"
    "debootstrap debootstrap" # the base image where no registry can be reached
    "ca-certificates -file=/etc/ssl/certs/ca-certificates.crt"
)

# What only tests need.
readonly -a packages_of_tests=(
    "faketime faketime" # a controller whose clock is wrong
    "git git"           # the client of `git push`, and the controllers' side
    "chromium chromium" # what a real browser makes of the balancer
    "pebble pebble"     # an ACME authority, and a DNS for it
    "openssh-client ssh" # for Ansible
    "python3-venv -module=ensurepip" # for ansible-core and Playwright
)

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

install_nextest() {
    command -v cargo-nextest >/dev/null && return
    say "installing cargo-nextest (some minutes, once)"
    cargo install cargo-nextest --locked
}

# A hundred cases of HTTP/2 for the balancer. Its own code is all there is to wait for, so it is built without optimizing it.
install_httpwg() {
    command -v httpwg >/dev/null && return
    say "installing httpwg (a minute, once)"
    CARGO_PROFILE_DEV_DEBUG=none env -u CARGO_TARGET_DIR cargo install httpwg-cli --version 0.2.5 --locked --debug --quiet ||
        say "there is no httpwg: the test that asks with it is skipped"
}

mention_docker() {
    docker version --format '{{.Server.Version}}' >/dev/null 2>&1 && return
    say "the Docker engine does not answer: 'pontoon dev' will run apps as processes, and only those without a build step"
}

main() {
    local tests=false
    case ${1:-} in
        '') ;;
        --tests) tests=true ;;
        *) die "unknown argument: $1 (usage: hack/setup.sh [--tests])" ;;
    esac
    install_packages "${packages[@]}"
    ! $tests || install_packages "${packages_of_tests[@]}"
    need_rust
    ! $tests || install_nextest
    ! $tests || install_httpwg
    ! $tests || "$(dirname "$0")/browser.sh" >/dev/null || say "there is no Playwright: the test of the dashboard is skipped"
    ! $tests || "$(dirname "$0")/python-tools.sh" >/dev/null || say "there is no moto: the tests of backups in S3 and of pools are skipped"
    ! $tests || "$(dirname "$0")/postfix.sh" || say "there is no Postfix: the test of e-mail alerts is skipped"
    ! $tests || "$(dirname "$0")/rsyslog.sh" || say "there is no rsyslog: the test of log drains is skipped"
    mention_docker
    say "everything is in place"
}

main "$@"
