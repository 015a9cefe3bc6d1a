#!/bin/bash
# Exports and imports the app's database. It runs in a one-off, which shares the server's volume but not its memory.
# shellcheck source=postgres.sh source-path=SCRIPTDIR
. ./postgres.sh

export PGHOST=/data
# The memory that other sessions keep, in MiB.
readonly reserve=24
# An import fills this database, and renames it when everything has succeeded.
readonly staging=pontoon_import
readonly without_limits="-c role=none -c default_transaction_read_only=off -c statement_timeout=0
    $no_transaction_timeout -c idle_in_transaction_session_timeout=0 -c idle_session_timeout=0"
# These print lines for report_left_out. Only a superuser can run the second one.
readonly other_databases="SELECT '-- pontoon:left-out the database ' || to_json(datname) FROM pg_database
    WHERE datname NOT IN (current_database(), 'postgres', '$staging') AND NOT datistemplate
    AND has_database_privilege(oid, 'CREATE') ORDER BY 1"
readonly roles_and_settings="SELECT '-- pontoon:left-out ' || what || to_json(name) FROM (
    SELECT 'the role ', rolname::text FROM pg_roles WHERE rolname !~ '^(pg_.*|postgres|app|app_alt|pontoon_.*)\$'
    UNION SELECT 'the setting ', name FROM pg_file_settings WHERE sourcefile LIKE '%.auto.conf'
        AND name !~ '^(primary_|synchronous_standby_names)'
    UNION SELECT 'the setting ', split_part(setting, '=', 1) FROM pg_db_role_setting, unnest(setconfig) AS setting
        WHERE setting <> 'role=app' AND setrole::regrole::text !~ '^pontoon_'
) AS found (what, name) ORDER BY 1"

# The server needs about five times the size of a row to dump or load it. If the kernel killed that session's process, all others would
# end too. This statement makes it fail with "out of memory" instead.
limit_session() { # QUERY_OF_ITS_PID
    cat <<EOF
DO \$\$ DECLARE target int; BEGIN
    FOR attempt IN 1..30000 LOOP
        target := ($1);
        EXIT WHEN target IS NOT NULL;
        PERFORM pg_sleep(0.002), pg_stat_clear_snapshot();
    END LOOP;
    EXECUTE format('COPY (SELECT WHERE false) TO PROGRAM %L', format('cd $PWD && bash transfer.sh limit %s %s', target,
        (SELECT setting FROM pg_settings WHERE name = 'shared_memory_size')));
END \$\$
EOF
}

# Runs in the server's servo.
limit() { # PID SHARED_MIB
    local free
    free=$(($(memory_mb 0) - $2 - reserve))
    [ $free -le 0 ] || prlimit --pid "$1" --data=$((free << 20))
}

# Shows error output, and adds what to do about the usual errors.
advise() {
    local line advice=
    while IFS= read -r line; do
        echo "${line/#psql:<stdin>:/line }"
        case $line in
            *'out of memory'*) advice="A row is too large for the service's memory; add some with: pontoon scale --memory 1G --app SERVICE" ;;
            *'extension "pg_cron" is not available'* | *'parameter "cron.database_name"'* | *'can only create extension in database'*)
                advice="Enable pg_cron first, with: pontoon db extension ${PONTOON_APP:-SERVICE} pg_cron" ;;
            *'extension "'*'" is not available'*) advice="Install the extension with: pontoon db update SERVICE --extension NAME" ;;
            *'role "'*'" does not exist'*) advice="Create that role first, with: pontoon db connect ${PONTOON_APP:-SERVICE}" ;;
            *'pg_restore: error: could not read from input'*) advice="The dump is truncated; get it again" ;;
            *'unsupported version'*'in file header'*)
                advice="A newer pg_dump has written this. Dump it as SQL, or see: pontoon db upgrade --help" ;;
            *'DISCARD ALL cannot run'*) advice="The dump ends without a COMMIT, so it is probably truncated; get it again" ;;
        esac
    done
    [ -z "$advice" ] || echo "$advice"
}

export_dump() { # FORMAT
    local name=pontoon-export-$SRANDOM options
    case $1 in
        plain) options=(--no-owner) ;;
        gzip) options=(--no-owner --compress gzip) ;;
        custom) options=(--format custom) ;;
    esac
    # It waits for pg_dump, which reads the catalog for a while before it reads rows.
    sql -c '\echo' -c "$(limit_session "SELECT pid FROM pg_stat_activity WHERE application_name = '$name'")" > >(cat >/tmp/waits) 2>/dev/null &
    await test -s /tmp/waits
    PGAPPNAME=$name PGOPTIONS=$without_limits pg_dump "${options[@]}" app
    in_database app -c "$other_databases" -c "$roles_and_settings" >/tmp/left-out
    # So that the import can name them, too.
    case $1 in
        plain) cat /tmp/left-out ;;
        gzip) gzip </tmp/left-out ;;
    esac
    report_left_out </tmp/left-out
}

