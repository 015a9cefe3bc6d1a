#!/bin/bash
# Valkey, which speaks the protocol of Redis. A single server syncs its log of writes every second.
# shellcheck source=../common.sh source-path=SCRIPTDIR
. ./common.sh

export REDISCLI_AUTH=$SERVICE_PASSWORD
# The lines of the configuration that the user has changed with CONFIG SET or ACL SETUSER.
readonly settings=/data/settings.conf
# In a dump, they follow this line. Programs that read RDB files ignore what comes after their end.
readonly separator='# Settings of this service:'
# The settings without which this script, the apps or a standby could not reach the server or its data.
own='dir|port|bind|requirepass|appendonly|appenddirname|dbfilename|replicaof|slaveof|(primary|master)(user|auth)'
# Valkey 8 answers WAITAOF before it has synced, unless it syncs every write. So a member does, whatever the settings of
# the single server were.
[ -z "${PONTOON_MEMBER:-}" ] || own+='|appendfsync'
readonly own+='|(replica|slave)-(announce-ip|read-only)|repl-diskless-load|client-output-buffer-limit replica'
readonly own_users='user (default |pontoon_)'
# Above it, the server refuses writes. The rest is for the copy that it forks to save its data.
readonly usual_mb=$(($(memory_mb) * 2 / 3))

digest() { echo "#$(printf %s "$1" | sha256sum | cut -c1-64)"; }

# As CONFIG REWRITE writes it.
size() { if (($1 % 1024)); then echo "$1mb"; else echo "$(($1 / 1024))gb"; fi; } # MIB

serve() {
    local reader previous=${SERVICE_PREVIOUS_PASSWORD:-}
    reader="$(digest "$(reader_password "$SERVICE_PASSWORD")") ${previous:+$(digest "$(reader_password "$previous")")}"
    cat >/tmp/defaults.conf <<EOF
dir /data
save ""
maxmemory $(size $usual_mb)
# Tells a standby, which may have another size, that nobody has chosen this limit.
user pontoon_usual_$((usual_mb << 20)) off
# A standby that is cut off must not take the rest.
client-output-buffer-limit replica $((usual_mb / 3))mb 0 0
repl-diskless-sync-delay 0
user default on $(digest "$SERVICE_PASSWORD") ${SERVICE_PREVIOUS_PASSWORD:+$(digest "$SERVICE_PREVIOUS_PASSWORD")} ~* &* +@all
user pontoon_read on $reader ~* +@read +@connection +@transaction -@admin +info
EOF
    touch $settings
    cat /tmp/defaults.conf $settings >/tmp/valkey.conf
    exec setsid valkey-server /tmp/valkey.conf "$@"
}

trailing_zeros() { { tail --bytes 1M "$1" | tr -c '\0' '\n'; echo; } | tail -n 1 | tr -d '\n' | wc --bytes; } # FILE

# After a power loss, the log can end in zeros where its last writes have not reached the disk. Valkey refuses such a
# log, but not one that ends within a command. Every whole command ends in a line feed, so none of those is touched.
trim_log() {
    local manifest=/data/appendonlydir/appendonly.aof.manifest log zeros
    [ -f $manifest ] || return 0
    log=/data/appendonlydir/$(sed -n 's/^file \([^ ]*\) .*type i.*/\1/p' $manifest | tail -n 1)
    [ -f "$log" ] || return 0
    while zeros=$(trailing_zeros "$log") && ((zeros > 0)); do
        echo "removing $zeros zero bytes from the end of $log; a power loss leaves those"
        truncate --size "-$zeros" "$log"
    done
}

# Valkey forgets them when it stops.
save_settings() (
    local now
    exec 8</tmp/defaults.conf
    flock --wait 10 8
    now=$({ valkey-cli -e config get '*'; valkey-cli -e acl list; } | sort | sha256sum)
    # A rewrite is logged, so it is only done after a change.
    [ "$now" != "$(cat /tmp/saved 2>/dev/null)" ] || return 0
    valkey-cli -e config rewrite >/dev/null
    { grep -vE "^($|#|$own_users|($own) )" /tmp/valkey.conf | grep -vxFf /tmp/defaults.conf || true; } |
        replace_file $settings
    echo "$now" >/tmp/saved
)

