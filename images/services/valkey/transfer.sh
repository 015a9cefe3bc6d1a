#!/bin/bash
# Exports and imports RDB files, in a one-off. An import loads the file into a server of its own. To replace keys, it
# leaves that server's files in $PONTOON_NEW_VOLUME, to which the cluster then switches. Otherwise it moves the keys
# into unused databases of the service, and swaps those into place in one transaction.
# shellcheck source=../common.sh source-path=SCRIPTDIR
. ./common.sh

export REDISCLI_AUTH=$SERVICE_PASSWORD
readonly host=server.internal folder=${PONTOON_NEW_VOLUME:-/tmp}
# An RDB file is also a log without commands. Loaded as a log, nothing that follows its keys is ignored.
readonly dump=$folder/appendonly.aof
readonly how_to_dump='make an RDB file with: redis-cli --rdb FILE'
# The key that marks a database of an import, so that the next one can remove what a crash has left.
readonly mark=pontoon:unfinished-import
# Pairs of a database of the dump and the one that holds its keys meanwhile.
pairs=()

live() { valkey-cli -e -h $host "$@" </dev/null; }
own() { env -u REDISCLI_AUTH valkey-cli -e -s /tmp/valkey.sock "$@" </dev/null; }
field() { "$1" info | tr -d '\r' | sed -n "s/^$2://p"; }         # SERVER NAME
used_databases() { "$1" info keyspace | sed -En 's/^db([0-9]+):.*/\1/p'; } # SERVER

fetch() { # OPTION...
    valkey-cli "$@" -t 20 --rdb "$dump" >/tmp/said 2>&1 </dev/null && return
    fail "cannot get an RDB file from that server: $(tail -n 2 /tmp/said | paste -s -d ' ')." \
        "If its provider forbids SYNC, download a backup there, and import that file"
}

export_dump() { # FORMAT
    fetch -h $host
    if [ "$1" = gzip ]; then gzip <"$dump"; else cat "$dump"; fi
}

store_dump() { # FIRST_BYTES
    # "REDIS" or "VALKEY".
    [[ $1 = 5245444953* || $1 = 56414c4b4559* ]] || fail "this is not an RDB file; $how_to_dump"
    cat >"$dump"
    ! LC_ALL=C grep -qazP 'aof-base\xc0\x01' <(head --bytes 256 "$dump") ||
        fail "this is only the first file of an appendonlydir, without the later writes; $how_to_dump"
    # `redis-cli --rdb -` leaves a mark of 40 digits after the last byte and the checksum.
    if [[ $(tail --bytes 49 "$dump" | od -v --address-radix=n --format=x1 | tr -d ' \n') =~ ^ff.{16}(3[0-9]|6[1-6]){40}$ ]]; then
        truncate --size -40 "$dump"
    fi
}

load_file() { with_dump store_dump; }

load_url() {
    local options=()
    read_url
    [[ $url_scheme =~ ^(redis|valkey)s?$ ]] || fail "the URL must begin with redis:// or rediss://"
    [[ $url_scheme != rediss && $url_scheme != valkeys ]] || options+=(--sni "${url_rest%%[:/]*}")
    [[ -z $url_user || $url_user = default ]] || options+=(--user "$(percent_decode "$url_user")")
    [[ ! $url_rest =~ /[1-9] ]] || echo "this copies all databases of that server, each under its own number" >&2
    (
        if [ -n "$url_password" ]; then REDISCLI_AUTH=$url_password; else unset REDISCLI_AUTH; fi
        fetch -u "$url_scheme://${url_rest%%[/?]*}" "${options[@]}"
    )
}

start_own_server() {
    local status=0
    # Files of later versions load unless they have a newer type of data.
    valkey-server --port 0 --unixsocket /tmp/valkey.sock --dir "$folder" --save '' --loglevel warning \
        --appendonly yes --aof-load-truncated no \
        --rdb-version-check relaxed --sanitize-dump-payload yes >/tmp/log 2>&1 &
    await own dbsize 2>/dev/null && return
    wait $! || status=$?
    [ $status != 137 ] || exit $status
    fail "the dump is truncated, or has data that this Valkey cannot read:" \
        "$(sed -En '/overcommit/d; s/(\. You can|: make a backup).*//; s/^[0-9].* # //p' /tmp/log | head -n 2 |
            paste -s -d ' ')." "If you can, $how_to_dump"
}

# A server goes on after a command of its log has failed.
check_commands() {
    ! grep -q -m 1 'CRITICAL' /tmp/log || fail "a command after the file's keys has failed; $how_to_dump"
}

