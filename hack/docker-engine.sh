#!/usr/bin/env bash
# Makes a Docker engine answer: starts the one that is installed, or installs Debian's first. It never replaces,
# reconfigures or restarts an engine. Exits with 1, and says why, if none answers in the end.
set -euo pipefail

readonly log=${PONTOON_ENGINE_LOG:-/var/log/docker.log}
# An engine that was killed first cleans up after its containers.
readonly start_seconds=${PONTOON_ENGINE_SECONDS:-90}
readonly docker_default_mtu=1500

say() { printf 'setup: %s\n' "$*"; }
give_up() { say "$*"; exit 1; }
has() { command -v "$1" >/dev/null; }
answers() { timeout 20 docker version >/dev/null 2>&1; }
is_running() { pidof dockerd >/dev/null; }

as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}

# Prints the setting that sends the client to another engine than the system's, if there is one.
other_engine() {
    local context
    case ${DOCKER_HOST:-} in
        '') ;;
        unix:///var/run/docker.sock | unix:///run/docker.sock) return ;;
        *) echo "DOCKER_HOST=$DOCKER_HOST"; return ;;
    esac
    context=${DOCKER_CONTEXT:-$(docker context inspect --format '{{.Name}}' 2>/dev/null || true)}
    [ "${context:-default}" = default ] || echo "the context $context"
}

apt_install() { # PACKAGE…
    # Without --no-remove, apt would remove Docker's own packages or Podman's, which conflict with Debian's.
    as_root env DEBIAN_FRONTEND=noninteractive \
        apt-get install -qq --yes --no-install-recommends --no-remove "$@" >/dev/null
}

install_engine() {
    has apt-get || give_up "there is no Docker engine, and no apt-get to install one; install Docker 20.10 or later"
    say "no Docker engine is installed; installing the package docker.io"
    as_root apt-get update -qq || give_up "cannot install Docker, because apt-get update failed"
    apt_install docker.io iptables || give_up "cannot install docker.io; apt-get says why above"
    # Since Debian 13 the client is a package of its own.
    has docker || apt_install docker-cli || give_up "cannot install docker-cli; apt-get says why above"
}

# On a link with small packets, downloads in containers hang unless Docker's bridge has the same MTU.
mtu_option() {
    local device mtu
    ! grep -qs '"mtu"' /etc/docker/daemon.json || return 0
    device=$(awk '$2 == "00000000" { print $1; exit }' /proc/net/route)
    mtu=$(cat "/sys/class/net/$device/mtu" 2>/dev/null) || return 0
    [ "$mtu" -ge $docker_default_mtu ] || echo "--mtu=$mtu"
}

# The daemon outlives this script, so it must hold none of the caller's locks, pipes or folders.
detach() { # COMMAND…
    as_root python3 -c '
import subprocess, sys
with open(sys.argv[1], "a") as log:
    subprocess.Popen(sys.argv[2:], cwd="/", stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
' "$log" "$@"
}

start_engine() {
    local mtu
    if systemctl show-environment >/dev/null 2>&1; then
        say "starting the Docker engine with systemctl"
        as_root timeout "$start_seconds" systemctl start docker ||
            give_up "the Docker engine did not start; journalctl -u docker says why"
    elif grep -qs '^DOCKER_OPTS=' /etc/default/docker; then
        say "starting the Docker engine with its init script"
        detach service docker start
    else
        mtu=$(mtu_option)
        say "starting dockerd${mtu:+ $mtu}, with its log in $log; to stop it, run as root: kill \$(cat /run/docker.pid)"
        detach dockerd ${mtu:+"$mtu"}
    fi
}

wait_for_engine() {
    local deadline=$((SECONDS + start_seconds)) error
    until error=$(timeout 20 docker version 2>&1); do
        [[ $error != *'permission denied'* ]] ||
            give_up "you may not use the Docker engine; run 'sudo adduser $(id -un) docker', and log in again"
        sleep 1
        is_running || give_up "the Docker engine has exited; $log or journalctl -u docker says why"
        [ $SECONDS -lt $deadline ] || give_up "the Docker engine runs, but has not answered within $start_seconds s"
    done
    say "the Docker engine answers"
}

! answers || exit 0
other=$(other_engine)
[ -z "$other" ] || give_up "the Docker engine of $other does not answer; start it, or switch to the local engine"
if ! is_running; then
    [ ! -e /snap/bin/docker ] || give_up "Docker is installed as a snap, and is stopped; run 'sudo snap start docker'"
    as_root true 2>/dev/null || give_up "no Docker engine runs, and only root can start one; run hack/setup.sh as root"
    has dockerd || install_engine
    # With systemd, the package has started it.
    is_running || start_engine
fi
has docker || give_up "the Docker engine runs, but its client is missing; install the package docker-cli"
wait_for_engine
