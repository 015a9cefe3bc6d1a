#!/bin/bash
# Builds an app with the buildpacks that .buildpacks lists, one URL a line, in their order.
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

# Buildpacks download programs that were made for this stack of Heroku's: its libc is older than Debian's.
export STACK=heroku-22
readonly packs=$HOME/buildpacks environment=$HOME/env
pack_cache=$HOME/cache
! has_cache || pack_cache=$cache/buildpack

# Makes a folder of a git repository (URL#BRANCH), an archive, a folder of the source, or OWNER/NAME as on Heroku.
fetch() { # ADDRESS FOLDER
    local url=${1%%#*} branch=
    [[ $1 != *'#'* ]] || branch=${1#*#}
    case $url in
        ./*) [ ! -d "$url" ] || { cp -R "$url" "$2"; return; } ;;
        *.tgz | *.tar.gz) mkdir -p "$2" && curl -fsSL --retry 3 --max-time 300 "$url" | tar -xz -C "$2" && return ;;
        *://* | git@*) git clone --quiet --depth 1 ${branch:+--branch "$branch"} "$url" "$2" && return ;;
        */*) fetch "https://github.com/${url%/*}/heroku-buildpack-${url##*/}.git${branch:+#$branch}" "$2"; return ;;
    esac
    fail "cannot get the buildpack $1: .buildpacks lists git or archive URLs, OWNER/NAME, or ./FOLDER of the source"
}

# A file for each of the app's variables, as the API of buildpacks has it.
write_environment() {
    local name
    mkdir -p "$environment"
    for name in $(compgen -e); do
        case $name in
            PATH | HOME | PWD | OLDPWD | SHLVL | HOSTNAME | LANG | PORT | STACK | BASH_ENV | _ | PONTOON_*) ;;
            *) printf %s "${!name}" >"$environment/$name" ;;
        esac
    done
}

run_buildpack() { # FOLDER ADDRESS
    local name
    [ -f "$1/bin/detect" ] || {
        [ ! -f "$1/buildpack.toml" ] || fail "$2 is a Cloud Native Buildpack, and only classic ones, with bin/detect and bin/compile, can be used"
        fail "$2 is not a buildpack: it has no bin/detect"
    }
    chmod +x "$1"/bin/*
    name=$("$1/bin/detect" /app) || fail "the buildpack $2 says that it cannot build this app: ${name:-it gives no reason}"
    step "$name ($2)"
    mkdir -p "$pack_cache"
    "$1/bin/compile" /app "$pack_cache" "$environment" 2>&1 || fail "the buildpack $2 failed; its output is above"
    # What it sets for the buildpacks after it.
    # shellcheck source=/dev/null
    [ ! -f "$1/export" ] || { set +u; . "$1/export"; set -u; }
}

# Takes the entries of one section of `bin/release`: two levels of YAML.
section() { # NAME
    awk -v section="$1:" '
        /^[^ ]/ { inside = ($1 == section) }
        inside && /^ +[^ ]+: / { sub(/^ +/, ""); value = $0; sub(/^[^:]*: */, "", value); name = $0; sub(/:.*/, "", name)
            if (value ~ /^".*"$/ || value ~ /^'\''.*'\''$/) value = substr(value, 2, length(value) - 2)
            print name ": " value }'
}

mapfile -t listed < <(sed 's/\r$//; s/^[[:space:]]*//; s/[[:space:]]*$//; /^$/d; /^#/d' .buildpacks)
[ ${#listed[@]} -gt 0 ] || fail ".buildpacks lists nothing: write the URL of a buildpack to it"
mkdir -p "$packs"
write_environment
for i in "${!listed[@]}"; do
    fetch "${listed[i]}" "$packs/$i"
    run_buildpack "$packs/$i" "${listed[i]}"
done
BASH_ENV=/pontoon/profile run_command || true
# The last one says how the app starts.
if [ -f "$packs/$i/bin/release" ]; then
    "$packs/$i/bin/release" /app >"$HOME/release" || fail "bin/release of ${listed[i]} failed"
    section default_process_types <"$HOME/release" >.default_process_types
    mkdir -p .profile.d
    # Variables of the app come before those of the buildpack.
    section config_vars <"$HOME/release" | while IFS= read -r line; do
        printf '[ -n "${%s-}" ] || export %s=%q\n' "${line%%: *}" "${line%%: *}" "${line#*: }"
    done >.profile.d/00_config_vars.sh
fi
finish
