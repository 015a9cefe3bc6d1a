#!/usr/bin/env bash
# Prints the path of a virtual environment beside cargo's builds, and creates it unless it has exactly these packages.
#
# usage: hack/venv.sh NAME PACKAGE…
set -euo pipefail
cd "$(dirname "$0")/.."
venv=$(realpath -m "${CARGO_TARGET_DIR:-target}")/$1
shift
# Its scripts name its own folder, and its Python is a link to the system's: it breaks if either has moved.
wanted="$(python3 -c 'import sys; print(sys.executable, sys.version)') in $venv: $*"
mkdir -p "$(dirname "$venv")"
# Tests that run at the same time install it once.
exec 9>"$venv.lock"
flock --wait 900 9 || { echo "another process is still installing $venv after 15 minutes; stop it and try again" >&2; exit 1; }
if [ "$(cat "$venv/complete" 2>/dev/null)" != "$wanted" ]; then
    echo "setup: installing $*" >&2
    python3 -m venv --clear "$venv"
    # Most modules are never imported, and compiling them takes longer than the download.
    "$venv/bin/pip" install --quiet --disable-pip-version-check --no-compile "$@" >&2
    echo "$wanted" >"$venv/complete"
fi
echo "$venv"
