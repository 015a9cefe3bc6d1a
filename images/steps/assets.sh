# shellcheck shell=bash
# Keeps the previous release's hashed assets, which pages that are still open will ask for. Sourced by build-lib.sh.
#
# Each release lists its own in .pontoon/assets. The agent puts those of the live release into /tmp/previous.

readonly previous=/tmp/previous
readonly code_endings='m?js|css|woff2?|ttf|wasm' compressed='(\.(gz|br))?'
# All that frameworks write there has a hash.
readonly hashed_folders='\.next/static|_next/static|_nuxt|_astro|_app/immutable'
readonly in_hashed_folder=".*/($hashed_folders)/.*\.($code_endings|svg|png|jpe?g|gif|webp|avif)$compressed"
# 8 or more hexadecimal digits, or 8 characters of base64.
readonly hashed_name="[.-]([0-9a-f]{8,}(\.chunk)?|[[:alnum:]_-]{8})\.($code_endings)$compressed"
readonly ends_with_word=".*[.-][a-z-]{8}\.($code_endings)$compressed"

# Those of the source count only in a site that comes built. A server's own code must never come back.
own_assets() {
    local public='(assets|static|staticfiles|public|packs|wwwroot)/.*'
    local -a is_built=(-cnewer "${started:?}")
    [ -z "${PONTOON_SITE-}" ] || public='.*'
    [ "${1-}" != of-source ] || is_built=()
    find . -regextype posix-extended \
        \( -name node_modules -o -name vendor -o -name .venv -o -path "./build/server" \) -prune \
        -o -type f "${is_built[@]}" \
        \( -regex "$in_hashed_folder" -o -regex ".*/$public$hashed_name" ! -regex "$ends_with_word" \) -printf '%P\n'
}

# shellcheck disable=SC2120 # only static sites pass it
keep_previous_assets() { # [of-source]
    touch "$HOME/carried"
    own_assets "$@" | sort | comm -23 - "$HOME/carried" >"$HOME/assets"
    rm -f .pontoon/assets
    # Without any, the app is of another kind now.
    [ -s "$HOME/assets" ] || return 0
    install -D -m 0644 "$HOME/assets" .pontoon/assets
    [ -d "$previous" ] || return 0
    tar --create --directory "$previous" . | tar --extract --skip-old-files ||
        note "some assets of the previous release could not be kept"
}

# Its server knows only the files that were there when it was built.
give_previous_assets_to_nuxt() {
    [ -d "$previous/.output/public/_nuxt" ] || return 0
    mkdir -p public
    cp -R "$previous/.output/public/_nuxt" public/
}

note_assets_of_nuxt() {
    [ -d "$previous/.output/public/_nuxt" ] || return 0
    rm -rf public/_nuxt
    find "$previous" -type f -printf '%P\n' | sort | comm -23 - >"$HOME/carried" \
        <(find {.,node_modules/.cache/nuxt}/.nuxt/dist/client -type f -printf '.output/public/%P\n' 2>/dev/null | sort)
}
