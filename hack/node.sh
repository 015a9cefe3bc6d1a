#!/usr/bin/env bash
# Prints a PATH that has Node.js 26 or later, and npm. If this machine lacks them, it installs conda-forge's beside
# cargo's builds; Debian 12 has only Node.js 18.
set -euo pipefail
cd "$(dirname "$0")/.."
readonly is_new_enough='process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)'
if command -v npm >/dev/null && node --eval "$is_new_enough" 2>/dev/null; then
    echo "$PATH"
    exit
fi
folder=$(realpath -m "${CARGO_TARGET_DIR:-target}")/node
mkdir -p "$(dirname "$folder")"
# Tests that run at the same time install it once.
exec 9>"$folder.lock"
flock --wait 900 9 || { echo "another process is still installing $folder; stop it and try again" >&2; exit 1; }
if [ ! -e "$folder/complete" ]; then
    echo "setup: installing Node.js from conda-forge" >&2
    rm -rf "$folder"
    timeout 600 micromamba create --yes --quiet --prefix "$folder" --channel conda-forge nodejs=26 >&2
    touch "$folder/complete"
fi
echo "$folder/bin:$PATH"