check_memory() { # BYTES_OF_KEYS_THAT_STAY
    local limit needed
    limit=$(field live maxmemory)
    needed=$(($1 + $(field own used_memory)))
    ((limit == 0 || needed < limit)) ||
        fail "the keys need $((needed >> 20))M, and the limit is $((limit >> 20))M." \
            "Add memory with: pontoon scale --memory $((needed * 2 >> 20))M --app ${PONTOON_APP:-SERVICE}"
}

drop_staging() {
    local number
    for number in $(used_databases live); do
        [ "$(live -n "$number" exists $mark)" = 0 ] || live -n "$number" flushdb sync >/dev/null
    done
}

choose_staging() {
    local taken number spare=15
    taken=$(used_databases live && used_databases own && live client list | sed -E 's/.* db=([0-9]+) .*/\1/')
    for number in $(used_databases own); do
        while grep -qx -- $spare <<<"$taken"; do spare=$((spare - 1)); done
        ((spare >= 0)) || fail "each database of the dump needs an unused one meanwhile, and Valkey has only 16"
        pairs+=("$number" $((spare--)))
    done
}

# MIGRATE keeps types, expiry times and the groups of streams. In Lua, a key may have any bytes.
move_keys() { # FROM TO
    live -n "$2" set $mark 1 >/dev/null
    own -n "$1" eval "
        local cursor = '0'
        repeat
            local page = redis.call('scan', cursor, 'count', 500)
            cursor = page[1]
            if #page[2] > 0 then
                redis.call('migrate', '$host', 6379, '', ARGV[1], 60000, 'auth', ARGV[2], 'keys', unpack(page[2]))
            end
        until cursor == '0'" 0 "$2" "$SERVICE_PASSWORD" >/dev/null
}

# The server must be the one that has got all keys, and must not have evicted any.
swap() { # replace|if-empty RUN_ID EVICTED
    live eval "
        local info, staging = redis.call('info'), {}
        if not (info:find('run_id:$2') and info:find('evicted_keys:$3\\r')) then
            return redis.error_reply('the server has restarted or run out of memory meanwhile; try again')
        end
        for i = 2, #ARGV, 2 do staging[ARGV[i]] = true end
        for number in info:gmatch('\\ndb(%d+):') do
            if not staging[number] then
                if '$1' ~= 'replace' then return redis.error_reply('an app has written meanwhile; add --replace') end
                redis.call('select', number)
                redis.call('flushdb', 'async')
            end
        end
        for i = 1, #ARGV, 2 do
            redis.call('select', ARGV[i + 1])
            redis.call('del', '$mark')
            redis.call('swapdb', ARGV[i], ARGV[i + 1])
        end" 0 "${pairs[@]}" >/dev/null
}

copy_functions() {
    [ "$(field own number_of_libraries)" != 0 ] || return 0
    own -D '' function dump | valkey-cli -e -h $host -X dump function restore dump replace >/dev/null ||
        fail "the keys are imported, but not the dump's functions; load them with FUNCTION LOAD"
}

is_rewritten() { [ "$(field own aof_rewrite_in_progress)$(field own aof_rewrite_scheduled)" = 00 ]; }

fill_new_volume() { # LOADER
    "$1"
    start_own_server
    check_commands
    check_memory 0
    # In this version's format, which the service can read.
    own bgrewriteaof >/dev/null
    await is_rewritten
    [ "$(field own aof_last_bgrewrite_status)" = ok ] || fail "the keys could not be written: $(tail -n 1 /tmp/log)"
    own shutdown
    wait $!
    [ ! -e /data/settings.conf ] || cp /data/settings.conf "$folder"
    sync --file-system "$folder"
}

import() { # replace|if-empty LOADER
    local run evicted i
    if [ -n "${PONTOON_NEW_VOLUME:-}" ]; then
        fill_new_volume "$2"
        return
    fi
    drop_staging
    [ "$1" = replace ] || [ -z "$(used_databases live)" ] ||
        fail "the database is not empty, so nothing was imported; add --replace to replace all of its data"
    trap drop_staging EXIT
    "$2"
    start_own_server
    check_commands
    own config set appendonly no >/dev/null
    check_memory "$(field live used_memory)"
    choose_staging
    run=$(field live run_id) evicted=$(field live evicted_keys)
    for ((i = 0; i < ${#pairs[@]}; i += 2)); do move_keys "${pairs[@]:i:2}"; done
    swap "$1" "$run" "$evicted"
    copy_functions
}

case $1 in
    export) export_dump "$2" ;;
    import) import "$2" load_file ;;
    copy) import "$2" load_url ;;
esac
