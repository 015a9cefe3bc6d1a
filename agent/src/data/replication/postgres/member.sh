# shellcheck shell=bash
# The functions that the agent calls in the container of a member. It brings them along, because the first member may be a service of
# an earlier version. A function that fails ends the shell.
set -euo pipefail
version=${PONTOON_POSTGRES_VERSION:-$(echo /usr/lib/postgresql/*/bin/postgres | cut -d/ -f5)}
PATH=/usr/lib/postgresql/$version/bin:$PATH
export PGDATA=/data/postgres PGPASSFILE=/tmp/member.pgpass PGCONNECT_TIMEOUT=3
unset PGPASSWORD

# The container's main process has this open once it waits for a start; see member.sh of the recipe.
readonly trigger=/tmp/member.fifo
readonly auto=$PGDATA/postgresql.auto.conf
readonly segment_bytes=$((16 << 20))
# Such a connection can run queries, and does not count against max_connections.
readonly walsender=replication=database
# For pg_rewind, which needs ordinary connections: one for each standby, and one to spare.
readonly reserved_connections=3

attach() {
    [ -n "${PONTOON_MEMBER:-}" ] || return 0
    until [ -p $trigger ]; do sleep 0.05; done
    : >$trigger
}

# Without this note, the member only waits for an election after a crash.
note_served() { store /data/served "$1" 2>/dev/null || true; }

# Prints t if it has been a primary ever since it served in this epoch.
has_served() { # EPOCH
    [ -e $PGDATA/standby.signal ] || [ "$(cat /data/served 2>/dev/null)" != "$(printf '%020d' "$1")" ] || echo t
}

# Prints t if it was last told to replicate in this epoch.
follows() { # EPOCH
    ! grep -qsx "pontoon.epoch = '$1'" /tmp/member.conf || echo t
}

set_password() { (umask 077 && printf '*:*:*:*:%s\n' "$1" >$PGPASSFILE); }

data() {
    if [ ! -s $PGDATA/global/pg_control ]; then echo missing
    elif [ -e /data/rewinding ]; then echo damaged
    elif [ -e /data/incomplete ]; then echo incomplete
    else echo whole; fi
}

# Sets $pid, and fails if the server does not run.
find_server() {
    local file=$PGDATA/postmaster.pid
    [ -z "${PONTOON_MEMBER:-}" ] || file=/tmp/member.pid
    { read -r pid <$file && kill -0 "$pid"; } 2>/dev/null
}

status() {
    if ! find_server; then echo stopped
    elif ! pg_isready --quiet --host /tmp --username postgres; then echo starting
    else rm -f /data/incomplete && echo ready; fi
}

reload() { ! find_server || [ ! -e $PGDATA/postmaster.pid ] || kill -HUP "$pid"; }

configure() { # LINES
    printf %s "$1" >/tmp/member.conf.new
    mv /tmp/member.conf.new /tmp/member.conf
    grep -q member.conf /tmp/pontoon.conf || echo "include '/tmp/member.conf'" >>/tmp/pontoon.conf
    reload
}

# ALTER SYSTEM must not tell a standby where to replicate from.
without_ours() { sed -E '/^(primary_|recovery_|restore_command|synchronous_standby_names|wal_retrieve_retry_interval)/d'; }

replace_settings() {
    without_ours >$auto.new
    sync $auto.new
    mv $auto.new $auto
}

write_settings() { # BASE64
    base64 --decode <<<"$1" | replace_settings
    reload
}

fetch_settings() { # PRIMARY
    local text
    text=$(psql -XAtc "SELECT encode(pg_read_binary_file('postgresql.auto.conf'), 'base64') WHERE NOT pg_is_in_recovery()" "$1 $walsender" 2>/dev/null) || return 0
    [ -z "$text" ] || write_settings "$text"
}

# A standby does not start with less of these than its primary had.
limits() { # OPTION...
    local control pair name theirs own
    control=$(LC_ALL=C pg_controldata)
    for pair in max_connections max_worker_processes max_wal_senders max_prepared_transactions:max_prepared_xacts \
        max_locks_per_transaction:max_locks_per_xact; do
        name=${pair%:*}
        [[ $control =~ ${pair#*:}\ setting:\ +([0-9]+) ]]
        theirs=${BASH_REMATCH[1]} own=$(postgres -C "$name" "$@")
        [ "$own" -ge "$theirs" ] || echo "--$name=$theirs"
    done
}

# Prints the settings that it starts without, as `unusable_settings` does. They stay in their file, since that is the primary's.
start() { # standby|primary [OPTION]
    local file level reserved slots unusable name options
    # The newest timeline must not be one that reserve_timeline has skipped.
    for file in $(find $PGDATA/pg_wal -maxdepth 1 -name '*.history' | sort -r); do
        [ ! -s "$file" ] || break
        rm "$file"
    done
    [ "$(without_ours <$auto)" = "$(<$auto)" ] || replace_settings <$auto
    [ "$1" = primary ] || { touch $PGDATA/standby.signal && sync $PGDATA; }
    rm -f $PGDATA/postmaster.pid /{tmp,data}/.s.PGSQL.* /tmp/member.pid
    # A single server may have been stopped while it deleted a slot. PostgreSQL does not start with half of one.
    find $PGDATA/pg_replslot -mindepth 1 -maxdepth 1 -type d -empty -delete
    level=$(postgres -C wal_level) slots=$(postgres -C max_replication_slots)
    # Options win over ALTER SYSTEM. After a crash, commits that no standby has would be visible, so the agent restarts it.
    options=("${@:2}" --synchronous_commit=on --fsync=on --full_page_writes=on
        "--wal_level=${level/minimal/replica}" --hot_standby=on --restart_after_crash=off --port=5432 '--listen_addresses=*'
        '--unix_socket_directories=/tmp, /data' "--max_replication_slots=$((slots > 10 ? slots : 10))"
        --wal_keep_size=512MB --wal_sender_timeout=30s --wal_receiver_timeout=30s)
    if ((version >= 16)); then
        reserved=$(postgres -C reserved_connections)
        options+=("--reserved_connections=$((reserved > reserved_connections ? reserved : reserved_connections))")
    fi
    unusable=$(unusable_settings "${options[@]}")
    while read -r name _ && [ -n "$name" ]; do options+=("--$name=$(default_of "$name")"); done <<<"$unusable"
    { printf '%s\n' "${options[@]}" && limits "${options[@]}"; } >/tmp/member.options
    echo "$unusable"
    echo >$trigger
    until [ -s /tmp/member.pid ]; do sleep 0.01; done
}

await_exit() { # SECONDS
    local tries=$(($1 * 100))
    while find_server; do
        ((tries-- > 0)) || return 1
        sleep 0.01
    done
}

stop() { # SIGNAL
    local signal process
    for signal in "$1" QUIT; do
        find_server || return 0
        kill "-$signal" "$pid" || true
        ! await_exit 4 || return 0
    done
    for process in /proc/[0-9]*; do
        [ "$(cat "$process/comm" 2>/dev/null)" != postgres ] || kill -KILL "${process#/proc/}" || true
    done
    await_exit 4
}

timelines() {
    local own newest
    own=$(psql -XAtc IDENTIFY_SYSTEM 'host=/tmp user=postgres dbname=postgres replication=database' | cut -d '|' -f 2)
    newest=$(find $PGDATA/pg_wal -maxdepth 1 -name '*.history' -printf '%f\n' | sort | tail -n 1)
    newest=${newest%.history}
    echo "$own $((16#${newest:-1} > own ? 16#${newest:-1} : own))"
}

# PostgreSQL takes the first number without a history file, and its standbys ask for the file of every number on the way.
reserve_timeline() { # NUMBER
    local number file
    for ((number = 2; number < $1; number++)); do
        printf -v file '%s/pg_wal/%08X.history' $PGDATA $number
        [ -e "$file" ] || : >"$file"
    done
}

# Prints t if it is, and otherwise nothing or why it cannot connect.
is_expected() { # PRIMARY SLOT
    psql -XAtc "SELECT NOT pg_is_in_recovery() FROM pg_replication_slots WHERE slot_name = '$2'" "$1 $walsender" 2>&1 || true
}

copy() { # PRIMARY SLOT
    rm -rf $PGDATA.new
    pg_basebackup --dbname "$1" --pgdata $PGDATA.new --slot "$2" --checkpoint fast --no-manifest --no-password
    touch /data/incomplete
    mv $PGDATA.new $PGDATA
    sync /data
}

wal_file() { # TIMELINE SEGMENT
    printf '%s/pg_wal/%08X%08X%08X' $PGDATA "$1" $(($2 >> 8)) $(($2 & 255))
}

# Clears the length of the record after the last whole one. If its beginning fills the file, PostgreSQL asks each later
# primary for the rest, and pg_rewind finds nothing to undo.
drop_unfinished_record() { # TIMELINE END
    local file
    file=$(wal_file "$1" $(($2 / segment_bytes)))
    [ -e "$file" ] || return 0
    dd if=/dev/zero of="$file" bs=1 count=4 seek=$(($2 % segment_bytes)) conv=notrunc,fsync status=none
}

# Keeps the WAL that a rewind is about to remove, for pg_waldump: at most 16 files, and only those of the last rewind.
set_aside() { # TIMELINE FROM TO
    local segment first=$(($2 / segment_bytes))
    rm -rf /data/diverged
    mkdir /data/diverged || return 0
    for ((segment = first; segment <= $3 / segment_bytes && segment < first + 16; segment++)); do
        cp "$(wal_file "$1" $segment)" /data/diverged/ || true
    done
}

# Prints why it failed.
rewind() { # PRIMARY
    local said
    touch /data/rewinding
    sync /data
    if said=$(LC_ALL=C pg_rewind --target-pgdata $PGDATA --source-server "$1" --progress --no-ensure-shutdown 2>&1); then
        mv /data/rewinding /data/incomplete
    else
        # It says this before it changes the first file.
        [[ $said == *'need to copy'* ]] || rm /data/rewinding
        echo "pg_rewind failed: $(grep -v '^$' <<<"$said" | tail -n 2 | paste -s -d ' ' | cut -c 1-300)"
    fi
    sync /data
}

# Prints why it failed.
accounts() {
    local said
    said=$(cd /app && PGOPTIONS='-c synchronous_commit=local' timeout 30 bash service.sh accounts 2>&1) || echo "failed: ${said: -300}"
}
