#!/usr/bin/env bash
# The client for Windows under Wine, against `pontoon dev`. `make program` comes before.
#
# usage: hack/test-windows.sh [PONTOON.EXE]     without one, it is compiled
set -euo pipefail
exe=${1:+$(realpath "$1")}
cd "$(dirname "$0")/.."

server=$(realpath "${CARGO_TARGET_DIR:-target}/debug/pontoon") work=$(mktemp -d)
readonly server work log=$work/log url=http://127.0.0.1:18600
readonly wine=pontoon-test-wine-$$
servers=()

cleanup() {
    [ ${#servers[@]} = 0 ] || { kill "${servers[@]}"; wait; } || true
    docker rm --force "$wine" >/dev/null 2>&1 || true
    rm -rf "$work"
}
trap cleanup EXIT

fail() {
    printf 'FAILED windows: %s\n' "$*" >&2
    tail -n 20 "$log" "$work/servers.log" >&2
    exit 1
}
must() { "$@" >"$log" 2>&1 || fail "$*"; }
said() { grep -qF -- "$1" "$log" || fail "it does not say '$1'"; }
says() { must "${@:2}" && said "$1"; } # TEXT COMMAND…
within() { # SECONDS WHAT COMMAND…
    local deadline=$((SECONDS + $1))
    until "${@:3}" >"$log" 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "$2, not within $1 s"
        sleep 0.3
    done
}
linux() { XDG_CONFIG_HOME=$work/config "$server" "$@"; }
start() { # ARGUMENT…
    XDG_CONFIG_HOME=$work/config "$server" "$@" >>"$work/servers.log" 2>&1 &
    servers+=($!)
}
pontoon() { docker exec --interactive --env PONTOON_PASSPHRASE --workdir "$PWD" "$wine" timeout 300 wine /pontoon.exe "$@"; }
ends_with() { # CODE COMMAND…
    local code=0
    "${@:2}" >"$log" 2>&1 || code=$?
    [ $code = "$1" ] || fail "${*:2} ends with $code, not with $1"
}
prints() { "${@:2}" 2>&1 | grep -F -- "$1"; }
eventually() { within 60 "${*:2} says '$1'" prints "$@"; } # TEXT COMMAND…
field() { python3 -c 'import json, sys; print(json.load(sys.stdin)[sys.argv[1]])' "$1"; }
page() { curl -sS -m 10 -H 'Host: site.localhost' "$url/$1"; }

# Rust's standard library needs bcryptprimitives.dll, which the Wine of Debian 12 lacks.
start_wine() {
    docker image inspect pontoon/base:trixie >/dev/null || images/build.sh --run-only --runtime procfile-13
    docker build --quiet --tag pontoon-test/wine:1 - <<'END'
FROM pontoon/base:trixie
RUN apt-get update && apt-get install --yes --no-install-recommends -o Dpkg::Options::=--force-unsafe-io wine wine64 && apt-get clean
ENV XDG_RUNTIME_DIR=/tmp WINEDEBUG=-all WINEDLLOVERRIDES=mscoree,mshtml= LANG=C.UTF-8
END
    docker run --detach --init --name "$wine" --network host --volume "$work:$work" --volume "$exe:/pontoon.exe:ro" pontoon-test/wine:1 sleep infinity
}

must docker version
[ -n "$exe" ] || exe=$(realpath "$(PONTOON_PROFILE=dev packaging/compile.sh windows --client)")
start_wine >"$log" 2>&1 || fail "Wine does not start"
cd "$work"
exec </dev/null

linux controller init --data-dir "$work/controller" --advertise 127.0.0.1 --rest-port 18630 --grpc-port 18631 -o json >"$work/init.json"
start controller --config "$work/controller/config.toml"
start dev --runtime docker --data-dir "$work/data" --port 18600 --rest-port 18610 --grpc-port 18620
eventually '2 of 2 up' linux status

says "pontoon " pontoon version
ends_with 1 pontoon status
ends_with 2 pontoon no-such-command
# `pontoon dev` has no TLS.
field token <"$work/init.json" | sed 's/$/\r/' >"$work/token"
ends_with 0 pontoon login https://127.0.0.1:18630 --fingerprint "$(field fingerprint <"$work/init.json")" --token-stdin <"$work/token"
says "0 of 0 up" pontoon status
linux token create --scope admin -o json | field token >"$work/token"
ends_with 0 pontoon login http://127.0.0.1:18610 --name dev --token-stdin <"$work/token"
says "2 of 2 up" pontoon status

# As a checkout on Windows has it: a folder with a space, CRLF, and no executable bit.
mkdir -p "$work/my app/bin" "$work/my app/public/café"
cd "$work/my app"
printf 'name = "site"\r\n[build]\r\nruntime = "procfile-13"\r\npackages = ["python3"]\r\n' >pontoon.toml
printf 'web: bin/serve\r\n' >Procfile
printf 'private.txt\r\n' >.gitignore
# shellcheck disable=SC2016 # the app's shell expands them
printf '#!/bin/sh\necho "started with $GREETING"\nexec python3 -m http.server --directory public "$PORT"\n' >bin/serve
echo nested >public/café/a.txt
echo private >public/private.txt
says "is live" pontoon deploy
says nested page caf%C3%A9/a.txt
says 404 page private.txt

ends_with 0 pontoon env set "GREETING=grüß dich"
eventually "started with grüß dich" pontoon logs
says "from a one-off" pontoon run -- echo from a one-off
says "sent by a pipe" pontoon exec -- cat <<<"sent by a pipe"
ends_with 7 pontoon run -- sh -c 'exit 7'
ends_with 0 pontoon rollback --with-env
says '"live": 3' pontoon app show site -o json
export PONTOON_PASSPHRASE="seven green herons"
ends_with 0 pontoon backup download cluster.backup
[ -s cluster.backup ] || fail "there is no backup"
ends_with 0 pontoon app remove site --yes
echo "windows: the client logs in, deploys, runs a command, rolls back and downloads a backup"
