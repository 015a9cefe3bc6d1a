#!/usr/bin/env bash
# Prints a folder with `pontoon`, which is BINARY without symbols, `release`, which is a signed release of it,
# and its `keys`. It is made once for the same inputs.
#
# usage: release.sh BINARY CACHE
set -euo pipefail
binary=$(realpath "$1") cache=$2
cd "$(dirname "$0")/../../../.."

# Writes ours.key and ours.pub for minisign, and apt.key and apt.pub.
make_release_keys() { # FOLDER
    local -x GNUPGHOME=$1/gnupg
    hack/setup.sh --release && mkdir --mode 700 "$GNUPGHOME" && minisign -G -W -s "$1/ours.key" -p "$1/ours.pub" &&
        gpg --batch --passphrase '' --quick-generate-key test ed25519 sign &&
        gpg --export-secret-keys >"$1/apt.key" && gpg --export >"$1/apt.pub" && gpgconf --kill all
}

mkdir -p "$cache"
exec 9>"$cache/lock"
flock --timeout 900 9
inputs=(CHANGELOG.md Cargo.lock LICENSE cli/examples examples packaging testbed/src/lab/servers/release.sh)
sums=$(cksum <"$binary" && find "${inputs[@]}" -type f -exec cksum {} +)
folder=$cache/$(sort <<<"$sums" | sha256sum | cut -c1-16)

if [ ! -d "$folder" ]; then
    # A younger one may belong to a test that still runs.
    find "$cache" -mindepth 1 -maxdepth 1 -type d -mmin +120 -exec rm -r {} +
    keys=$(mktemp -d) new=$(mktemp -d "$cache/new.XXXXXX")
    trap 'rm -rf "$keys" "$new"' EXIT
    make_release_keys "$keys"
    strip -o "$new/pontoon" "$binary"
    # Cargo sets them for a test, and would compile the crates again whose build scripts read them.
    unset "${!CARGO_PKG_@}" "${!CARGO_MANIFEST_@}"
    # A test that uses this name points it to the laptop.
    PONTOON_RELEASE_URL=http://release.test:8000 PONTOON_BIN=$new/pontoon MINISIGN_KEY=$keys/ours.key \
        APT_KEY=$keys/apt.key DPKG_DEB_COMPRESSOR_TYPE=none \
        packaging/release.sh "$new/release" "$(dpkg --print-architecture)"
    install -D -m 600 -t "$new/keys" "$keys"/*.key "$keys"/*.pub
    mv "$new" "$folder"
fi >&2 9>&-
touch "$folder"
echo "$folder"