# Prints one line for each setting and user that a standby takes over.
shared_settings() { # CLIENT...
    "$@" -e config get '*' | paste -d ' ' - - | grep -vE "^($own|client-output-buffer-limit) " && "$@" -e acl list
}

# Valkey replicates neither settings nor users.
copy_settings() {
    local host port user password theirs usual name value
    read -r host port < <(valkey-cli config get replicaof | tail -n 1)
    [[ $host = *.internal ]] || return 0
    user=$(valkey-cli config get primaryuser | tail -n 1) password=$(valkey-cli config get primaryauth | tail -n 1)
    theirs=$(REDISCLI_AUTH=$password shared_settings timeout 2 valkey-cli -h "$host" -p "$port" --user "$user")
    usual=$(sed -n 's/^user pontoon_usual_\([0-9]*\).*/\1/p' <<<"$theirs")
    theirs=$(sed -E "/^$own_users/d; s/^maxmemory $usual\$/maxmemory $((usual_mb << 20))/" <<<"$theirs")
    valkey-cli acl list | sed -E "/^$own_users/d" | while read -r _ name _; do
        grep -qF "user $name " <<<"$theirs" || valkey-cli acl deluser "$name"
    done
    comm -13 <(shared_settings valkey-cli | sort) <(sort <<<"$theirs") | while read -r name value; do
        if [ "$name" = user ]; then
            printf %s "${value/ / reset }" | xargs --delimiter ' ' valkey-cli acl setuser
        else
            valkey-cli config set "$name" "$value"
        fi
    done
}

check() { [ "$(valkey-cli ping)" = PONG ]; }
reports() { [[ $(valkey-cli info persistence) == *$1* ]]; }

case $1 in
    serve)
        lock_volume
        trim_log
        # The agent gives a member its role (agent/src/data/replication/valkey), and trusts only files with a timeline.
        if [ -n "${PONTOON_MEMBER:-}" ]; then
            [ -s /data/appendonlydir/appendonly.aof.manifest ] || rm -f /data/timeline
            save_at_stop serve --appendonly yes --appendfsync "${APPENDFSYNC:-always}" --replicaof 127.0.0.1 1
        else
            rm -f /data/epoch
            save_at_stop serve --appendonly yes
        fi
        ;;
    check)
        # The agent watches the server of a member, which loads data after each whole copy.
        if [ -z "${PONTOON_MEMBER:-}" ]; then check; else bash service.sh copy-settings >/dev/null 2>&1 || true; fi
        # For the case of a crash. A full disk is no reason to fail.
        bash service.sh save || true
        ;;
    save) save_settings ;;
    copy-settings) copy_settings ;;
    connect)
        status=0
        REDISCLI_HISTFILE=/tmp/history valkey-cli "${@:2}" || status=$?
        bash service.sh save 2>/dev/null || true
        exit $status
        ;;
    dump)
        save_settings
        valkey-cli --rdb -
        printf '\n%s\n%s\n' "$separator" "$(base64 --wrap 0 $settings)"
        ;;
    restore)
        if tail -n 2 "$PONTOON_DUMP" | sed 2d | cmp --silent - <(echo "$separator"); then
            tail -n 1 "$PONTOON_DUMP" | base64 --decode >$settings
        fi
        # With its log switched on, it would ignore the dump and start empty.
        cp "$PONTOON_DUMP" /data/dump.rdb
        serve --appendonly no &
        await check
        valkey-cli config set appendonly yes
        await reports aof_rewrite_scheduled:0
        await reports aof_rewrite_in_progress:0
        reports aof_enabled:1
        reports aof_last_bgrewrite_status:ok
        kill $!
        wait $!
        rm /data/dump.rdb
        sync --file-system /data
        ;;
esac
