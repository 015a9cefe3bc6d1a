#!/bin/bash
# MariaDB. Apps connect as `app`, who has all privileges.
# shellcheck source=mariadb.sh source-path=SCRIPTDIR
. ./mariadb.sh

readonly data=/data/mariadb

# MariaDB forgets SET GLOBAL when it stops. Left out are variables that start an action or hold a position, and those that would lock
# clients out at the next start.
save_settings() {
    local changed
    changed=$(sql <<'SQL'
SET SESSION sql_mode = '', sql_select_limit = 10000;
SELECT CONCAT('SET GLOBAL ', LOWER(variable_name), ' = ',
    IF(variable_type RLIKE 'INT|DOUBLE', global_value, QUOTE(global_value)), ';')
FROM information_schema.system_variables
WHERE global_value_origin = 'SQL' AND variable_name NOT RLIKE '_NOW$|_ABORT$|^GTID_.*(POS|STATE)$|^REQUIRE_SECURE_TRANSPORT$'
-- The last ones could change the meaning of the others.
ORDER BY variable_name = 'SQL_MODE', variable_name
SQL
    )
    [ "$changed" = "$(cat $settings 2>/dev/null)" ] || replace_file $settings <<<"$changed"
}

# A copy of the files. Unlike SQL, it needs no memory for large rows, and has no statement that could fail when it is restored.
dump() {
    save_settings
    touch $options $settings
    (cd /data && mbstream --create "${options##*/}" "${settings##*/}")
    mariadb-backup --no-defaults --backup --stream=mbstream --host=$host --user=app --skip-ssl --datadir=$data --target-dir=/tmp \
        2>/tmp/backup.log || { tail -n 3 /tmp/backup.log >&2; exit 1; }
}

restore_files() {
    mkdir $data
    mbstream --extract --directory=$data <"$PONTOON_DUMP"
    mv "$data/${options##*/}" "$data/${settings##*/}" /data
    mariadb-backup --no-defaults --prepare --target-dir=$data --use-memory=$(($(memory_mb) / 3))M 2>/tmp/backup.log ||
        { tail -n 3 /tmp/backup.log >&2; exit 1; }
    serve $data &
    await sql -e 'SELECT 1'
    kill $!
    wait $!
}

# Earlier versions dumped SQL.
restore_sql() {
    local said status=0
    serve $data --max-allowed-packet=1G &
    await sql -e 'SELECT 1'
    said=$(sql <"$PONTOON_DUMP" 2>&1) || status=$?
    kill $!
    wait $!
    # After the server's own lines: only the last ones are reported.
    tail -n 3 <<<"$said" >&2
    return $status
}

case $1 in
    serve)
        lock_volume
        save_at_stop serve $data
        ;;
    check)
        sql -e 'SELECT 1'
        # For the case of a crash. A full disk is no reason to fail.
        bash service.sh save || true
        ;;
    save) save_settings ;;
    connect)
        status=0
        MYSQL_HISTFILE=/tmp/history mariadb "${client[@]}" --host $host "${@:2}" app || status=$?
        bash service.sh save 2>/dev/null || true
        exit $status
        ;;
    dump) dump ;;
    restore)
        if cmp --silent --bytes 8 "$PONTOON_DUMP" <(echo XBSTCK01); then restore_files; else restore_sql; fi
        sync --file-system /data
        ;;
esac
