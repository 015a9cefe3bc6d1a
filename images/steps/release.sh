# shellcheck shell=bash
# What a build hands to the agent, in /tmp/release. Sourced by build-lib.sh.

readonly release=/tmp/release
# If this folder exists, it ships instead of /app.
readonly only_output=/app/.pontoon-output
mkdir -p "$release"
layers=0

# Names a toolchain in the log and in the release.
use_toolchain() { # NAME VERSION [FOLDER [LEAST_VERSION]]
    local origin='' usual=Debian
    [ "${3-}" != /usr/local ] || usual='its official image'
    [ -z "${3-}" ] || origin=" from $(cat "$3/origin" 2>/dev/null || echo "$usual")"
    step "Using $1 $2$origin"
    echo "$1 $2$origin" >>"$release/toolchains"
    printf '%s\n' "${4:-0}" "$2" | sort --version-sort --check=quiet ||
        fail "the app needs $1 $4 or later, and this host has $2$origin. Ask for an earlier version, or get" \
            "the newest with 'pontoon image build --force --runtime node-${2%%.*}' on this host"
}

has_layers() { [ -n "${PONTOON_LAYERS-}" ] && has_cache; }

# KEY stands for the content, so the archive is written once, and the agent reads it once.
add_layer() { # NAME KEY TAR_ARGUMENT...
    local part file=${cache:?}/layers/$1-$2.tar
    if [ ! -f "$file" ]; then
        mkdir -p "$cache/layers"
        part=$(mktemp "$file.XXXXXX")
        { tar --create --file "$part" "${@:3}" && sync "$part" && mv "$part" "$file"; } ||
            fail "could not pack the layer $1; the message of tar is above"
    fi
    touch "$file"
    ln -s "$file" "$release/layer-$((++layers))"
}

# Moves a folder of libraries into a layer.
ship_as_layer() { # FOLDER
    local key
    has_layers || return 0
    key=$(tar --create --sort=name --mtime=@0 "$1" | b2sum | cut -c1-32)
    add_layer libraries "$key" --sort=name "$1"
    rm -rf "$1"
}

# /app keeps packages and caches for the next build, so the release is a selection of its files.
pack_workspace() {
    local name
    local -a listed=(--null --no-recursion --files-from)
    node_tool select "$HOME" "${started:?}" >"$release/variables"
    [ ! -s "$HOME/note" ] || note "$(cat "$HOME/note")"
    for name in packages chunks; do
        if [ -s "$HOME/$name" ] && has_layers; then
            add_layer $name "$(cat "$HOME/$name.key")" "${listed[@]}" "$HOME/$name"
        else
            sort --zero-terminated --unique --output "$HOME/files" "$HOME/files" "$HOME/$name"
        fi
    done
    tar --create --hard-dereference --file "$release/app.tar" "${listed[@]}" "$HOME/files" ||
        fail "could not pack the app; the message of tar is above"
}

finish() {
    if [ -n "${PONTOON_PACKAGES-}" ] || [ -d "$only_output" ]; then pack_workspace; fi
    # A build beside this one may still need younger ones.
    [ ! -d "$cache/layers" ] || find "$cache/layers" -type f -mmin +3 -delete
    step "Build done"
}
