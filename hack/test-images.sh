#!/usr/bin/env bash
# The images that apps are built and run in. Needs the debug binary. IMAGES_TESTED=1 says that images/test.sh has already run.
set -euo pipefail
cd "$(dirname "$0")/.."
if docker version >/dev/null 2>&1; then
    "${CARGO_TARGET_DIR:-target}/debug/pontoon" images build
    [ -n "${IMAGES_TESTED:-}" ] || images/test.sh
else
    echo "SKIPPED images/test.sh and every test that needs Docker: the engine does not answer"
fi
