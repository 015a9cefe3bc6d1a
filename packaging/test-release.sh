#!/usr/bin/env bash
# A release of the debug binary, with keys and a web server of this test's own, on a container with systemd: install.sh, `machine add`,
# `upgrade` and apt take it, and refuse what was changed, signed by another key, or is older.
# `cargo build --workspace --bin pontoon` comes before.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=hack/machines.sh
. hack/machines.sh

readonly host=pontoon-test-release-$$ url=http://127.0.0.1:8000
work=$(mktemp -d)
readonly work log=$work/log site=$work/site
trap 'docker rm --force --volumes "$host" >/dev/null 2>&1 || true; rm -rf "$work"' EXIT

say() { printf 'release (%2d s): %s\n' $SECONDS "$*"; }
fail() {
    printf 'FAILED release: %s\n' "$*" >&2
    tail -n 40 "$log" >&2
    exit 1
}
on() { docker exec "$host" "$@"; }

release() { # FOLDER
    DPKG_DEB_COMPRESSOR_TYPE=gzip DPKG_DEB_COMPRESSOR_LEVEL=1 PONTOON_BIN=$work/pontoon PONTOON_RELEASE_URL=$url/good \
        MINISIGN_KEY=$work/ours.key APT_KEY=${APT_KEY:-$work/apt.key} packaging/release.sh "$1" "$(dpkg --print-architecture)"
}

make_release() {
    must make_release_keys "$work"
    must minisign -G -W -s "$work/other.key" -p "$work/other.pub"
    prepare_machines "$work" || fail "the image of the machine"

    APT_KEY=$work/apt.pub refused "cannot sign" release "$site/good"
    must release "$site/good"
    refused "is not empty" release "$site/good"
    must minisign -V -p "$work/ours.pub" -m "$site/good/SHA256SUMS"
    must env -C "$site/good" sha256sum --check --strict SHA256SUMS
    must grep -q '"pkg:cargo/openraft@' "$site/good/sbom.cdx.json"
    must grep -q '^xterm.js ' "$site/good/THIRD-PARTY-LICENSES"
    say "made"
}

renumber() { # RELEASE VERSION
    (cd "$site/$1" && mv -- *.deb "pontoon_$2-1_$(dpkg --print-architecture).deb" && sha256sum -- *.deb >SHA256SUMS)
    must minisign -S -s "$work/ours.key" -m "$site/$1/SHA256SUMS"
    sed -i "s|^PONTOON_RELEASE_VERSION=.*|PONTOON_RELEASE_VERSION=$2|" "$site/$1/install.sh"
}

# Copies of the release in which one thing is different.
make_forgeries() {
    local name
    for name in package sums key older newer index; do cp -r "$site/good" "$site/$name"; done
    renumber older 0.0.9
    renumber newer 99.0.0
    cp -r "$site/newer" "$site/newer-package"
    truncate --size +1 "$site"/{package,newer-package,sums}/*.deb
    (cd "$site/sums" && sha256sum -- *.deb >SHA256SUMS)
    must minisign -S -s "$work/other.key" -m "$site/key/SHA256SUMS"
    sed -i "s|^PONTOON_RELEASE_KEY=.*|PONTOON_RELEASE_KEY=$(tail -n 1 "$work/other.pub")|" "$site/key/install.sh"
    sed -i 's/^Version: .*/Version: 99/' "$site/index/Packages"
}

start_host() {
    must docker run --detach --quiet --name "$host" --hostname one "${as_host[@]}" --volume "$site:/srv:ro" "$image"
    must docker exec --detach "$host" python3 -m http.server --bind 127.0.0.1 --directory /srv 8000
    must on timeout 30 sh -c "until systemctl is-active --quiet dbus && curl -sf $url/good/LICENSE; do sleep 0.1; done"
}

install_with() { on sh -c "curl -fsS $url/$1/install.sh | sh -s -- ${*:2}"; } # RELEASE-OF-THE-SCRIPT ARGUMENT…

with_the_script() {
    refused ".deb has the SHA-256" install_with good "$url/package"
    refused "is not signed with the key" install_with good "$url/sums"
    refused "is not signed with the key" install_with good "$url/key"
    refused "offers Pontoon 0.0.9, which is older" install_with good "$url/older"
    must on test ! -e /usr/bin/pontoon
    must install_with good
    must on pontoon --version
    say "install.sh refuses four forgeries, and installs the release"

    refused "is not signed with the key $(tail -n 1 "$work/ours.pub")" install_with key "$url/key"
    refused "offers Pontoon 0.0.9, which is older" install_with older "$url/older"
    say "the machine keeps its key and its version, whatever a later script says"
}

# The variables stand in for what a release has compiled in.
client() { # RELEASE KEY ARGUMENT…
    on env PONTOON_RELEASE_URL="$url/$1" PONTOON_RELEASE_KEY="$(tail -n 1 "$work/$2.pub")" /srv/pontoon "${@:3}"
}

with_the_client() {
    local -a add=(machine add root@127.0.0.1 --new-cluster --base-domain one.test --roles controller)
    must on apt-get purge --yes pontoon
    must tar -C "$site" -xzf "$site"/good/pontoon-client_linux_*.tar.gz
    must on sh -ec 'ssh-keygen -q -t ed25519 -N "" -f /root/.ssh/id_ed25519; cd /root/.ssh; cp id_ed25519.pub authorized_keys
        echo "StrictHostKeyChecking accept-new" >config'
    refused "is not signed with the key" client key ours "${add[@]}"
    refused "offers Pontoon 0.0.9, which is older" client older ours "${add[@]}"
    must client good ours "${add[@]}"
    say "machine add refuses two forgeries, and creates a cluster"

    refused "is not signed with the key $(tail -n 1 "$work/ours.pub")" client key other upgrade --force
    refused "is not signed with the key" client sums ours upgrade --force
    refused "offers Pontoon 0.0.9, which is older" client older ours upgrade --force
    refused ".deb has the SHA-256" client good ours upgrade --force --from "$url/newer-package"
    says "already run" client good ours upgrade
    says "has no newer version" client good ours status --check-version
    says "Pontoon 99.0.0 is available" client newer ours status --check-version
    says "cannot tell whether there is a newer version" client key ours status --check-version
    says "upgraded 1 machine" client newer ours upgrade --force
    say "upgrade trusts the cluster's key, refuses four forgeries, and installs a newer release"
}

update_from() { # RELEASE
    on sh -c "echo 'deb [signed-by=/etc/apt/keyrings/pontoon.asc] $url/$1 ./' >/etc/apt/sources.list.d/pontoon.list &&
        apt-get update --error-on=any -o Acquire::http::Proxy::127.0.0.1=DIRECT"
}

with_apt() {
    must on apt-get purge --yes pontoon
    must on curl -fsS -o /etc/apt/keyrings/pontoon.asc "$url/good/pontoon.asc"
    refused "$url/index/./Packages" update_from index
    must update_from good
    must on apt-get install --yes --no-install-recommends -o Acquire::http::Proxy::127.0.0.1=DIRECT pontoon
    must on pontoon --version
    say "apt refuses a changed index, and installs the release"
}

docker_or_skip packaging/test-release.sh
make_release
make_forgeries
start_host
with_the_script
with_apt
with_the_client
