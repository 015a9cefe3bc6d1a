#!/usr/bin/env bash
# Runs the commands of docs/tutorial.md on empty machines: containers with systemd and SSH. The laptop also is the rest of the internet:
# the release's web server, the certificate authority and the bucket. Only addresses and keys are replaced, and the machines get their
# images beforehand.
#
# PONTOON_KEEP_HOSTS=1 leaves the machines for a look; `docker rm -fv $(docker ps -qf label=pontoon.test=install)` ends them.
set -euo pipefail
# shellcheck source=hack/test-install.sh
. "$(dirname "$0")/test-install.sh"

readonly laptop=${ip[laptop]}
readonly -a servers=(a b d)

make_signed_release() {
    prepare_machines "$work" || fail "the image of the machines"
    must make_release_keys "$work"
    DPKG_DEB_COMPRESSOR_TYPE=gzip DPKG_DEB_COMPRESSOR_LEVEL=1 PONTOON_BIN=$work/pontoon PONTOON_RELEASE_URL=$release \
        MINISIGN_KEY=$work/ours.key APT_KEY=$work/apt.key must packaging/release.sh "$work/release" "$(dpkg --print-architecture)"
}

make_images() {
    local postgres
    postgres=$(postgres_runtime)
    must images/build.sh --run-only --runtime "$postgres"
    must images/build.sh --runtime php-8.4
    docker images --format '{{.Repository}}:{{.Tag}}' | grep -E '^pontoon/(base:trixie|run-base-13|(run|build)-php-8.4:)' |
        xargs docker save -o "$work/images.tar"
}

make_servers() {
    local name
    docker network create --subnet "$net.0/24" "$lab" >/dev/null
    ssh-keygen -q -t ed25519 -N '' -f "$work/id_ed25519"
    for name in laptop "${servers[@]}"; do make_machine "$name"; done
    into laptop sh -c 'umask 077 && cat >/root/.ssh/id_ed25519' <"$work/id_ed25519"
}

make_internet() {
    local program
    for program in pebble pebble-challtestsrv; do must docker cp --follow-link "$(command -v $program)" "$lab-laptop:/usr/bin/"; done
    must docker cp "$work/release" "$lab-laptop:/srv/"
    must into laptop sh -e <<END
cd /srv
systemd-run python3 -m http.server --directory /srv/release 8000
openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=root -keyout ca.key -out ca.pem
openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=pebble -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca.key \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:$laptop
echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "/srv/cert.pem",
    "privateKey": "/srv/key.pem", "httpPort": 80, "tlsPort": 443}}' >pebble.json
systemd-run pebble-challtestsrv -defaultIPv4 ${ip[a]} -defaultIPv6 '' -http01 '' -https01 '' -tlsalpn01 ''
systemd-run -E PEBBLE_VA_NOSLEEP=1 pebble -config /srv/pebble.json -dnsserver 127.0.0.1:8053
END
    until_true "pebble is up" on laptop curl -sSf --cacert /srv/ca.pem -o /srv/root.pem "https://$laptop:15000/roots/0"
    start_minio YOUR-KEY YOUR-SECRET
}

point_names_to() { # SERVER…
    local name server
    for name in laptop "${servers[@]}"; do
        for server; do echo "${ip[$server]} visits.example.org visits.apps.example.org"; done | into "$name" sh -c 'cat >>/etc/hosts'
    done
}

# The variables stand in for what a release has compiled in, and for the system's trust in a real authority.
run_section() { # HEADING
    # shellcheck disable=SC2016 # Markdown's fences
    sed -n "/^## $1\$/,/^## /p" docs/tutorial.md | sed -n '/^```sh$/,/^```$/{/^```/!p}' | sed \
        -e "s|https://example.org/pontoon|$release|; s|linux_amd64|linux_$(dpkg --print-architecture)|; s|https://s3.example.org|http://$laptop:9000|" \
        -e "s|203.0.113.5|${ip[a]}|; s|198.51.100.7|${ip[b]}|; s|192.0.2.9|${ip[d]}|" \
        -e "s|--agree-tos|& --directory https://$laptop:14000/dir --ca-file /srv/ca.pem|" >"$work/section"
    [ -s "$work/section" ] || fail "the tutorial has no commands under '$1'"
    must on laptop env PONTOON_RELEASE_URL="$release" PONTOON_RELEASE_KEY="$(tail -n 1 "$work/ours.pub")" CURL_CA_BUNDLE=/srv/root.pem \
        timeout 900 bash -exo pipefail -c "cd; $(cat "$work/section")"
    say "$1"
}

[ "$(grep -c '^## ' docs/tutorial.md)" = 4 ] || fail "the tutorial has a section that this test does not run"
docker_or_skip hack/test-tutorial.sh
make_signed_release
make_images
make_servers
make_internet
point_names_to a
run_section "One server"
run_section "An app with a database and HTTPS"
grep -qE '^visit [0-9]+$' "$log" || fail "the app has not answered"
point_names_to b d
run_section "Three sites"
run_section "A drill"
must pontoon status --sites
said "survived a drill of fra"
