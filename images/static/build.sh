#!/bin/bash
# Builds a static site: the files are served as they are.
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

run_hook pre_compile
run_command || step "Static site, $(find . -type f | wc -l) files, nothing to build"
run_hook post_compile
keep_previous_assets of-source
finish
