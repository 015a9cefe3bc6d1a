#!/bin/sh
# Installs Pontoon on this machine. Run it as root; `pontoon setup` then creates a cluster or joins one.
#
# usage: install.sh [URL [SHA256]]  from a release: a folder with the files that `make release` writes. The download is checked
#                                   against its SHA256SUMS, and that file against SHA256, or else against its signature
#        install.sh -               the Debian package or the archive on standard input
#        install.sh --docker        only Docker, from the distribution's packages
#        install.sh --updates       only turns on the distribution's security updates, unless they are configured
#
# The copy in a release sets PONTOON_RELEASE_URL, PONTOON_RELEASE_KEY (minisign's public key) and PONTOON_RELEASE_VERSION (the oldest
# that it installs). Without a key no signature is checked, and an http:// URL needs SHA256.
set -eu

die() {
    printf 'install.sh: %s\n' "$*" >&2
    exit 1
}

has() { command -v "$1" >/dev/null 2>&1; }

# Into a file, so that a lost SSH connection does not end dpkg halfway.
logged() { DEBIAN_FRONTEND=noninteractive "$@" </dev/null >"$work/log" 2>&1; }

update_lists() {
    # A new machine often updates itself, and this lock has no timeout option.
    for _ in $(seq 30); do
        if logged env LC_ALL=C apt-get update || ! grep -q 'Could not get lock' "$work/log"; then break; fi
        sleep 5
    done
    # Both failures show in the installation, if they matter.
    logged dpkg --configure --pending || true
}

apt_install() { # ARGUMENT…
    logged apt-get install --yes --no-install-recommends --option DPkg::Lock::Timeout=300 "$@" ||
        die "apt-get cannot install $*:
$(tail -n 8 "$work/log")"
}

# A new Docker 29 would take containerd's image store, which keeps each image twice, and can leave layers out of an
# export. A Docker that has had settings or images keeps its store.
choose_image_store() {
    if has dockerd || [ -e /etc/docker/daemon.json ] || [ -e /var/lib/docker ]; then return; fi
    mkdir -p /etc/docker
    echo '{"features": {"containerd-snapshotter": false}}' >/etc/docker/daemon.json
}

install_docker() {
    has apt-get || die "this system has no apt: install Docker 20.10 or later yourself"
    choose_image_store
    # Lists that are a day old may name files that the mirror no longer has.
    update_lists
    # The daemon does not start without AppArmor's parser if the kernel has AppArmor.
    set -- docker.io iptables
    [ "$(cat /sys/module/apparmor/parameters/enabled 2>/dev/null)" != Y ] || set -- "$@" apparmor
    apt_install "$@"
    # Debian 13 only recommends it.
    has docker || apt_install docker-cli
}

# Prints what it has done.
turn_on_updates() {
    has apt-get || die "this system has no apt"
    period=$(apt-config dump --format '%v' APT::Periodic::Unattended-Upgrade)
    if [ -z "$period" ] && ! has unattended-upgrade; then
        update_lists
        # Its package writes the setting.
        apt_install unattended-upgrades
        [ "$(apt-config dump --format '%v' APT::Periodic::Unattended-Upgrade)" = 1 ] ||
            die "unattended-upgrades is installed, but off"
        echo "security updates are now installed daily"
    elif [ "${period:-0}" = 0 ] || ! has unattended-upgrade; then
        echo "warning: automatic security updates are off in its own configuration, which stays as it is"
    else
        echo "security updates are on already"
    fi
}

readonly helpers='ca-certificates debootstrap git iproute2'

install_package() { # FILE
    dpkg-deb --contents "$1" >/dev/null 2>&1 || die "the package is incomplete or damaged; nothing was installed"
    update_lists
    # shellcheck disable=SC2086 # several words
    apt_install --reinstall "$1" $helpers
}

install_archive() { # FILE
    tar -tzf "$1" >/dev/null 2>&1 || die "the archive is incomplete or damaged; nothing was installed"
    if has apt-get; then
        update_lists
        # shellcheck disable=SC2086 # several words
        apt_install $helpers
    fi
    (umask 022 && tar -C /usr/local --strip-components=1 --no-overwrite-dir --no-same-owner -xzf "$1")
    # As dpkg does for a package.
    sync -f /usr/local/bin/pontoon
    systemd-sysusers pontoon.conf
    systemd-tmpfiles --create pontoon.conf
    systemctl daemon-reload
}

install_input() {
    cat >"$work/input"
    [ "$(head -c 7 "$work/input" | tr -d '\0')" = '!<arch>' ] || { install_archive "$work/input"; return; }
    mv "$work/input" "$work/pontoon.deb"
    install_package "$work/pontoon.deb"
}

download() { # NAME
    # Also after a redirect, https stays https.
    curl --silent --show-error --fail --location --proto-redir "=https,${url%%:*}" --connect-timeout 20 --speed-limit 1000 \
        --speed-time 60 --output "$work/$1" "$url/$1" || die "cannot download $url/$1; Pontoon was not installed"
}

