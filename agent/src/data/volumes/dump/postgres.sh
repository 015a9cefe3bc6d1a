# shellcheck shell=sh
# For images like the official one of PostgreSQL, which may have no other shell than BusyBox's.
#
# probe    prints something if the image has the server
# dump     prints SQL that replaces all databases and roles of a server with the same POSTGRES_USER
# load     loads /trial into a new server
set -eu

dump() {
    export PGUSER="${POSTGRES_USER:-$(cat "${POSTGRES_USER_FILE:-/dev/null}")}"
    export PGPASSWORD="${POSTGRES_PASSWORD:-$(cat "${POSTGRES_PASSWORD_FILE:-/dev/null}")}"
    PGUSER=${PGUSER:-postgres}
    role=$(psql --no-psqlrc --no-password --dbname template1 --no-align --tuples-only --command 'SELECT quote_ident(current_user)')
    echo "-- Superuser: $PGUSER"
    # The superuser exists, and cannot drop itself. Only the beginning is filtered, since rows may hold anything.
    { pg_dumpall --no-password --clean --if-exists --lock-wait-timeout 5min || echo FAILED >&3; } | {
        while IFS= read -r line; do
            case $line in
                "DROP ROLE IF EXISTS $role;") ;;
                "CREATE ROLE $role;") break ;;
                *) printf '%s\n' "$line" ;;
            esac
        done
        cat
    }
}

load() {
    export PGHOST=/tmp PGPORT=5432 PGDATA=/tmp/data
    PGUSER=$(head -n 1 /trial | cut -c 15-)
    export PGUSER
    initdb --username "$PGUSER" --auth trust --encoding UTF8 --no-sync >/dev/null
    settings='-c listen_addresses= -c unix_socket_directories=/tmp -c fsync=off -c full_page_writes=off -c max_wal_size=128MB'
    pg_ctl start --wait --silent --log /tmp/log --options "$settings" || { tail -n 2 /tmp/log && exit 1; }
    psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 --dbname postgres --file /trial >/dev/null
}

case $1 in
    probe) ! command -v pg_dumpall >/dev/null || command -v initdb || true ;;
    dump)
        # Not every sh has pipefail.
        { failure=$(dump 3>&1 >&4) || exit; } 4>&1
        [ -z "$failure" ]
        ;;
    load) load ;;
esac
