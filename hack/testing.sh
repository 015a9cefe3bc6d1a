# shellcheck shell=bash disable=SC2154 # $log
# Sourced by the tests that are shell scripts. They set $log, and have the functions `say` and `fail`.

# Ends the test if there is no Docker.
docker_or_skip() { # NAME
    ! docker version --format '{{.Server.Version}}' >/dev/null 2>&1 || return 0
    [ "${PONTOON_REQUIRE_DOCKER:-}" != 1 ] ||
        fail "must run here (PONTOON_REQUIRE_DOCKER=1), but the Docker engine does not answer"
    echo "SKIPPED $1: the Docker engine does not answer"
    exit 0
}

# Writes ours.key and ours.pub for minisign, and apt.key and apt.pub.
make_release_keys() { # FOLDER
    local -x GNUPGHOME=$1/gnupg
    hack/setup.sh --release && mkdir --mode 700 "$GNUPGHOME" && minisign -G -W -s "$1/ours.key" -p "$1/ours.pub" &&
        gpg --batch --passphrase '' --quick-generate-key test ed25519 sign &&
        gpg --export-secret-keys >"$1/apt.key" && gpg --export >"$1/apt.pub" && gpgconf --kill all
}

must() { "$@" >"$log" 2>&1 || fail "$*"; }
said() { grep -qF -- "$1" "$log" || fail "it does not say '$1'"; }
says() { must "${@:2}" && said "$1"; } # TEXT COMMAND…

refused() { # SENTENCE COMMAND…
    if "${@:2}" >"$log" 2>&1; then fail "this should have been refused: ${*:2}"; fi
    said "$1"
    say "refused: $1"
}

within() { # SECONDS WHAT COMMAND…
    local deadline=$((SECONDS + $1))
    until "${@:3}" >"$log" 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "$2, not within $1 s"
        sleep 0.3
    done
}
