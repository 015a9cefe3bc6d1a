#!/bin/bash
# Publishes a .NET project into publish/.
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

NUGET_PACKAGES=$(cache_folder nuget)
export NUGET_PACKAGES
# It reads global.json.
version=$(dotnet --version 2>&1) || {
    indent <<<"$version"
    fail 'this SDK does not fit global.json; add "rollForward": "latestFeature" there'
}
use_toolchain .NET "$version" /opt/dotnet
run_hook pre_compile
build_front_end
keep_previous_assets
run_command || run_planned "$PONTOON_COMPILE"
run_hook post_compile
finish
