#!/usr/bin/env bash
# `pontoon dev` on another version of Docker than this machine's: the engine of a release of Debian, in a container that stands for
# a user's machine. Deploys examples/guestbook, kills everything, starts again, deploys an image, ends. Then it runs
# the agent's tests of Dockerfiles there, since that engine builds them in another way.
#
# usage: hack/test-engines.sh [--containerd-store] [--registry] [SUITE]
#
#   SUITE               the release of Debian whose docker.io is taken: trixie (Docker 26.1, the default), sid (its newest)
#   --containerd-store  with the containerd image store, as new installations of Docker 29 have it
#   --registry          run hack/test-registry.py there instead
#
# PONTOON_KEEP_HOSTS=1 leaves the machine for a look; `docker rm -fv $(docker ps -qf label=pontoon.test=engines)` ends it.
set -euo pipefail
cd "$(dirname "$0")/.."

readonly label=pontoon.test=engines
readonly machine=pontoon-test-engine-$$
# What `pontoon dev` answers on unless it is told otherwise.
readonly url=http://127.0.0.1:8000/
readonly -a packages=(docker.io docker-cli iptables ca-certificates curl)
readonly image_seconds=900 engine_seconds=60 deploy_seconds=180 stop_seconds=90
# A tree of Debian needs devices, which /tmp does not take where it is a tmpfs.
work=$(mktemp -d "${TMPDIR:-/var/tmp}/pontoon-engines.XXXXXX")
readonly work
begun=$SECONDS
suite=trixie
daemon_config='{}'
with_registry=

say() { printf 'engines (%3d s): %s\n' $((SECONDS - begun)) "$*"; }
fail() {
    printf 'FAILED engines: %s\n' "$*" >&2
    [ ! -s "$work/last.log" ] || tail -n 60 "$work/last.log" >&2
    exit 1
}

cannot_run() { # WHY
    [ "${PONTOON_REQUIRE_DOCKER:-}" != 1 ] || fail "must run here (PONTOON_REQUIRE_DOCKER=1), but $1"
    echo "SKIPPED engines: $1"
    exit 0
}

cleanup() {
    if [ -n "${PONTOON_KEEP_HOSTS:-}" ]; then
        say "the machine is kept: docker exec -it $machine bash"
    else
        docker rm --force --volumes "$machine" >/dev/null 2>&1 || true
    fi
    as_root rm -rf --one-file-system "$work" 2>/dev/null || rm -rf "$work"
}
trap cleanup EXIT

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi; }

on() { docker exec "$machine" "$@"; }

# ---- the machine -------------------------------------------------------------------------------------------------

# Makes $image, whose name says what it was made from, unless it is there.
make_image() {
    image=pontoon-test/engine:$suite-$(declare -f debootstrap_engine | cat - <(echo "$suite" "${packages[@]}") | sha256sum | cut -c1-12)
    docker image inspect "$image" >/dev/null 2>&1 && return
    as_root true 2>/dev/null || cannot_run "debootstrap needs root, and there is no sudo without a password"
    say "making $image with debootstrap (some minutes, once)"
    debootstrap_engine >"$work/last.log" 2>&1 || fail "$image could not be made"
    : >"$work/last.log"
    # Those of an earlier recipe.
    docker image ls --format '{{.Repository}}:{{.Tag}}' pontoon-test/engine | grep ":$suite-" | grep -vxF "$image" | xargs -r docker image rm >/dev/null || true
}

debootstrap_engine() {
    local include
    include=$(IFS=,; echo "${packages[*]}")
    as_root env PATH="$PATH:/usr/sbin:/sbin" DEBIAN_FRONTEND=noninteractive \
        timeout $image_seconds debootstrap --variant=minbase --include="$include" "$suite" "$work/root" ${PONTOON_DEBIAN_MIRROR:+"$PONTOON_DEBIAN_MIRROR"} &&
        as_root rm -rf "$work/root/var/cache/apt/archives" "$work/root/var/lib/apt/lists" &&
        as_root tar -C "$work/root" --numeric-owner --one-file-system -c . | docker import - "$image" &&
        as_root rm -rf --one-file-system "$work/root"
}

