#!/bin/bash
# Valkey, which speaks the protocol of Redis. It syncs its log of writes every second.
# shellcheck source=../common.sh source-path=SCRIPTDIR
. ./common.sh

export REDISCLI_AUTH=$SERVICE_PASSWORD

serve() {
    # Above maxmemory it refuses writes. The rest is for the copy that it forks to save its data.
    cat >/tmp/valkey.conf <<EOF
dir /data
save ""
maxmemory $(($(memory_mb) * 2 / 3))mb
repl-diskless-sync-delay 0
user default on #$(printf %s "$SERVICE_PASSWORD" | sha256sum | cut -c1-64) ~* &* +@all
EOF
    exec valkey-server /tmp/valkey.conf "$@"
}

check() { [ "$(valkey-cli ping)" = PONG ]; }
reports() { [[ $(valkey-cli info persistence) == *$1* ]]; }

case $1 in
    serve)
        lock_volume
        serve --appendonly yes
        ;;
    check) check ;;
    connect) REDISCLI_HISTFILE=/tmp/history exec valkey-cli "${@:2}" ;;
    dump) exec valkey-cli --rdb - ;;
    restore)
        # With its log switched on, it would ignore the dump and start empty.
        cp "$PONTOON_DUMP" /data/dump.rdb
        serve &
        await check
        valkey-cli config set appendonly yes
        await reports aof_rewrite_scheduled:0
        await reports aof_rewrite_in_progress:0
        reports aof_enabled:1
        reports aof_last_bgrewrite_status:ok
        kill $!
        wait $!
        rm /data/dump.rdb
        ;;
esac
