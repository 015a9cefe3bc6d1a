# shellcheck shell=bash
# What the build scripts of the runtimes share. Sourced by /pontoon/build inside a build container.

cd /app || { echo "build failed: /app is missing"; exit 1; }

# HOME is /app in these images: tools must not leave their dot files in the bundle.
HOME=$(mktemp -d)
export HOME

readonly cache=/cache
# How many restored trees stay in the cache for each app: this deploy's, the last one's, and a branch's.
readonly cache_kept=3

step() { printf -- '-----> %s\n' "$*"; }
note() { printf '       %s\n' "$*"; }
fail() { printf ' !     build failed: %s\n' "$*"; exit 1; }
# Sets a tool's output off from the build's own lines.
indent() { sed -u 's/^/       /'; }

# ---- the app's own steps ---------------------------------------------------------------------------

# Not for the script of Node when that of another language calls it.
readonly has_hooks=${PONTOON_HOOKS-}
unset PONTOON_HOOKS

# As on Heroku, it gets the app's folder and one that is kept between builds.
run_hook() { # pre_compile|post_compile
    [ -n "$has_hooks" ] && [ -f "bin/$1" ] || return 0
    step "Running bin/$1"
    chmod +x "bin/$1"
    BUILD_DIR=/app CACHE_DIR=$(cache_folder hooks) "bin/$1" 2>&1 | indent || fail "bin/$1 failed; its output is above"
}

# Runs [build] command; false if there is none.
run_command() {
    [ -n "${PONTOON_COMMAND-}" ] || return 1
    step "Running $PONTOON_COMMAND"
    bash -o pipefail -ec "$PONTOON_COMMAND" 2>&1 | indent || fail "the build command failed; its output is above"
}

# ---- resources and the cache -----------------------------------------------------------------------

# The memory of this build in MiB, with cgroup v2 or v1.
build_memory() {
    local limit
    limit=$(cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null | head -n 1) || true
    if [[ $limit =~ ^[0-9]{1,13}$ ]]; then echo $((limit / 1024 / 1024)); else echo 1024; fi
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

# Puts the tree saved as NAME under KEY back into /app; false when there is none.
cache_restore() { # NAME KEY
    local saved=$cache/$1-$2.tar
    has_cache && [ -f "$saved" ] || return 1
    if ! tar -C /app -xf "$saved"; then
        rm -rf "$saved" "${1:?}"
        return 1
    fi
    # Newest by use, not by age, is what stays.
    touch "$saved" 2>/dev/null || true
}

# Saves the tree at /app/NAME; a cache that is full or read-only never fails a build.
cache_save() { # NAME KEY
    has_cache || return 0
    local saved=$cache/$1-$2.tar part
    part=$(mktemp "$cache/$1-part.XXXXXX") || return 0
    # A rename, so that a build beside this one never reads half a file.
    if tar -C /app -cf "$part" "$1" && mv "$part" "$saved"; then
        cache_prune "$1"
    else
        rm -f "$part"
        note "could not save $1 in the build cache"
    fi
}

cache_prune() { # NAME
    find "$cache" -maxdepth 1 -name "$1-*.tar" -printf '%T@ %p\n' | sort -rn | tail -n +$((cache_kept + 1)) |
        cut -d' ' -f2- | while IFS= read -r old; do rm -f "$old"; done
    # Left by builds that were killed while saving.
    find "$cache" -maxdepth 1 -name "$1-part.*" -mmin +60 -delete
}
