#!/usr/bin/env bash
# `pontoon rescue` on containers with systemd, SSH and Docker. One server has three apps, PostgreSQL, a volume and a compose group. The
# laptop runs the client, and is the backup target: MinIO, and later its SSH server. The machines get the base images beforehand.
#
# usage: hack/test-rescue.sh [--all]     also 1 GB of data instead of 50 MB, and --fence onto two machines
#
# PONTOON_KEEP_HOSTS=1 leaves the machines for a look; `docker rm -fv $(docker ps -qf label=pontoon.test=rescue)` ends them.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=hack/machines.sh
. hack/machines.sh

# For documentation, so that it counts as the internet (RFC 5737).
readonly lab=rescue-test-$$ net=198.51.100
readonly -A ip=([laptop]=$net.9 [old]=$net.11 [trial]=$net.12 [new]=$net.13 [second]=$net.14 [third]=$net.15 [fourth]=$net.16)
readonly nas=sftp://op@${ip[laptop]}/~/backups kit=/root/kit.txt
readonly -a keys=(AWS_ACCESS_KEY_ID=lab-user AWS_SECRET_ACCESS_KEY=lab-secret)
work=$(mktemp -d)
readonly work log=$work/last.log
megabytes=50
[ "${1:-}" != --all ] || megabytes=1000

say() { printf 'rescue (%3d s): %s\n' $SECONDS "$*"; }
fail() {
    printf 'FAILED rescue: %s\n' "$*" >&2
    [ ! -s "$log" ] || tail -n 40 "$log" >&2
    exit 1
}

cleanup() {
    rm -rf "$work"
    [ -z "${PONTOON_KEEP_HOSTS:-}" ] || { say "the machines $lab-* are kept" && return; }
    docker ps -aq --filter "name=^$lab-" | xargs -r docker rm --force --volumes >/dev/null
    docker network rm "$lab" >/dev/null 2>&1 || true
}
trap cleanup EXIT

pontoon() { into laptop timeout 900 pontoon "$@"; }
rescue() { pontoon rescue --package /srv/release --yes "$@" </dev/null; }
sql() { echo "$1" | pontoon db connect db "${@:2}"; }
value() { sql "copy ($1) to stdout" "${@:2}"; }
discard() { must docker rm --force --volumes "$lab-$1"; }

reports() { pontoon status "${@:2}" 2>&1 | grep -F "$1"; }

# ---- the lab -----------------------------------------------------------------------------------------------------

make_lab() {
    local postgres
    prepare_machines "$work" || fail "the image of the machines"
    DPKG_DEB_COMPRESSOR_TYPE=gzip DPKG_DEB_COMPRESSOR_LEVEL=1 PONTOON_BIN=$work/pontoon PONTOON_PACKAGES=$work/release \
        must packaging/build.sh "$(dpkg --print-architecture)"
    postgres=$(postgres_runtime)
    must images/build.sh --run-only --runtime "$postgres"
    docker images --format '{{.Repository}}:{{.Tag}}' | grep -E '^pontoon/(base|build-base:|run-base)' | xargs docker save -o "$work/images.tar"
    ssh-keygen -q -t ed25519 -N '' -f "$work/id_ed25519"
    docker network create --subnet "$net.0/24" "$lab" >/dev/null
    make_machine laptop
    into laptop sh -c 'umask 077 && cat >/root/.ssh/id_ed25519' <"$work/id_ed25519"
    must docker cp "$work/pontoon" "$lab-laptop:/usr/local/bin/"
    must docker cp "$work/release" "$lab-laptop:/srv/"
    start_minio lab-user lab-secret
    must on laptop systemd-run --unit outside python3 -u -m http.server --directory /srv/release 8000
}

make_sources() {
    local app
    for app in shop blog files; do
        cp -r examples/procfile-hello "$work/$app"
        sed -i "s/^name = .*/name = \"$app\"/" "$work/$app/pontoon.toml"
    done
    printf '\n[volumes]\ndata = { path = "/data" }\n' >>"$work/files/pontoon.toml"
    mkdir "$work/wiki"
    echo 'FROM pontoon/base:bookworm' >"$work/wiki/Dockerfile"
    printf 'services:\n  worker:\n    build: .\n    command: sleep infinity\n    volumes: ["pages:/pages"]\nvolumes:\n  pages:\n' >"$work/wiki/compose.yaml"
    for app in shop blog files wiki; do must docker cp "$work/$app" "$lab-laptop:/srv/"; done
}

