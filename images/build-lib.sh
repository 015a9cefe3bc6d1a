# shellcheck shell=bash
# What the build scripts of the runtimes share. Sourced by /pontoon/build inside a build container.

cd /app || { echo "build failed: /app is missing"; exit 1; }

# HOME is /app in these images: tools must not leave their dot files in the bundle.
HOME=$(mktemp -d)
export HOME

# Any step may install Node's packages, as in `cd client && npm install`. With NODE_ENV=production, npm, Yarn 1 and pnpm
# up to 9 would leave out those for development. The release drops them anyway. npm warns of the second setting.
export NPM_CONFIG_INCLUDE=dev
[[ ! ${PONTOON_MANAGER-} =~ ^(yarn|pnpm)$ ]] || export NPM_CONFIG_PRODUCTION=false

readonly cache=/cache
# How many restored trees stay in the cache for each app: this deploy's, the last one's, and a branch's.
readonly cache_kept=3

step() { printf -- '-----> %s\n' "$*"; }
note() { printf '       %s\n' "$*"; }
fail() { printf ' !     build failed: %s\n' "$*"; exit 1; }
# Sets a tool's output off from the build's own lines. Every Java says that it has read its options.
indent() { stdbuf -oL sed '/^Picked up JAVA_TOOL_OPTIONS/d; s/^/       /'; }

# ---- the app's own steps ---------------------------------------------------------------------------

readonly has_hooks=${PONTOON_HOOKS-}

# As on Heroku, it gets the app's folder and one that is kept between builds.
run_hook() { # pre_compile|post_compile
    [ -n "$has_hooks" ] && [ -f "bin/$1" ] || return 0
    step "Running bin/$1"
    chmod +x "bin/$1"
    BUILD_DIR=/app CACHE_DIR=$(cache_folder hooks) "bin/$1" 2>&1 | indent ||
        fail "bin/$1 failed; its output is above. If a program is missing, name its Debian package in an Aptfile"
}

# Runs [build] command; false if there is none.
run_command() {
    [ -n "${PONTOON_COMMAND-}" ] || return 1
    step "Running $PONTOON_COMMAND"
    # It may fetch Yarn 1 itself. Later versions refuse that setting.
    local -a for_yarn=()
    [ "${PONTOON_MANAGER-}" = yarn ] || for_yarn=(YARN_PRODUCTION=false)
    env "${for_yarn[@]}" bash -o pipefail -ec "$PONTOON_COMMAND" 2>&1 | indent ||
        fail "the build command failed; its output is above"
}

# Runs a command of the plan, if it has that one.
run_planned() { # COMMAND
    [ -n "$1" ] || return 0
    step "Running $1"
    bash -o pipefail -ec "$1" 2>&1 | indent || fail "'$1' failed; its output is above"
}

# ---- resources and the cache -----------------------------------------------------------------------

# The memory of this build in MiB, with its swap, for cgroup v2 or v1.
build_memory() {
    local limit swap group=/sys/fs/cgroup
    limit=$(cat $group/memory.max $group/memory/memory.{memsw.,}limit_in_bytes 2>/dev/null | head -n 1) || true
    swap=$(grep -sxE '[0-9]+' $group/memory.swap.max) || swap=0
    if [[ $limit =~ ^[0-9]{1,13}$ ]]; then echo $(((limit + swap) / 1024 / 1024)); else echo 1024; fi
}

has_cache() { [ -d "$cache" ] && [ -w "$cache" ]; }
[ ! -d "$cache" ] || has_cache || note "the build cache $cache is not writable, building without it"

# Prints the folder where a tool keeps files between builds, and empties it once it holds more than 2 GiB.
cache_folder() { # NAME
    local folder=$HOME/$1
    if has_cache; then
        folder=$cache/$1
        if [ -d "$folder" ] && [ "$(du -sm "$folder" | cut -f1)" -gt 2048 ]; then
            # Some tools write-protect what they download.
            chmod -R u+w "$folder" && rm -rf "$folder"
        fi
    fi
    mkdir -p "$folder"
    echo "$folder"
}

# A hash over standard input and this build image's own scripts.
cache_key() { { cat /pontoon/build /pontoon/build-lib.sh; cat; } | sha256sum | cut -c1-32; }

# Prints the folder that was saved as NAME under KEY; false when there is none.
cache_find() { # NAME KEY
    local -a saved=("$cache/$1-$2".*.tree)
    has_cache && [ -d "${saved[0]}" ] || return 1
    # Newest by use, not by age, is what stays.
    touch "${saved[0]}"
    echo "${saved[0]}"
}

# Copies it back into /app.
cache_restore() { # NAME KEY
    local saved
    saved=$(cache_find "$@") || return 1
    cp -aT "$saved" "$1" || { rm -rf "$saved" "${1:?}"; return 1; }
}

# Makes /app/NAME a link to it instead, for a build that does not change it. The agent packs such a folder only once.
cache_link() { # NAME KEY
    local saved
    [ -n "${PONTOON_LAYERS-}" ] && saved=$(cache_find "$@") && rm -rf "${1:?}" && ln -s "$saved" "$1"
}

# Saves the folder /app/NAME, under a name that no other content ever gets. A cache that is full or read-only never fails a build.
cache_save() { # NAME KEY
    has_cache || return 0
    local part
    part=$(mktemp -d "$cache/$1-part.XXXXXXXXXX") || return 0
    step "Saving $1 in the build cache"
    # So that neither a build beside this one nor one after a power cut finds half of it.
    if cp -aT "$1" "$part" && touch "$part" && sync -f "$part" && mv -T "$part" "$cache/$1-$2.${part##*.}.tree"; then
        cache_prune "$1" || note "could not remove old copies of $1 from the build cache"
    else
        rm -rf "$part" || true
        note "could not save $1 in the build cache"
    fi
}

cache_prune() { # NAME
    find "$cache" -maxdepth 1 -name "$1-*.tree" -printf '%T@ %p\n' | sort -rn | tail -n +$((cache_kept + 1)) |
        cut -d' ' -f2- | while IFS= read -r old; do mv -T "$old" "$old.old"; done
    # Also what builds that were killed have left, and the archives of earlier images.
    find "$cache" -maxdepth 1 \( -name "$1-*.old" -o -name "$1-*.tar" -o -name "$1-part.*" -cmin +60 \) -exec rm -rf {} +
}

# ---- the steps that all languages share --------------------------------------------------------------

# shellcheck source=steps/release.sh source-path=SCRIPTDIR
. /pontoon/steps/release.sh
# shellcheck source=steps/assets.sh source-path=SCRIPTDIR
. /pontoon/steps/assets.sh
# shellcheck source=steps/front-end.sh source-path=SCRIPTDIR
. /pontoon/steps/front-end.sh

# Nothing that an earlier build has left may fail this one.
if [ -d /tmp/app ] && ! node_tool take-source /tmp/app 2>/dev/null; then
    chmod -R u+rwX /app
    find /app -mindepth 1 -delete
    node_tool take-source /tmp/app || fail "could not copy the source"
fi
# What is newer than this file, the build has written.
readonly started=$HOME/started
touch "$started"
[ -z "${PONTOON_NODE-}" ] || use_node
