#!/usr/bin/env bash
# Unpacks packages of Debian beside cargo's builds, unless that was done, and prints the folder. Nothing is installed,
# so the machine gets no new service.
#
# usage: hack/unpack.sh NAME PACKAGE…
set -euo pipefail
cd "$(dirname "$0")/.."
home=$(realpath -m "${CARGO_TARGET_DIR:-target}")/$1
shift
if [ ! -e "$home/complete" ]; then
    mkdir -p "$home"
    cd "$home"
    apt-get download -qq "$@" || { apt-get update -qq && apt-get download -qq "$@"; }
    for package in ./*.deb; do dpkg -x "$package" .; done
    rm ./*.deb
    touch complete
fi >&2
echo "$home"
