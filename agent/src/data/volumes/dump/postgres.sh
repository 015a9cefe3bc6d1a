# shellcheck shell=sh
# For images like the official one of PostgreSQL, which may have no other shell than BusyBox's.
#
# probe    prints something if the image has the server
# dump     prints SQL that replaces these databases and roles on a server with the same POSTGRES_USER
# load     loads /trial into a new server
set -eu

# Without those that a failed load has left.
readonly dumped="datallowconn AND datconnlimit <> -2 AND datname !~ '^pontoon_(load|old_[0-9]+)\$'"

sql() { psql --no-psqlrc --no-password --no-align --tuples-only --command "$1"; }

# Those that decide whether a dump can be loaded, wherever the server has them from. Those of extensions have a dot.
print_settings() {
    sql "SELECT format('-- Setting: %s = ''%s''', name, replace(replace(setting, '\\', '\\\\'), '''', ''''''))
        FROM pg_settings WHERE source IN ('configuration file', 'command line') AND setting !~ '[\\r\\n]'
        AND (name ~ '[.]|_preload_libraries' OR name IN ('dynamic_library_path', 'extension_control_path',
            'max_connections', 'max_locks_per_transaction', 'max_stack_depth', 'max_worker_processes'))"
}

in_each_database() { # COMMAND...
    # The database postgres comes first, so that a failed load can be repeated with the same command.
    names=$(sql "SELECT datname FROM pg_database WHERE $dumped ORDER BY datname <> 'postgres', oid")
    printf '%s\n' "$names" | while IFS= read -r name; do PGDATABASE=$name "$@" </dev/null || exit; done
}

# One transaction checks the extensions, loads the roles, and renames the databases that the dump replaces.
print_beginning() {
    cat <<'SQL'
\set ON_ERROR_STOP on
\set QUIET on
SET default_transaction_read_only = off;
SELECT 'CREATE DATABASE pontoon_load TEMPLATE template0'
WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = 'pontoon_load') \gexec
\connect -reuse-previous=on "dbname=pontoon_load options='-c default_transaction_read_only=off -c statement_timeout=0'"
SET client_encoding = 'UTF8';
SET client_min_messages = warning;
SET search_path = public;
BEGIN;
CREATE TABLE IF NOT EXISTS replaced (name name PRIMARY KEY, id oid);
CREATE OR REPLACE FUNCTION rename_database(id oid, new_name text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    FOR attempt IN 1..12 LOOP BEGIN
        PERFORM pg_stat_clear_snapshot();
        PERFORM pg_terminate_backend(pid) FROM pg_stat_activity WHERE datid = id;
        EXECUTE (SELECT format('ALTER DATABASE %I RENAME TO %I', datname, new_name) FROM pg_database WHERE oid = id);
        RETURN;
    EXCEPTION WHEN object_in_use THEN
        -- A client has connected in between.
    END; END LOOP;
    RAISE 'clients keep connecting, so no database was changed; stop them, and try again';
END $$;
CREATE OR REPLACE FUNCTION undo() RETURNS void LANGUAGE sql SET search_path = public AS $$
    SELECT rename_database(oid, 'pontoon_old_' || oid) FROM pg_database WHERE datname IN (SELECT name FROM replaced);
    SELECT rename_database(id, name) FROM replaced WHERE id IN (SELECT oid FROM pg_database);
    DELETE FROM replaced;
$$;
CREATE TEMPORARY TABLE passwords AS SELECT rolname, rolpassword FROM pg_authid;
CREATE TEMPORARY TABLE extensions (name name);
DO $$ BEGIN PERFORM undo(); END $$;
SQL
    in_each_database sql "SELECT format('INSERT INTO extensions VALUES (%L);', extname) FROM pg_extension
        UNION ALL SELECT format('INSERT INTO replaced VALUES (%L);', current_database())"
    roles=$(pg_dumpall --no-password --roles-only)
    # shellcheck disable=SC2016 # SQL's quotes
    printf '%s\n' "$roles" |
        sed 's/^CREATE ROLE .*;$/DO $role$ BEGIN & EXCEPTION WHEN duplicate_object THEN END $role$;/'
    cat <<'SQL'
DO $$ DECLARE missing text; BEGIN
    SELECT string_agg(DISTINCT name, ', ') INTO missing FROM extensions
    WHERE name NOT IN (SELECT name FROM pg_available_extensions);
    IF missing IS NOT NULL THEN
        RAISE 'this server lacks the extensions %, so no database was changed; use an image with them', missing;
    END IF;
    -- Apps, and this session, log in with the present passwords.
    UPDATE pg_authid SET rolpassword = passwords.rolpassword FROM passwords WHERE pg_authid.rolname = passwords.rolname;
    UPDATE replaced SET id = pg_database.oid FROM pg_database WHERE datname = name;
    PERFORM rename_database(id, 'pontoon_old_' || id) FROM replaced WHERE id IS NOT NULL;
END $$;
COMMIT;
\echo 'If this stops before "The dump is loaded", SELECT undo() in the database pontoon_load brings the old data back.'
SQL
}