start_engine() {
    # Below what a container of this machine's engine may have; everything else that a Docker inside needs. The certificates are
    # those with which this machine reaches package registries.
    docker run --detach --name "$machine" --hostname engine --label "$label" \
        --cap-add ALL --cap-drop SYS_RESOURCE --security-opt seccomp=unconfined --security-opt apparmor=unconfined \
        --tmpfs /run --tmpfs /tmp --volume /sys/fs/cgroup:/sys/fs/cgroup --volume /var/lib/docker \
        --volume "$(readlink -f /etc/ssl/certs/ca-certificates.crt):/etc/ssl/certs/ca-certificates.crt:ro" \
        --env HOME=/root --env "DAEMON_CONFIG=$daemon_config" "$image" \
        sh -c 'mount -o remount,rw /proc/sys && mkdir -p /etc/docker && echo "$DAEMON_CONFIG" >/etc/docker/daemon.json && exec dockerd' \
        >/dev/null
    local deadline=$((SECONDS + engine_seconds))
    until on docker version --format '{{.Server.Version}}' >"$work/version" 2>/dev/null; do
        [ $SECONDS -lt $deadline ] || { docker logs "$machine" >"$work/last.log" 2>&1; fail "no engine answers after $engine_seconds s"; }
        sleep 0.2
    done
    say "Docker $(cat "$work/version") answers, images in $(on docker info --format '{{.Driver}}')"
    docker save pontoon/run-python-3.13:1 pontoon/build-python-3.13:1 | docker exec -i "$machine" docker load --quiet >/dev/null
    say "it has Pontoon's images"
}

# ---- Pontoon on it -----------------------------------------------------------------------------------------------

# `pontoon dev` with the arguments, in the background; its output is in $work/last.log.
begin() { # ARGUMENTS…
    on sh -c 'echo $$ >/run/pontoon.pid; exec pontoon dev "$@"' sh "$@" >"$work/last.log" 2>&1 &
    dev=$!
}

signal() { on sh -c "kill -$1 \$(cat /run/pontoon.pid)"; }

until_serves() { # WHAT
    local from=$SECONDS got
    until got=$(on curl -sS -m 5 -w '\n%{http_code}' -H 'Host: guestbook.localhost' "$url" 2>&1) &&
        [[ $got == *'<h1>Guestbook</h1>'*$'\n'200 ]]; do
        kill -0 "$dev" 2>/dev/null || fail "$1: pontoon dev ended"
        [ $((SECONDS - from)) -lt $deploy_seconds ] || fail "$1: $url does not answer as it should: $got"
        sleep 0.3
    done
    say "$1: guestbook answers after $((SECONDS - from)) s"
}

# Its servo must also start where the image is missing, as on a host that has not built it.
serves_image() {
    on mkdir -p /srv/image
    on sh -c 'set -e; cd /srv/image; echo "name = \"image\"" >pontoon.toml
        printf "%s\n" "FROM pontoon/run-python-3.13:1" "RUN head -c 3000000 /dev/urandom >/tmp/noise" \
            "CMD [\"python3\", \"-m\", \"http.server\", \"8080\"]" >Dockerfile
        pontoon app create image; pontoon deploy
        image=$(docker image ls --quiet pontoon/bundle | head -n 1)
        pontoon scale web=0
        timeout 60 sh -c "while docker ps --all --quiet --filter ancestor=$image | grep -q .; do sleep 0.3; done"
        docker image rm --force $image; pontoon scale web=1
        timeout 60 sh -c "until curl -fsS -m 5 -H Host:image.localhost http://127.0.0.1:8000/; do sleep 0.3; done"' >"$work/image.log" 2>&1 ||
        { cat "$work/image.log" >&2; fail "an image does not run"; }
    say "an image runs, also after it was fetched"
}