has_cron() { [ -n "$(in_database "$1" -c "SELECT 1 FROM pg_extension WHERE extname = 'pg_cron'")" ]; } # DATABASE

has_objects() { # DATABASE
    local found
    found=$(in_database "$1" <<'SQL'
SELECT EXISTS (SELECT FROM pg_largeobject_metadata) OR EXISTS (
    SELECT FROM (
        SELECT tableoid, oid FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm', 'f', 'S') AND relpersistence <> 't'
        UNION ALL SELECT tableoid, oid FROM pg_proc
        UNION ALL SELECT tableoid, oid FROM pg_type WHERE typtype IN ('d', 'e', 'r')
    ) AS object (catalog, id)
    WHERE id >= 16384 AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = catalog AND objid = id AND deptype IN ('e', 'i'))
)
SQL
    ) || exit
    [ "$found" = t ] || { has_cron "$1" && [ -n "$(in_database "$1" -c 'SELECT 1 FROM cron.job LIMIT 1')" ]; }
}

drop_staging() { sql -c 'SET client_min_messages = warning' -c "DROP DATABASE IF EXISTS $staging (FORCE)"; }

# With the locale and the extensions of the app's database.
create_staging() {
    drop_staging
    sql --set staging=$staging <<'SQL'
SELECT format('CREATE DATABASE %I OWNER app TEMPLATE template0 LC_COLLATE %L LC_CTYPE %L ENCODING %s LOCALE_PROVIDER %s', :'staging',
    datcollate, datctype, encoding, CASE datlocprovider WHEN 'i' THEN format('icu ICU_LOCALE %L', locale)
        WHEN 'b' THEN format('builtin BUILTIN_LOCALE %L', locale) ELSE 'libc' END)
-- Version 17 has renamed that column.
FROM pg_database, to_json(pg_database) AS fields, coalesce(fields->>'datlocale', fields->>'daticulocale') AS locale
WHERE datname = 'app' \gexec
SQL
    in_database $staging --file database.sql >/dev/null
    # Some, such as pg_cron, insist on the database's name. Only this transaction sees it under that name.
    in_database app -c "SELECT format('CREATE EXTENSION IF NOT EXISTS %I CASCADE;', extname) FROM pg_extension ORDER BY oid" |
        sql --dbname $staging --single-transaction -c 'SET client_min_messages = warning' \
            -c "$(renaming app pontoon_live) $(renaming $staging app)" --file - \
            -c "$(renaming app $staging) $(renaming pontoon_live app)"
}

# ALTER DATABASE would need all sessions to end.
renaming() { echo "UPDATE pg_catalog.pg_database SET datname = '$2' WHERE datname = '$1';"; } # FROM TO

# Jobs name a database and a role of the server that they came from.
adopt_cron_jobs() {
    has_cron $staging || return 0
    in_database $staging <<'SQL'
GRANT USAGE ON SCHEMA cron TO app;
UPDATE cron.job SET username = 'app' WHERE username NOT IN (SELECT rolname FROM pg_roles);
-- Of several databases, a dump does not say which was its own.
UPDATE cron.job SET database = 'app' WHERE (SELECT count(DISTINCT database) FROM cron.job) = 1
    AND database NOT IN (SELECT datname FROM pg_database WHERE datname NOT IN ('postgres', current_database()));
SELECT DISTINCT format('warning: jobs of pg_cron name the missing database %I; correct them in cron.job', database)
    FROM cron.job WHERE database NOT IN (SELECT datname FROM pg_database);
SQL
}

load_sql() {
    local roles
    roles=$(sql -c "SELECT quote_ident(rolname) FROM pg_roles WHERE rolname <> 'postgres'")
    # After \restrict, psql runs no commands such as \connect. DISCARD fails if the dump has left a transaction open.
    VERSION=$version ROLES=$roles LEFT_OUT=/tmp/left-out perl adapt-dump.pl |
        PGOPTIONS="$without_limits -c client_min_messages=warning -c synchronous_commit=local" sql --dbname $staging --output /dev/null \
            -c "$(limit_session 'pg_backend_pid()')" -c "\\restrict $SRANDOM$SRANDOM$SRANDOM" --file - -c 'DISCARD ALL'
}

