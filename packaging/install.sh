#!/bin/sh
# Installs Pontoon on this machine. Run it as root; `pontoon setup` then creates a cluster or joins one.
#
# usage: install.sh URL [SHA256]    from a release: a folder with the files that `make package` writes. The download is checked
#                                   against the release's SHA256SUMS, and that file against SHA256, which an http:// URL needs
#        install.sh -               the Debian package on standard input
#        install.sh --docker        only Docker, from the distribution's packages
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

install_docker() {
    has apt-get || die "this system has no apt: install Docker 20.10 or later yourself"
    # Lists that are a day old may name files that the mirror no longer has.
    update_lists
    # The daemon does not start without AppArmor's parser if the kernel has AppArmor.
    set -- docker.io iptables
    [ "$(cat /sys/module/apparmor/parameters/enabled 2>/dev/null)" != Y ] || set -- "$@" apparmor
    apt_install "$@"
    # Debian 13 only recommends it.
    has docker || apt_install docker-cli
}

install_package() { # FILE
    dpkg-deb --contents "$1" >/dev/null 2>&1 || die "the package is incomplete or damaged; nothing was installed"
    update_lists
    apt_install --reinstall "$1" ca-certificates debootstrap git iproute2
}

install_archive() { # FILE
    tar -C /usr/local --strip-components=1 --no-overwrite-dir -xzf "$1"
    systemd-sysusers pontoon.conf
    systemd-tmpfiles --create pontoon.conf
    systemctl daemon-reload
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

install_release() { # URL SHA256
    url=${1%/}
    [ -n "$2" ] || [ "${url%%:*}" = https ] ||
        die "a download over http:// could be changed in transit: use https://, or add the SHA-256 of the release's SHA256SUMS"
    if has dpkg; then architecture=$(dpkg --print-architecture); else architecture=$(uname -m); fi
    case $architecture in
    amd64 | x86_64) architecture=amd64 ;;
    arm64 | aarch64) architecture=arm64 ;;
    *) die "Pontoon runs on amd64 and arm64, and this system is $architecture" ;;
    esac
    if ! has curl; then
        has apt-get || die "curl is missing: install it, then run this again"
        update_lists
        apt_install curl ca-certificates
    fi

    download SHA256SUMS
    [ -z "$2" ] || verify SHA256SUMS "$2"
    if has apt-get; then pattern="_$architecture\\.deb"; else pattern="-linux-$architecture\\.tar\\.gz"; fi
    line=$(grep -E "^[0-9a-f]{64}  pontoon[-_][0-9A-Za-z.+~-]+$pattern\$" "$work/SHA256SUMS" || true)
    [ "$(echo "$line" | wc -w)" = 2 ] || die "$url/SHA256SUMS does not list exactly one package for $architecture; check the URL"
    name=${line##* }
    download "$name"
    verify "$name" "${line%% *}"
    if has apt-get; then install_package "$work/$name"; else install_archive "$work/$name"; fi
}

main() {
    case ${1:-} in
    - | --docker | http://?* | https://?*) ;;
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
    -) cat >"$work/pontoon.deb"; install_package "$work/pontoon.deb" ;;
    *) install_release "$1" "${2:-}" ;;
    esac
    version=$(pontoon --version) || die "Pontoon is installed, but does not run on this system"
    echo "installed $version; \`sudo pontoon setup\` creates a cluster, and \`sudo pontoon setup --join TOKEN\` joins one"
}

# Last, so that a download of this script that breaks off runs nothing.
main "$@"