# ---- the tests ---------------------------------------------------------------------------------------------------

one_server() {
    local app
    make_machine old
    must pontoon machine add "root@${ip[old]}" --base-domain apps.test --package /srv/release
    must on laptop env "${keys[@]}" pontoon backup set s3://backups/home --endpoint "http://${ip[laptop]}:9000"
    must on laptop sh -c "cp /root/.config/pontoon/*-recovery-kit.txt $kit"
    must reports "recovery kit"
    must pontoon backup kit --saved
    until_true "the reminder ends" eval '! reports "recovery kit"'
    for app in shop blog files wiki/compose.yaml; do must pontoon deploy "/srv/$app"; done
    must pontoon db create postgres db --attach shop
    must pontoon env set GREETING=kept --app blog
    must pontoon domain add shop.example.test --app shop
    must pontoon webhook create outside "http://${ip[laptop]}:8000/hook"
    must pontoon exec --app files "head -c $((megabytes * 6 / 10))M /dev/urandom >/data/blob && sha256sum /data/blob >/data/sum"
    must pontoon exec --app wiki-worker "echo kept >/pages/home"
    must sql "create table ticks (at timestamptz); create table bulk as select gen_random_uuid(), repeat(md5(n::text), 30) from generate_series(1, $((megabytes * 350))) n"
    for app in files wiki; do until_true "a snapshot of $app" pontoon volume snapshot --app $app; done
    until_true "a base backup" pontoon db backup db
    must on laptop systemd-run --unit ticks -E HOME=/root sh -c 'while sleep 1; do echo "insert into ticks values (now())" | pontoon db connect db; done'
    say "one server has the apps, with $megabytes MB of data"
}

# With the options that choose the cluster.
has_everything() { # MACHINE BASE-DOMAIN [OPTION]…
    local app
    for app in shop blog files; do must on laptop curl -sSf -m 5 -H "Host: $app.$2" "http://${ip[$1]}/"; done
    must on laptop curl -sSf -m 5 -H "Host: shop.example.test" "http://${ip[$1]}/"
    must pontoon exec "${@:3}" --app blog 'env | grep -x GREETING=kept'
    must pontoon exec "${@:3}" --app files 'sha256sum --check /data/sum'
    must pontoon exec "${@:3}" --app wiki-worker 'grep kept /pages/home'
    [ "$(value 'select count(*) from bulk' "${@:3}")" = $((megabytes * 350)) ] || fail "the database lacks rows"
}

bad_input() {
    make_machine new
    must on laptop sh -c "sed 's/^passphrase = \"./passphrase = \"x/' $kit >/root/wrong.txt"
    refused "the passphrase does not open" rescue /root/wrong.txt "root@${ip[new]}"
    refused "Access Key Id" into laptop env AWS_SECRET_ACCESS_KEY=other \
        pontoon rescue --package /srv/release --yes $kit "root@${ip[new]}" --access-key other </dev/null
    refused "is not a recovery kit" rescue /etc/os-release "root@${ip[new]}"
    refused "a rescue needs empty machines" rescue $kit "root@${ip[old]}"
    refused "still runs, and writes to the backup target" rescue $kit "root@${ip[new]}"
    must on new test ! -e /var/lib/pontoon/controller/config.toml
}

rehearsal() {
    local outside="timeout 3 bash -c 'echo >/dev/tcp/${ip[laptop]}/8000'"
    make_machine trial
    must rescue $kit "root@${ip[trial]}" --rehearse --context trial
    said "This was a rehearsal"
    has_everything trial "${ip[trial]//./-}.sslip.io" --context trial
    must pontoon exec --app shop "$outside"
    must pontoon exec --context trial --app shop "true && ! $outside"
    refused "this cluster is a rehearsal" pontoon volume snapshot --context trial --app files
    # Each is an event for the webhook.
    must pontoon env set NEW=1 --app shop --context trial
    must pontoon env set NEW=1 --app shop
    until_true "the webhook of the old cluster" on laptop sh -c "journalctl -u outside | grep ${ip[old]}"
    must on laptop sh -c "! journalctl -u outside | grep ${ip[trial]}"
    must on laptop sh -c '! ls /srv/minio/backups/home | grep -E "restored|fenced"'
    discard trial
    say "a rehearsal has everything, and reaches nothing outside"
}