print_end() {
    cat <<'SQL'
\connect template1
SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname ~ '^pontoon_(load|old_[0-9]+)$' \gset
DROP DATABASE pontoon_load;
\echo 'The dump is loaded. Dropping the old databases.'
SELECT format('ALTER DATABASE %I IS_TEMPLATE false', datname), format('DROP DATABASE %I', datname)
FROM pg_database WHERE datname ~ '^pontoon_old_[0-9]+$' \gexec
SQL
}

# `pontoon db import` leaves out what is between these lines.
for_psql() { # COMMAND...
    echo '-- pontoon:begin-psql'
    "$@"
    echo '-- pontoon:end-psql'
}

dump() {
    export PGUSER="${POSTGRES_USER:-$(cat "${POSTGRES_USER_FILE:-/dev/null}")}"
    export PGPASSWORD="${POSTGRES_PASSWORD:-$(cat "${POSTGRES_PASSWORD_FILE:-/dev/null}")}"
    export PGUSER="${PGUSER:-postgres}" PGDATABASE=template1
    # The command or a file may have changed the port.
    if port=$(sed -n 4p "${PGDATA:-}/postmaster.pid" 2>/dev/null); then export PGPORT="$port"; fi
    echo "-- Superuser: $PGUSER"
    print_settings
    echo '-- PostgreSQL database cluster dump'
    for_psql print_beginning
    in_each_database pg_dump --no-password --create --no-tablespaces --lock-wait-timeout 5min
    for_psql print_end
    echo '-- PostgreSQL database cluster dump complete'
}

start() {
    pg_ctl start --wait --silent --log /tmp/log --options '-c listen_addresses= -c unix_socket_directories=/tmp' \
        --options '-c fsync=off -c full_page_writes=off -c max_wal_size=128MB -c cron.launch_active_jobs=off'
}

load() {
    export PGHOST=/tmp PGPORT=5432 PGDATA=/tmp/data
    PGUSER=$(head -n 1 /trial | cut -c 15-)
    export PGUSER
    initdb --username "$PGUSER" --auth trust --encoding UTF8 --no-sync >/dev/null
    sed -n -e '/^-- /!q' -e 's/^-- Setting: //p' /trial >$PGDATA/postgresql.auto.conf
    # A setting may need a file of the service's volumes, which the dump can often do without.
    start || { rm $PGDATA/postgresql.auto.conf && start; } || { tail -n 2 /tmp/log && exit 1; }
    psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 --dbname postgres --file /trial >/dev/null
}

case $1 in
    probe) ! command -v pg_dumpall >/dev/null || command -v initdb || true ;;
    dump) dump ;;
    load) load ;;
esac
