#!/usr/bin/env bash
# The arm64 package on an emulated machine of the size of a small Raspberry Pi, with Debian's arm64 kernel: `pontoon setup` starts all
# three roles, and an app is built, served, and served again after a power cut. Needs root and Debian's mirror.
#
# usage: hack/test-arm64.sh [PACKAGE.deb]     without one, packaging/build.sh compiles it
#
# PONTOON_KEEP_HOSTS=1 leaves the machine running, and prints how to reach it.
set -euo pipefail
cd "$(dirname "$0")/.."

readonly cache=${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/pontoon-arm64-1
readonly mirror=${PONTOON_DEBIAN_MIRROR:-http://deb.debian.org/debian}
readonly ssh_port=${PONTOON_ARM64_SSH_PORT:-22064} http_port=${PONTOON_ARM64_HTTP_PORT:-18064}
# Emulation is some twenty times slower than the real machine.
readonly patience=600
work=$(mktemp -d -p /var/tmp)
readonly work log=$work/last.log
readonly -a ssh=(ssh -F none -p "$ssh_port" -i "$work/key" -o BatchMode=yes -o ConnectTimeout=20 -o LogLevel=ERROR
    -o StrictHostKeyChecking=accept-new -o "UserKnownHostsFile=$work/known_hosts" root@127.0.0.1)
qemu=

say() { printf 'arm64 (%4d s): %s\n' $SECONDS "$*"; }
fail() {
    printf 'FAILED arm64: %s\n' "$*" >&2
    [ ! -s "$log" ] || tail -n 40 "$log" >&2
    [ ! -s "$work/console" ] || { echo "the machine's console:" && tail -n 15 "$work/console"; } >&2
    exit 1
}

power_off() {
    kill -KILL "$qemu" 2>/dev/null || true
    wait "$qemu" 2>/dev/null || true
    qemu=
}

cleanup() {
    if [ -n "$qemu" ] && [ -n "${PONTOON_KEEP_HOSTS:-}" ]; then
        say "the machine is kept as process $qemu, with its files in $work: ${ssh[*]}"
        return
    fi
    [ -z "$qemu" ] || power_off
    rm -rf --one-file-system "$work"
}
trap cleanup EXIT

on() { timeout $patience "${ssh[@]}" "$@"; }
must() { "$@" >"$log" 2>&1 || fail "$*"; }
said() { grep -qE -- "$1" "$log" || fail "it does not say '$1'"; }

until_true() { # WHAT COMMAND…
    local deadline=$((SECONDS + patience))
    until "${@:2}" >"$log" 2>&1; do
        kill -0 "$qemu" 2>/dev/null || fail "QEMU has ended"
        [ $SECONDS -lt $deadline ] || fail "$1, not within $patience s"
        sleep 3
    done
}

serves() { curl -sSf -m 20 -H 'Host: dockerfile-hello.pi.test' "http://127.0.0.1:$http_port/" | grep -i hello; }

# ---- the machine -------------------------------------------------------------------------------------------------

install_tools() {
    local -a missing=()
    command -v qemu-system-aarch64 >/dev/null || missing+=(qemu-system-arm)
    command -v qemu-aarch64-static >/dev/null || missing+=(qemu-user-static)
    command -v update-binfmts >/dev/null || missing+=(binfmt-support)
    command -v mmdebstrap >/dev/null || missing+=(mmdebstrap)
    command -v arch-test >/dev/null || missing+=(arch-test)
    command -v mke2fs >/dev/null || missing+=(e2fsprogs)
    command -v ssh >/dev/null || missing+=(openssh-client)
    [ ${#missing[@]} -gt 0 ] || return 0
    say "installing ${missing[*]}"
    must apt-get update -qq
    DEBIAN_FRONTEND=noninteractive must apt-get install -qq --yes --no-install-recommends "${missing[@]}"
}

# The system with Docker, and the image that the example starts from, so that no registry is needed. Both are kept in $cache.
make_system() {
    local -a debian=(mmdebstrap --architectures=arm64 --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/man/*'
        --dpkgopt='path-exclude=/usr/share/locale/*')
    local packages=linux-image-cloud-arm64,zstd,systemd-sysv,udev,dbus,openssh-server,ca-certificates,curl,iproute2,iptables,procps,docker.io
    [ ! -e "$cache/complete" ] || return 0
    say "installing Debian for arm64 into $cache (some minutes, once)"
    mkdir -p "$cache"
    # Without systemd, nothing has told the kernel about the emulator.
    arch-test arm64 >/dev/null || must update-binfmts --enable qemu-aarch64
    TMPDIR=$work must "${debian[@]}" --variant=essential bookworm "$cache/image.tar" "$mirror"
    TMPDIR=$work must "${debian[@]}" --variant=apt --include="$packages,apparmor" bookworm "$cache/system.tar" "$mirror"
    touch "$cache/complete"
}

make_disk() { # PACKAGE
    local root=$work/root
    mkdir "$root"
    must tar -C "$root" --numeric-owner --xattrs -xpf "$cache/system.tar"
    ssh-keygen -q -t ed25519 -N '' -f "$work/key"
    install -D -m 0600 "$work/key.pub" "$root/root/.ssh/authorized_keys"
    cp "$1" "$root/root/pontoon.deb"
    cp "$cache/image.tar" "$root/root/"
    echo pi >"$root/etc/hostname"
    printf '127.0.0.1 localhost pi\n' >"$root/etc/hosts"
    # QEMU's resolver.
    echo 'nameserver 10.0.2.3' >"$root/etc/resolv.conf"
    printf '[Match]\nName=en* eth*\n[Network]\nDHCP=ipv4\n' >"$root/etc/systemd/network/wired.network"
    must systemctl --root "$root" enable systemd-networkd.service
    cp "$root"/boot/vmlinuz-* "$work/kernel"
    cp "$root"/boot/initrd.img-* "$work/initrd"
    must mke2fs -q -t ext4 -d "$root" "$work/disk" 12G
    rm -rf --one-file-system "$root"
}

# The machine reaches nothing, and only two of its ports are reachable, on loopback.
power_on() {
    qemu-system-aarch64 -machine virt -cpu cortex-a72 -smp 2 -m 1024 -display none -monitor none -serial "file:$work/console" \
        -kernel "$work/kernel" -initrd "$work/initrd" -append 'root=/dev/vda rw console=ttyAMA0 quiet' \
        -drive "file=$work/disk,format=raw,if=virtio" -device virtio-rng-pci -device virtio-net-pci,netdev=net,romfile= \
        -netdev "user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:$ssh_port-:22,hostfwd=tcp:127.0.0.1:$http_port-:80" </dev/null &
    qemu=$!
    until_true "the machine starts" on docker version
}

# ---- the test ----------------------------------------------------------------------------------------------------

main() {
    local package=${1:-}
    [ $# -le 1 ] || fail "usage: hack/test-arm64.sh [PACKAGE.deb]"
    [ "$(id -u)" = 0 ] || fail "this needs root, to install Debian into a folder"
    if [ -z "$package" ]; then
        PONTOON_PACKAGES=$work/release packaging/build.sh arm64
        package=$(echo "$work"/release/*_arm64.deb)
    fi
    [ "$(dpkg-deb --field "$package" Architecture)" = arm64 ] || fail "$package is not a package for arm64"
    install_tools
    make_system
    make_disk "$package"
    power_on
    must on uname -rm
    said aarch64
    say "Linux $(cat "$log") has started"

    must on 'dpkg --install pontoon.deb && docker import image.tar debian:bookworm-slim'
    must on pontoon setup --base-domain pi.test --advertise 10.0.2.15
    must on pontoon machine list
    for role in controller agent balancer; do said "^$role +pi "; done
    must on pontoon host list --output json
    said '"architecture": *"arm64"'
    say "all three roles are up"

    must on pontoon deploy /usr/share/doc/pontoon/examples/dockerfile-hello
    must serves
    must on pontoon run --app dockerfile-hello -- uname -m </dev/null
    said aarch64
    say "an app is built and served, and runs a one-off"

    power_off
    power_on
    until_true "the app is served after a power cut" serves
    until_true "the cluster takes a change" on pontoon restart --app dockerfile-hello
    must serves
    say "the app is served again after a power cut"
}

[ "${BASH_SOURCE[0]}" != "$0" ] || main "$@"