verify() { # NAME SHA256
    actual=$(sha256sum <"$work/$1" | cut -d' ' -f1)
    [ "$actual" = "$2" ] || die "$url/$1 has the SHA-256 $actual instead of $2: it is damaged or was changed. Pontoon was not installed"
}

need() { # COMMAND
    has "$1" && return
    has apt-get || die "$1 is missing: install it, then run this again"
    update_lists
    apt_install "$1" ca-certificates
}

# A machine keeps trusting the key that it was installed with, also if the key in a later copy of this script differs.
trusted_key() {
    for file in /usr/share/pontoon/release.pub /usr/local/share/pontoon/release.pub; do
        if [ -s $file ]; then tail -n 1 $file && return; fi
    done
    echo "${PONTOON_RELEASE_KEY:-}"
}

# With OpenSSL 3, since Ubuntu 22.04 has no minisign. The formats are at https://jedisct1.github.io/minisign/: after ten bytes that
# name the algorithm and the key comes the Ed25519 key, or the signature of the file's BLAKE2b-512.
verify_signature() { # KEY
    need openssl
    download SHA256SUMS.minisig
    # The beginning is that of every Ed25519 key in PEM.
    printf -- '-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA%s\n-----END PUBLIC KEY-----\n' \
        "$(echo "$1" | base64 -d | tail -c +11 | base64)" >"$work/key.pem"
    sed -n 2p "$work/SHA256SUMS.minisig" | base64 -d --ignore-garbage 2>/dev/null | tail -c +11 >"$work/signature"
    openssl dgst -blake2b512 -binary -out "$work/hash" "$work/SHA256SUMS"
    logged openssl pkeyutl -verify -pubin -inkey "$work/key.pem" -rawin -in "$work/hash" -sigfile "$work/signature" ||
        die "$url/SHA256SUMS is not signed with the key $1: it was changed, or somebody else has published it. Pontoon was not installed"
}

# An old release has a good signature, too.
refuse_older() { # NAME
    offered=$(expr "$1" : 'pontoon[-_]\([0-9.]*\)')
    installed=$(pontoon --version 2>/dev/null | cut -d' ' -f2)
    newest=$(printf '%s\n' "$offered" "$installed" "${PONTOON_RELEASE_VERSION:-}" | sort -V | tail -n 1)
    [ "$offered" = "$newest" ] ||
        die "$url offers Pontoon $offered, which is older than $newest; nothing was installed. If you want it, add the SHA-256 of its SHA256SUMS"
}

install_release() { # URL SHA256
    url=${1%/}
    key=$(trusted_key)
    [ -n "$2$key" ] || [ "${url%%:*}" = https ] ||
        die "a download over http:// could be changed in transit: use https://, or add the SHA-256 of the release's SHA256SUMS"
    if has dpkg; then architecture=$(dpkg --print-architecture); else architecture=$(uname -m); fi
    case $architecture in
    amd64 | x86_64) architecture=amd64 ;;
    arm64 | aarch64) architecture=arm64 ;;
    *) die "Pontoon runs on amd64 and arm64, and this system is $architecture" ;;
    esac
    need curl

    download SHA256SUMS
    if [ -n "$2" ]; then verify SHA256SUMS "$2"; elif [ -n "$key" ]; then verify_signature "$key"; fi
    if has apt-get; then pattern="_$architecture\\.deb"; else pattern="-linux-$architecture\\.tar\\.gz"; fi
    line=$(grep -E "^[0-9a-f]{64}  pontoon[-_][0-9A-Za-z.+~-]+$pattern\$" "$work/SHA256SUMS" || true)
    [ "$(echo "$line" | wc -w)" = 2 ] || die "$url/SHA256SUMS does not list exactly one package for $architecture; check the URL"
    name=${line##* }
    [ -n "$2" ] || [ -z "$key" ] || refuse_older "$name"
    download "$name"
    verify "$name" "${line%% *}"
    if has apt-get; then install_package "$work/$name"; else install_archive "$work/$name"; fi
}

main() {
    [ $# -gt 0 ] || set -- "${PONTOON_RELEASE_URL:-}"
    case $1 in
    - | --docker | --updates | http://?* | https://?*) ;;
    *) echo "usage: install.sh URL [SHA256]" >&2 && exit 2 ;;
    esac
    [ -d /run/systemd/system ] || die "Pontoon's roles need Linux with systemd"
    [ "$(id -u)" = 0 ] || die "only root can install Pontoon: run this with sudo"
    PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin
    # Not /tmp, which may be a small tmpfs. apt reads the package as another user.
    work=$(mktemp -d /var/tmp/pontoon.XXXXXX)
    trap 'rm -rf "$work"' EXIT
    chmod 755 "$work"
    case $1 in
    --docker) install_docker; return ;;
    --updates) turn_on_updates; return ;;
    -) install_input ;;
    *) install_release "$1" "${2:-}" ;;
    esac
    version=$(pontoon --version) || die "Pontoon is installed, but does not run on this system; it may have been built for a newer C library"
    echo "installed $version; \`sudo pontoon setup\` creates a cluster, and \`sudo pontoon setup --join TOKEN\` joins one"
}

# Last, so that a download of this script that breaks off runs nothing.
main "$@"