ends_clean() {
    local from=$SECONDS left
    signal INT
    while kill -0 "$dev" 2>/dev/null; do
        [ $((SECONDS - from)) -lt $stop_seconds ] || fail "pontoon dev still runs $stop_seconds s after it was told to end"
        sleep 0.2
    done
    wait "$dev" || fail "pontoon dev did not end well"
    left=$(on docker ps -aq && on docker network ls -q --filter name=pontoon-)
    [ -z "$left" ] || fail "pontoon dev left containers or a network behind: $left"
    say "ended in $((SECONDS - from)) s, and nothing is left"
}

builds_dockerfiles() {
    local tests
    tests=$(cargo test --locked --workspace --no-run --message-format json 2>"$work/last.log" |
        grep -F '/agent/tests/main.rs"' | grep -o '"executable":"[^"]*' | cut -d'"' -f4) || fail "the agent's tests do not compile"
    docker cp "$tests" "$machine:/usr/local/bin/agent-tests" >/dev/null
    docker save pontoon/base:bookworm pontoon/run-base:1 pontoon/build-base:1 | docker exec -i "$machine" docker load --quiet >/dev/null
    # Its /tmp cannot have programs.
    on env TMPDIR=/var/tmp PONTOON_REQUIRE_DOCKER=1 timeout $image_seconds agent-tests --test-threads 2 docker_image:: >"$work/last.log" 2>&1 ||
        fail "Dockerfiles are not built as they should be"
    say "Dockerfiles: $(grep 'test result: ok. [1-9]' "$work/last.log")"
    # One at a time, as their builds share Docker's own bridge.
    on env TMPDIR=/var/tmp PONTOON_REQUIRE_DOCKER=1 timeout $image_seconds agent-tests --test-threads 1 docker_walls:: >"$work/last.log" 2>&1 ||
        fail "the walls of projects do not hold"
    say "walls: $(grep 'test result: ok. [1-9]' "$work/last.log")"
}

deploys_from_registry() {
    on sh -c 'apt-get -o Acquire::Check-Valid-Until=false update -qq && apt-get install -qq python3 openssl' >"$work/last.log" 2>&1 ||
        fail "Python cannot be installed"
    : >"$work/last.log"
    docker cp hack/test-registry.py "$machine:/usr/local/bin/" >/dev/null
    on timeout $image_seconds test-registry.py /usr/local/bin/pontoon || fail "images are not pulled as they should be"
}

main() {
    while [ $# -gt 0 ]; do
        case $1 in
            --containerd-store) daemon_config='{"features":{"containerd-snapshotter":true}}' ;;
            --registry) with_registry=1 ;;
            -*) fail "unknown argument: $1" ;;
            *) suite=$1 ;;
        esac
        shift
    done
    docker version --format '{{.Server.Version}}' >/dev/null 2>&1 || cannot_run "the Docker engine does not answer"
    local binary=${PONTOON_BIN:-${CARGO_TARGET_DIR:-target}/debug/pontoon}
    "$binary" images build --runtime python >"$work/last.log" 2>&1 || fail "the images"
    make_image
    start_engine
    # Without what a debugger needs it is a tenth.
    strip -o "$work/pontoon" "$binary"
    docker cp "$work/pontoon" "$machine:/usr/local/bin/pontoon" >/dev/null
    if [ -n "$with_registry" ]; then
        deploys_from_registry
        return
    fi
    docker cp examples/guestbook "$machine:/srv/guestbook" >/dev/null

    begin --deploy /srv/guestbook
    until_serves "a first start"
    signal KILL
    wait "$dev" 2>/dev/null || true
    begin
    until_serves "a start after a kill"
    serves_image
    ends_clean
    builds_dockerfiles
}

[ "${BASH_SOURCE[0]}" != "$0" ] || main "$@"
