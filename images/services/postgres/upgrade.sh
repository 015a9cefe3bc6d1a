#!/bin/bash
# Upgrades a copy of the running server to another major version (docs/decisions/0069). It runs in a servo of its own,
# whose /data is empty. The server's volume is at /old, and its data is only read.
# shellcheck source=postgres.sh source-path=SCRIPTDIR
. ./postgres.sh
# shellcheck source=settings.sh source-path=SCRIPTDIR
. ./settings.sh

readonly live=/old/postgres copy=/data/former log=/tmp/upgrade.log
old_version=$(<$live/PG_VERSION)
readonly old_version old_bin=/usr/lib/postgresql/$old_version/bin
# Neither server may act as the original would, or wait for its standbys.
readonly private="-c listen_addresses= -c ssl=off -c archive_mode=off -c synchronous_standby_names= \
-c max_worker_processes=0 -c max_logical_replication_workers=0 -c logging_collector=off -c log_destination=stderr"
# What must stay free beside the copy, in KiB: the agent's reserve, and room for WAL.
readonly spare_kib=$((1536 << 10))
export PGOPTIONS=$for_upkeep

on_live() { sql --host /old "$@"; }

control() { # FIELD
    LC_ALL=C "$old_bin/pg_controldata" $live | sed -n "s/^$1: *//p"
}

start() { # BIN FOLDER OPTION...
    "$1/pg_ctl" start --silent --pgdata "$2" --log $log --options "$private -c port=5432 ${*:3}" >/dev/null 2>&1 ||
        fail "the copy does not start: $(grep -E 'FATAL|PANIC' $log | tail -n 1)"
}

# ---- while the server runs ---------------------------------------------------------------------------

