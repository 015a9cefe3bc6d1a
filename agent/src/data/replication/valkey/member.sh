# shellcheck shell=bash
# The functions that the agent calls in a member of a Valkey service, besides those of epochs.sh.

# It also answers while it loads its data.
attach() { until valkey-cli ping >/dev/null 2>&1; do sleep 0.05; done; }

# Prints the timeline that its files are a copy of, and 1 if it was the primary there; nothing if it has no whole copy.
origin() {
    local number
    [ -s /data/timeline ] || return 0
    number=$((10#$(</data/timeline)))
    echo "$((number / 2)) $((number % 2))"
}

# The log comes first, since a higher timeline wins elections. A rewrite may remove a part of the log meanwhile.
note_origin() { # TIMELINE IS_PRIMARY
    wait
    sync /data/appendonlydir/*.incr.aof 2>/dev/null || true
    store /data/progress 0
    store /data/timeline $(($1 * 2 + $2))
}

# In the background, since a busy disk must not delay the pause of writes.
note_progress() { store /data/progress "$1" >/dev/null 2>&1 & } # OFFSET

progress() { cat /data/progress 2>/dev/null || true; }

# Prints the last timeline that it was told to follow, and its replication id before that.
followed() { cat /dev/shm/pontoon-followed 2>/dev/null || true; }

note_followed() { [[ $(followed) = "$1 "* ]] || echo "$*" >/dev/shm/pontoon-followed; } # TIMELINE REPLICATION_ID

note_promoted() { echo "$*" >/tmp/promoted; } # EPOCH RUN_ID

# Prints t if this process of the server has become the primary in this epoch.
was_promoted() { [ "$(cat /tmp/promoted 2>/dev/null)" != "$*" ] || echo t; } # EPOCH RUN_ID

# The same for any epoch.
has_led() { [[ $(cat /tmp/promoted 2>/dev/null) != *" $1" ]] || echo t; } # RUN_ID

# The health check repeats it.
copy_settings() { (cd /app && bash service.sh copy-settings) >/dev/null 2>&1 || true; }
