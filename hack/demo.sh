#!/usr/bin/env bash
# `make demo`: builds the binary and meanwhile the images that the example needs, then starts a cluster that runs it.
set -euo pipefail
cd "$(dirname "$0")/.."

# Without Docker nothing is built in a container: then the example that needs no build is deployed.
app=procfile-hello
images=
if docker version >/dev/null 2>&1; then
    app=guestbook
    images/build.sh --runtime python-3.13 &
    images=$!
    # Ctrl-C does not reach what a script has in the background.
    trap 'kill "$images" 2>/dev/null || true' EXIT
fi
# As `make test` builds it, which then has nothing to compile again.
make --no-print-directory program
if [ -n "$images" ]; then
    wait "$images" || { echo "demo: the images could not be made; the reason is above, before the build's end" >&2; exit 1; }
    trap - EXIT
fi
exec "${CARGO_TARGET_DIR:-target}/debug/pontoon" dev --deploy "examples/$app"
