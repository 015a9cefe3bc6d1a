# shellcheck shell=bash
# The functions that the agent calls in a member of any kind. A function that fails ends the shell.
set -euo pipefail

stored_epoch() {
    local epoch
    epoch=$(cat /data/epoch 2>/dev/null) || true
    echo "${epoch:-0}"
}

# In place, which also works on a full disk.
store() { # FILE EPOCH
    printf '%020d' "$2" | dd of="$1" conv=notrunc,fsync status=none
    sync /data
}

store_epoch() { store /data/epoch "$1"; }

# The last suspension after which it has waited for a standby again. An order to commit alone must be of a later one.
resumed() { cat /data/resumed 2>/dev/null || echo 0; }

note_resumed() { store /data/resumed "$1"; }

# The mark is in memory, so it outlives the agent, but no reboot.
note_checked() { : >/dev/shm/pontoon-checked; }

is_checked() { [ ! -e /dev/shm/pontoon-checked ] || echo t; }

# How many processes of this container the kernel has killed for lack of memory.
memory_kills() {
    cat /sys/fs/cgroup/memory.events /sys/fs/cgroup/memory/memory.oom_control 2>/dev/null |
        awk '$1 == "oom_kill" { n = $2 } END { print n + 0 }' || true
}
