#!/bin/bash
# Makes the files that browsers load of an app in another language: package.json's build script, run as for a Node app.
set -euo pipefail
# shellcheck source=build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

if [ -z "${PONTOON_COMMAND-}" ] && [ "$(npm pkg get scripts.build)" = '{}' ]; then
    note "package.json has no build script: frontend assets must be in the source"
    exit
fi
step "Building frontend assets${PONTOON_COMMAND:+ with the build command}"
NODE_ENV=production YARN_NODE_LINKER=node-modules /pontoon/build-node 2>&1 | indent || fail "the frontend assets of package.json could not be built; the reason is above"
# The app itself is not in JavaScript.
rm -rf node_modules