disaster() {
    local lost_at lost from
    lost_at=$(date +%s)
    must docker kill "$lab-old"
    must on laptop systemctl stop ticks
    from=$SECONDS
    rescue $kit "root@${ip[new]}" >/dev/null 2>&1 &
    # For so long it watches the target.
    sleep 75
    until_true "the controller is restored" on new test -e /var/lib/pontoon/controller/rescue.json
    must on laptop pkill -KILL -x pontoon
    wait $! || true
    must rescue $kit "root@${ip[new]}"
    grep -qE "^shop.example.test +A +${ip[new]}" "$log" || fail "it does not name the DNS record"
    say "from an empty machine to answering apps, with one interruption: $((SECONDS - from)) s"
    has_everything new apps.test
    lost=$((lost_at - $(value 'select extract(epoch from max(at))::bigint from ticks')))
    [ $lost -le 60 ] || fail "the database has lost the commits of $lost s"
    say "the database has lost the commits of $lost s"

    must docker start "$lab-old"
    until_true "the old cluster knows that it was replaced" reports "has replaced this cluster" --context "$(pontoon context list | grep -o '[^ ]*-before')"
    discard old
}

on_a_nas() {
    local app
    must on laptop install -d -o op /home/op/backups
    must on laptop ssh-keygen -q -t ed25519 -N '' -f /root/stranger
    refused "the server refuses the key" pontoon backup set "$nas" --identity /root/stranger
    refused "the private key cannot be read" pontoon backup set "$nas" --identity /root/stranger.pub
    refused "create it on the server" pontoon backup set "$nas-missing" --identity /root/.ssh/id_ed25519
    refused "shows another host key" pontoon backup set "$nas" --identity /root/.ssh/id_ed25519 --host-key "$(cut -d' ' -f1,2 "$work/id_ed25519.pub")"
    must pontoon backup set "$nas" --identity /root/.ssh/id_ed25519
    for app in files wiki; do until_true "a snapshot of $app" pontoon volume snapshot --app $app; done
    until_true "a base backup" pontoon db backup db
    must pontoon backup create
    must pontoon backup check
    pontoon backup kit | into laptop sh -c "cat >$kit"
    make_machine second
    must rescue $kit "root@${ip[second]}" --rehearse --context second
    has_everything second "${ip[second]//./-}.sslip.io" --context second
    discard second
    say "a cluster comes back from an SFTP server"
}

damaged_target() {
    make_machine third
    must on laptop sh -c "cp -a /home/op/backups /home/op/damaged && sed 's|/backups|/damaged|' $kit >/root/damaged.txt"
    must on laptop sh -c 'rm -r /home/op/damaged/*/*-volumes/files'
    refused "files stays down: the files of its backups are missing" rescue /root/damaged.txt "root@${ip[third]}" --rehearse
    must on laptop sh -c 'find /home/op/damaged -name "*.backup" -exec truncate --size -100 {} +'
    refused "is truncated or damaged" rescue /root/damaged.txt "root@${ip[third]}" --rehearse
    must on third test ! -e /var/lib/pontoon/controller/config.toml
}

fenced_onto_two() {
    make_machine fourth
    must rescue $kit "root@${ip[third]}" "root@${ip[fourth]}" --site north,south --fence --context two
    has_everything third apps.test
    must on laptop curl -sSf -m 5 -H "Host: shop.example.test" "http://${ip[fourth]}/"
    say "a cluster that still runs is fenced off, and comes back on two machines"
}

make_lab
make_sources
one_server
bad_input
rehearsal
disaster
on_a_nas
damaged_target
[ "${1:-}" != --all ] || fenced_onto_two
say passed