load_dump() { # FIRST_BYTES
    # It reads the archives of all earlier versions.
    local newest=(/usr/lib/postgresql/*/bin/pg_restore)
    case $1 in
        # "PGDMP", and "toc.dat" of a tar archive.
        5047444d50*) "${newest[-1]}" --no-owner --file - | load_sql ;;
        746f632e646174*) "${newest[-1]}" --no-owner --format tar --file - | load_sql ;;
        *) load_sql ;;
    esac
}

load_file() { with_dump load_dump; }

load_url() {
    read_url
    [[ $url_scheme = postgres || $url_scheme = postgresql ]] || fail "the URL must begin with postgresql://"
    local remote=(--no-password --dbname "postgresql://${url_user:+$url_user@}$url_rest")
    as_client() { env -u PGHOST -u PGUSER -u PGDATABASE PGPASSWORD="$url_password" PGCONNECT_TIMEOUT=20 "$@"; }
    local theirs
    theirs=$(as_client psql "${remote[@]}" --no-psqlrc --no-align --tuples-only -c 'SHOW server_version_num')
    [[ $theirs =~ ^([0-9]+)[0-9]{4}$ ]] || fail "that server does not tell its version; dump it into a file instead"
    theirs=${BASH_REMATCH[1]}
    ((theirs <= version)) || fail "that server has PostgreSQL $theirs, and this one only $version. First run:" \
        "pontoon db upgrade ${PONTOON_APP:-SERVICE} --version $theirs"
    as_client pg_dump "${remote[@]}" --no-owner | load_sql
    as_client psql "${remote[@]}" --no-psqlrc --no-align --tuples-only -c "$other_databases" >/tmp/left-out ||
        echo "could not list the other databases of that server, which this import leaves out" >&2
}

# One transaction renames both databases. The new one gets the settings and privileges of the old one.
switch_databases() { # NAME_FOR_THE_OLD_ONE replace|if-empty
    local old status=0
    old=$(sql -c "SELECT oid FROM pg_database WHERE datname = 'app'")
    # The rename holds new sessions back, and waits five seconds for the others to end.
    (
        # With a trap, it exits only after its query, which would otherwise terminate this script's next session.
        trap exit TERM
        while sql -c "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datid = $old" >/dev/null; do
            sleep 0.1
        done
    ) &
    sql --single-transaction --set staging=$staging --set old="$old" --set aside="$1" --set mode="$2" \
        --set path="$search_path" --file - <<'SQL' || status=$?
ALTER DATABASE app RENAME TO :"aside";
ALTER DATABASE :"staging" RENAME TO app;
-- The cluster reads this line: a whole millisecond after the old database's last commit, and before ours.
SELECT 'replaced_at=' || ceil(extract(epoch FROM clock_timestamp()) * 1000) WHERE :'mode' = 'replace';
SELECT pg_sleep(0.002) \gset
SELECT oid AS new FROM pg_database WHERE datname = 'app' \gset
DELETE FROM pg_db_role_setting WHERE setdatabase = :new;
INSERT INTO pg_db_role_setting SELECT :new, setrole, setconfig FROM pg_db_role_setting WHERE setdatabase = :old;
SELECT 'ALTER DATABASE app SET search_path = ' || :'path' WHERE :'path' <> '' AND NOT EXISTS (
    SELECT FROM pg_db_role_setting, unnest(setconfig) AS setting WHERE setdatabase = :new AND setting ^@ 'search_path=') \gexec
SELECT format('ALTER DATABASE app CONNECTION LIMIT %s', datconnlimit),
    CASE WHEN datacl IS NOT NULL THEN 'REVOKE ALL ON DATABASE app FROM PUBLIC' END FROM pg_database WHERE oid = :old \gexec
SELECT format('GRANT %s ON DATABASE app TO %s', privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
FROM pg_database, aclexplode(datacl) WHERE oid = :old \gexec
SQL
    kill $!
    wait $! || true
    return $status
}

import() { # replace|if-empty LOADER
    local aside search_path
    aside=app_until_$(date --utc +%Y%m%d_%H%M%S)
    exec 8<"$PGDATA"
    flock --nonblock 8 || fail "another import is running; wait until it has finished"
    check_empty() {
        [ "$1" = replace ] || ! has_objects app ||
            fail "the database is not empty, so nothing was imported; add --replace to replace all of its data"
    }
    check_empty "$1"
    trap 'drop_staging; echo "The database is unchanged." >&2' EXIT
    create_staging
    "$2"
    PGOPTIONS="$without_limits -c client_min_messages=warning" sql --dbname $staging -c 'DROP SCHEMA IF EXISTS _heroku CASCADE' \
        --file hand-over.sql -c 'ANALYZE'
    adopt_cron_jobs
    # Heroku keeps extensions in that schema, and apps expect to find them.
    search_path=$(sql --dbname $staging -c "SELECT '\"\$user\", public, heroku_ext' FROM pg_namespace WHERE nspname = 'heroku_ext'")
    check_empty "$1"
    # From here on, only the server knows what has happened if the connection breaks.
    trap drop_staging EXIT
    switch_databases "$aside" "$1" >/tmp/switched
    if [ "$1" != replace ] && has_objects "$aside"; then
        echo "what an app has created during the import is kept in the database $aside" >&2
    else
        sql -c "DROP DATABASE $aside (FORCE)" || echo "the old data is still in the database $aside; drop it" >&2
    fi
    report_left_out </tmp/left-out
    # The cluster gets only the last lines.
    cat /tmp/switched
}

case $1 in
    export) { export_dump "$2" 2>&1 >&3 | advise >&2; } 3>&1 ;;
    import) import "$2" load_file 2>&1 | advise >&2 ;;
    copy) import "$2" load_url 2>&1 | advise >&2 ;;
    limit) limit "$2" "$3" ;;
esac