create_new_cluster() {
    local checksums=(--data-checksums)
    if [ "$(control 'Data page checksum version')" = 0 ]; then
        if ((version >= 18)); then checksums=(--no-data-checksums); else checksums=(); fi
    fi
    initdb --username postgres --auth trust --no-instructions "${checksums[@]}" >/dev/null
    cp $live/*.conf "$PGDATA"
}

missing_extensions() {
    local name
    sql -c 'SELECT extname FROM pg_extension' | while read -r name; do
        [ -n "$(find /usr/{lib,share}/postgresql -path "*/$version/*" -name "$name.control")" ] ||
            echo "PostgreSQL $version has no extension $name, so drop it in the database $PGDATABASE"
    done
}

# The upgrade copies them, but no standby has their rows.
unlogged_tables() {
    sql <<'SQL'
SELECT format('the switchover to a new standby would empty the unlogged table %s in the database %I, so run ALTER TABLE %1$s SET LOGGED',
    oid::regclass, current_database()) FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r'
SQL
}

# Those that show without a copy. pg_upgrade finds the others.
obstacles() {
    local name reason free
    on_live <<'SQL'
SELECT format('the replication slot %I would be lost, so drop it', slot_name) FROM pg_replication_slots
    WHERE slot_name !~ '^(pontoon_|standby$)' AND NOT temporary
UNION ALL SELECT format('the subscription %I could miss changes, so drop it', subname) FROM pg_subscription
UNION ALL SELECT format('the tablespace %I cannot be copied, so drop it', spcname) FROM pg_tablespace WHERE oid >= 16384
UNION ALL SELECT format('the transaction %L is prepared, so commit it', gid) FROM pg_prepared_xacts
SQL
    PGHOST=/old in_each_database missing_extensions
    # Only members have this file.
    [ ! -e /old/epoch ] || PGHOST=/old in_each_database unlogged_tables
    # shellcheck disable=SC2119 # no options
    unusable_settings | while read -r name reason; do
        echo "PostgreSQL $version does not start with the setting $name ($reason), so run ALTER SYSTEM RESET $name"
    done
    free=$(df --output=avail /data | tail -n 1)
    ((free > size_kib + spare_kib)) ||
        echo "it needs $(((size_kib + spare_kib) >> 10))M of free disk space, and its host has $((free >> 10))M"
}

catch_up() {
    local end deadline=$((SECONDS + 1800))
    end=$(on_live -c 'SELECT pg_current_wal_flush_lsn()')
    until [ "$(on_live -c "SELECT bool_or(replay_lsn >= '$end') FROM pg_stat_replication
        WHERE application_name = 'pontoon_upgrade'")" = t ]; do
        if ((SECONDS > deadline)) || [ ! -e $copy/postmaster.pid ] || grep -q 'has already been removed' $log ||
            ! pg_isready --quiet --host /old; then
            fail "the copy cannot follow the server: $(tail -n 1 $log)"
        fi
        sleep 0.2
    done
}

# Makes the copy, as a standby. Temporary slots hold its WAL, so nothing is left on the server after a failure.
follow() {
    PGHOST=/old allow_local_replication $live
    exec 7> >(on_live --output /dev/null)
    echo "SELECT pg_create_physical_replication_slot('pontoon_upgrade_' || pg_backend_pid(), true, true);" >&7
    "$old_bin/pg_basebackup" --host /old --pgdata $copy --checkpoint fast --no-manifest
    touch $copy/standby.signal
    start "$old_bin" $copy -c hot_standby=off -c wal_receiver_create_temp_slot=on -c primary_slot_name= \
        -c wal_receiver_status_interval=1 -c recovery_min_apply_delay=0 \
        "-c primary_conninfo='host=/old user=postgres application_name=pontoon_upgrade'" 7>&-
    catch_up
    exec 7>&-
    # So that little is left to write during the pause.
    on_live -c CHECKPOINT
    sync --file-system /data
    catch_up
}

explain_switchover() {
    [ "$(on_live -c 'SELECT pg_is_in_recovery()' 2>/dev/null)" != t ] ||
        echo "The server has become a standby meanwhile; try again" >&2
}

prepare() {
    local found
    trap explain_switchover EXIT
    configure
    # Both versions read this file.
    sed -i /^extension_destdir/d /tmp/pontoon.conf
    # Files that a user has put beside the data.
    find /old -mindepth 1 -maxdepth 1 -regextype egrep ! -type s \
        ! -regex '/old/(postgres(\.new)?|account|epoch|served|resumed|diverged|\.s\.PGSQL.*|\.pontoon.*)' \
        -exec cp -a -t /data {} +
    timeline=$(on_live -c "SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int")
    size_kib=$(on_live -c 'SELECT sum(pg_database_size(oid))::bigint >> 10 FROM pg_database')
    create_new_cluster
    obstacles >/tmp/obstacles
    found=$(paste -s -d ';' /tmp/obstacles)
    [ -z "$found" ] || fail "${found//;/; }"
    follow
    trap - EXIT
}

# ---- during the pause --------------------------------------------------------------------------------

# A clean shutdown ends the WAL with a checkpoint. A copy that has replayed that has every commit.
check_complete() {
    local last
    [ "$(control 'Database cluster state')" = 'shut down' ] || fail "the server has not shut down cleanly; try again"
    last=$(control 'Latest checkpoint location')
    if [ "$(control "Latest checkpoint's TimeLineID")" != "$timeline" ] ||
        [ "$(sql -c "SELECT pg_last_wal_replay_lsn() > '$last'")" != t ]; then
        fail "the copy has not received the last commits; try again"
    fi
}

# What neither the WAL nor pg_upgrade carries over.
note_rest() {
    sql <<SQL
-- A standby has no rows of unlogged tables, and its sequences are ahead.
SELECT pg_relation_filepath(oid) FROM pg_class WHERE relfilenode <> 0
    AND (relpersistence = 'u' OR relpersistence = 'p' AND relkind = 'S') \g /tmp/files-$oid
SELECT format('UPDATE pg_extension SET extowner = %s WHERE extname = %L;', extowner, extname) FROM pg_extension
    WHERE extowner <> 10 \g /tmp/after-$oid.sql
-- pg_upgrade forgets with which version of a collation the indexes were built.
SELECT format('SELECT %L WHERE pg_collation_actual_version(%L::regcollation) <> %L \gexec',
    'REINDEX INDEX ' || indexrelid::regclass, used.oid::regcollation, collversion)
    FROM pg_index JOIN pg_collation used ON used.oid = ANY (indcollation)
    WHERE collversion IS NOT NULL \g /tmp/reindex-$oid.sql
SQL
}

# 17.12 gives each column the internal option pg_attver, which releases from before it refuse, such as 18.6.
drop_column_versions() {
    sql -c "UPDATE pg_attribute
        SET attoptions = (SELECT array_agg(o) FROM unnest(attoptions) o WHERE o !~ '^pg_attver=')
        WHERE attrelid >= 16384 AND attoptions IS NOT NULL"
}

restore_rest() {
    [[ -s /tmp/after-$oid.sql || -s /tmp/reindex-$oid.sql ]] || return 0
    sql --file "/tmp/after-$oid.sql" --file "/tmp/reindex-$oid.sql"
}

# With their segments and forks.
copy_noted_files() {
    (cd $live && find base -type f) >/tmp/all-files
    awk -F '[._]' 'FILENAME != "/tmp/all-files" { wanted[$0]; next } $1 in wanted' /tmp/files-* /tmp/all-files |
        (cd $live && xargs --no-run-if-empty cp --parents --target-directory $copy)
}

run_pg_upgrade() {
    local reports=$PGDATA/pg_upgrade_output.d
    # With links, its time depends only on the number of tables. The cluster syncs the files afterwards.
    (cd /tmp && LC_MESSAGES=C pg_upgrade --link --no-sync --old-bindir "$old_bin" --old-datadir $copy \
        --new-datadir "$PGDATA" --old-options "$private" --new-options "$private") >$log 2>&1 && return
    # The cluster keeps only the beginning of the last line.
    { cat "$reports"/*/*.txt || grep -hE 'ERROR|FATAL' "$reports"/*/log/*.log || tail -n 5 $log; } 2>/dev/null >/tmp/why
    cat $log /tmp/why
    fail "pg_upgrade has refused; change or drop what it names:" \
        "$(sed -En 's/.*failed check: (.*)/\1./p; s/ +fatal$/./p' $log | paste -s -d ' ')" \
        "$({ grep -E '^(could not load|In database|  [^ /]+$)' /tmp/why || cat /tmp/why; } | tr -s ' \n' ' ')"
}

upgrade_copy() { # rehearse|upgrade
    "$old_bin/pg_ctl" promote --silent --pgdata $copy
    timeout 60 sh -c 'until pg_isready --quiet; do sleep 0.05; done'
    [ "$1" = rehearse ] || check_complete
    in_each_database note_rest
    grep -q pg_attver "$(command -v pg_dump)" || in_each_database drop_column_versions
    "$old_bin/pg_ctl" stop --silent --pgdata $copy
    [ "$1" = rehearse ] || copy_noted_files
    cp $live/*.conf "$PGDATA"
    run_pg_upgrade
    # The cluster switches only to files with which the new version has started.
    start "/usr/lib/postgresql/$version/bin" "$PGDATA"
    in_each_database restore_rest
    pg_ctl stop --silent
    rm -r $copy
}

case $1 in
    rehearse)
        prepare
        began=$(date +%s%3N)
        upgrade_copy rehearse
        # The cluster reads this line.
        echo "rehearsed $(((size_kib + spare_kib) << 10)) $(($(date +%s%3N) - began))"
        ;;
    upgrade)
        prepare
        touch /tmp/prepared
        timeout 900 sh -c 'until [ -e /tmp/stopped ]; do sleep 0.05; done' || fail "the server was not stopped in time"
        upgrade_copy upgrade
        ;;
    # The leader calls these two.
    await) timeout 20 sh -c 'until [ -e /tmp/prepared ]; do sleep 0.1; done' ;;
    finish) touch /tmp/stopped ;;
esac
