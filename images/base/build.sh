#!/bin/bash
# Builds a Procfile app: runs its own bin/build, if it has one.
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

run_hook pre_compile
if run_command; then
    :
elif [ -x bin/build ] && [ -f bin/build ]; then
    step "Running bin/build"
    ./bin/build 2>&1 | indent || fail "bin/build failed; its output is above"
elif [ -e bin/build ]; then
    fail "bin/build is not executable: run 'chmod +x bin/build' and deploy again"
else
    step "Nothing to build (no bin/build)"
fi
run_hook post_compile
finish
