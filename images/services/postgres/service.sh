#!/bin/bash
# PostgreSQL. Apps connect as the superuser `app`; `postgres` has no password and can only use the local socket.
# shellcheck source=postgres.sh source-path=SCRIPTDIR
. ./postgres.sh

initialize() {
    rm -rf "$PGDATA.new"
    if [ -n "${PONTOON_PRIMARY:-}" ]; then
        local primary=(--host "$PONTOON_PRIMARY" --username app)
        sql "${primary[@]}" -c "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = 'standby'"
        pg_basebackup "${primary[@]}" --pgdata "$PGDATA.new" --checkpoint fast --create-slot --slot standby --write-recovery-conf
    else
        initdb --pgdata "$PGDATA.new" --username postgres --auth trust --data-checksums --no-instructions
        echo "include '/tmp/pontoon.conf'" >>"$PGDATA.new/postgresql.conf"
        printf '%s\n' 'local all all trust' 'host all,replication all all scram-sha-256' >"$PGDATA.new/pg_hba.conf"
    fi
    mv "$PGDATA.new" "$PGDATA"
    sync /data
}

start_privately() { pg_ctl start --silent --options "-c listen_addresses='' $*"; }

# Restored data may come from a service with another password.
set_up_account() {
    local mark
    mark=$(printf %s "$SERVICE_PASSWORD" | sha256sum)
    [ "$mark" != "$(cat /data/account 2>/dev/null)" ] || return 0
    start_privately
    sql <<'SQL'
SELECT 'CREATE ROLE app LOGIN SUPERUSER' WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'app') \gexec
SELECT 'CREATE DATABASE app OWNER app' WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = 'app') \gexec
\getenv password SERVICE_PASSWORD
ALTER ROLE app PASSWORD :'password';
SQL
    pg_ctl stop --silent
    echo "$mark" >/data/account
}

case $1 in
    serve)
        lock_volume
        configure
        [ -d "$PGDATA" ] || initialize
        # After a crash, the process ids in these may belong to other programs.
        rm -f "$PGDATA/postmaster.pid" /tmp/.s.PGSQL.*
        [ -e "$PGDATA/standby.signal" ] || set_up_account
        exec postgres
        ;;
    check)
        current=$(sql --host 127.0.0.1 --username app \
            -c "SELECT NOT pg_is_in_recovery() OR EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')")
        [ "$current" = t ] || { echo "the standby receives nothing from its primary" >&2; exit 1; }
        ;;
    connect) PSQL_HISTORY=/tmp/history exec psql --username app --dbname app --set ON_ERROR_STOP=1 "${@:2}" ;;
    dump) exec pg_dumpall ;;
    restore)
        configure
        initialize
        start_privately -c fsync=off
        # That role exists in every new cluster.
        sed '0,/^CREATE ROLE postgres;$/{//d}' "$PONTOON_DUMP" | sql >/dev/null
        vacuumdb --all --analyze-only --quiet
        pg_ctl stop --silent
        sync --file-system /data
        ;;
    promote) [ "$(sql -c 'SELECT CASE WHEN pg_is_in_recovery() THEN pg_promote(true, 240) ELSE true END')" = t ] ;;
esac
