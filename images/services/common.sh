# shellcheck shell=bash
# Shared by the services, each of which gets a copy beside its service.sh.
set -euo pipefail

# Held until the server ends. The PID files of databases do not work across containers.
lock_volume() {
    exec 9</data
    flock --wait 60 9 || { echo "another server is using this volume" >&2; exit 1; }
}

# The servo's memory limit in MiB, or the default of 256 if the kernel enforces none.
memory_mb() {
    local bytes
    bytes=$(cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null || true)
    if [[ $bytes =~ ^[0-9]{1,13}$ ]]; then echo $((bytes >> 20)); else echo 256; fi
}

# Repeats a command until it succeeds. Fails if the server in the background ends first.
await() {
    until "$@" >/dev/null 2>&1; do
        kill -0 $!
        sleep 0.2
    done
}
