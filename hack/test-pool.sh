#!/usr/bin/env bash
# A cluster without hosts rents one for its first deploy, and gives it back. The provider is testbed/tests/providers.py; the machine is a
# container with systemd and Docker that runs the user data which the provider got.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=hack/machines.sh
. hack/machines.sh

readonly name=pontoon-test-pool-$$
work=$(mktemp -d)
readonly work log=$work/last.log
started=()

say() { printf 'pool (%3d s): %s\n' $SECONDS "$*"; }
fail() {
    printf 'FAILED pool: %s\n' "$*" >&2
    tail -n 20 "$work"/*.log >&2
    exit 1
}

cleanup() {
    [ ${#started[@]} -eq 0 ] || kill "${started[@]}" 2>/dev/null || true
    wait
    docker rm --force --volumes "$name" >/dev/null 2>&1 || true
    docker network rm "$name" >/dev/null 2>&1 || true
    rm -rf "$work"
}
trap cleanup EXIT

start() { # NAME COMMAND…
    "${@:2}" >"$work/$1.log" 2>&1 &
    started+=($!)
}

eventually() { within 240 "$@" && say "$1"; } # WHAT COMMAND…

free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'; }
pontoon() { XDG_CONFIG_HOME=$work/home "$work/pontoon" "$@"; }
field() { python3 -c 'import json, sys; print(json.load(sys.stdin)[sys.argv[1]])' "$1" <"$work/made.json"; }
log_in() { field token | pontoon login "$(field url)" --fingerprint "$(field fingerprint)" --token-stdin; }
has_machine() { [ -s "$(echo "$work"/machines/*)" ]; }
is_given_back() { ! has_machine && pontoon pool remove cloud; }

begin_cluster() {
    local gateway
    gateway=$(docker network inspect --format '{{(index .IPAM.Config 0).Gateway}}' "$name")
    pontoon controller init --site home --data-dir "$work/controller" --advertise "$gateway" \
        --grpc-port "$(free_port)" --rest-port "$(free_port)" -o json >"$work/made.json"
    start controller "$work/pontoon" controller --config "$work/controller/config.toml"
    eventually "a controller runs" log_in
    eventually "it makes join tokens" pontoon token create --role balancer
    pontoon balancer join "$(field grpc)" --token "$(pontoon token create --role balancer 2>/dev/null)" --site home \
        --data-dir "$work/balancer" --listen "$listen" >/dev/null
    start balancer "$work/pontoon" balancer --config "$work/balancer/config.toml"
}

boot_machine() {
    docker run --detach --quiet --name "$name" --network "$name" "${as_host[@]}" "$image" >/dev/null
    eventually "the machine has booted" docker exec "$name" docker version
    # As its agent would make them, in less time.
    docker save pontoon/base:bookworm pontoon/run-base:1 pontoon/build-base:1 | docker exec -i "$name" docker load --quiet >/dev/null
    docker cp "$work"/machines/* "$name:/root/user-data" >/dev/null
    timeout 240 docker exec "$name" sh /root/user-data >"$work/user-data.log" 2>&1 || fail "the user data"
    say "it has run its user data"
}

main() {
    docker_or_skip pool
    prepare_machines "$work" || fail "the image of the machine"
    docker network create "$name" >/dev/null
    local listen provider deploy
    listen=127.0.0.1:$(free_port) provider=$(free_port)
    mkdir "$work/machines"
    start provider python3 testbed/tests/providers.py "$provider" "$work/machines"
    begin_cluster
    echo a-token | pontoon pool create cloud --provider hetzner --site cloud --region fsn1 --type cx23 --image debian-12 --max 2 \
        --endpoint "http://127.0.0.1:$provider" --token-stdin >/dev/null

    pontoon app create procfile-hello >/dev/null
    start deploy env XDG_CONFIG_HOME="$work/home" timeout 600 "$work/pontoon" deploy examples/procfile-hello
    deploy=${started[-1]}
    eventually "a machine is rented for the deploy" has_machine
    boot_machine
    wait "$deploy" || fail "the deploy"
    eventually "the app answers from there" sh -c "curl -fsS -m 5 -H Host:procfile-hello.localhost http://$listen/ | grep 'host cloud-'"

    pontoon scale 0 --app procfile-hello >/dev/null
    pontoon pool resize cloud --max 0 >/dev/null
    eventually "the provider has ended it" eval '! has_machine'
    docker rm --force --volumes "$name" >/dev/null
    eventually "the pool is empty" is_given_back
}

main
