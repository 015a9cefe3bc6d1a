#!/bin/bash
# Builds a Node project as its plan says; README.md lists the variables.
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

# Prints the folder nearest to the top in which the build wrote index.html.
built_folder() {
    find . -name node_modules -prune -o -name index.html -cnewer "$started" -printf '%d %h\n' |
        sort -n | sed -n '1s/^[0-9]* //p'
}

ship_only() { # FOLDER AS
    step "Keeping only ${1#./}"
    mkdir -p "$(dirname "${only_output:?}/$2")"
    mv -T "$(realpath "$1")" "$(realpath -m "$only_output/$2")"
    cd "$only_output"
}

keep_site() {
    local built folder=$PONTOON_SITE
    built=$(built_folder)
    if [ "$folder" = . ]; then
        folder=$built
        # A build may only make what the source's own pages load.
        [ -n "$folder" ] || [ ! -f public/index.html ] || folder=public
        [ -n "$folder" ] || [ ! -f index.html ] || folder=.
        [ -n "$folder" ] || fail "the build wrote no index.html, so there is nothing to serve. If this is a server, add a start" \
            "script to package.json; if its pages have other names, name their folder in pontoon.toml, under [static]: root = \"dist\""
    elif [ ! -d "$folder" ]; then
        fail "the build made no folder $folder, which is [static] root in pontoon.toml${built:+; it wrote index.html in ${built#./}}"
    fi
    [ "$folder" = . ] || ship_only "$folder" "$PONTOON_SITE"
}

# For a server that the framework has bundled with all that it needs.
keep_output() {
    local folder
    [ -d "$PONTOON_OUTPUT" ] || fail "the build made no folder $PONTOON_OUTPUT. If the app does not start from there," \
        "write prune = false under [build] in pontoon.toml"
    for folder in ${PONTOON_OUTPUT_ALSO-}; do
        [ ! -d "$folder" ] || cp -aT "$folder" "$PONTOON_OUTPUT/$folder"
    done
    ship_only "$PONTOON_OUTPUT" "$PONTOON_OUTPUT"
    for folder in "$PONTOON_OUTPUT"/{,server/}node_modules; do
        [ ! -d "$folder" ] || ship_as_layer "$folder"
    done
}

use_node
run_hook pre_compile
if [ ! -e /opt/node/bin/npm ] && grep -qsE '^web: *(npm|npx) ' Procfile; then
    fail "the Procfile starts web with npm, which Node 18 does not have here when it runs: ask for a later version in package.json," \
        "as in \"engines\": {\"node\": \"24\"}"
fi
[ -z "${PONTOON_NUXT-}" ] || give_previous_assets_to_nuxt
build_front_end
run_command || true
run_hook post_compile
[ -z "${PONTOON_NUXT-}" ] || note_assets_of_nuxt
if [ -n "${PONTOON_SITE-}" ]; then
    keep_site
elif [ -n "${PONTOON_OUTPUT-}" ]; then
    keep_output
else
    ship_manager
fi
[ -z "${PONTOON_HTTPS-}" ] || install -D -m 0644 /pontoon/steps/https.cjs .pontoon/https.cjs
keep_previous_assets
finish
