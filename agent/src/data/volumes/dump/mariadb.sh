# shellcheck shell=sh
# For images like the official one of MariaDB.
#
# probe    prints something if the image has the server
# dump     prints SQL that replaces all databases but the server's own
# load     loads /trial into a new server
set -eu

# The image takes each setting from MARIADB_NAME or MYSQL_NAME, or from the file that NAME_FILE names.
setting() { # NAME
    printenv "MARIADB_$1" || printenv "MYSQL_$1" || cat "$(printenv "MARIADB_$1_FILE" || printenv "MYSQL_$1_FILE" || echo /dev/null)"
}

sql() { mariadb --user "$user" --batch --raw --skip-column-names --execute "$1"; }

# Those that decide whether a dump can be loaded, wherever the server has them from.
print_settings() {
    sql "SELECT concat('-- Setting: loose_', lower(variable_name), ' = ', variable_value)
        FROM information_schema.global_variables WHERE variable_name IN ('lower_case_table_names', 'innodb_page_size',
            'innodb_strict_mode', 'innodb_default_row_format', 'innodb_file_per_table', 'aria_block_size',
            'max_heap_table_size', 'explicit_defaults_for_timestamp', 'plugin_maturity', 'thread_stack')"
    sql "SELECT DISTINCT concat('-- Setting: plugin_load_add = ', plugin_library) FROM information_schema.plugins
        WHERE plugin_library IS NOT NULL AND plugin_status = 'ACTIVE'"
}

# A client's open transaction would stall the load at that database, after others have been replaced.
print_disconnect() {
    cat <<'SQL'
DELIMITER ;;
/*M! BEGIN NOT ATOMIC
    DECLARE CONTINUE HANDLER FOR 1094, 1095 BEGIN END;
    FOR client IN (SELECT id FROM information_schema.processlist
        WHERE id <> connection_id() AND command IN ('Sleep', 'Query', 'Execute') AND user <> 'system user')
    DO KILL CONNECTION client.id; END FOR;
END */;;
DELIMITER ;
SQL
}

dump() {
    unset MYSQL_HOST MARIADB_HOST
    export MYSQL_PWD
    user=root MYSQL_PWD=$(setting ROOT_PASSWORD)
    # The password of root may be random.
    if [ -n "$(setting USER)" ] && ! sql 'SELECT 1' >/dev/null 2>&1; then
        user=$(setting USER) MYSQL_PWD=$(setting PASSWORD)
    fi
    own="('mysql', 'sys', 'information_schema', 'performance_schema')"
    databases=$(sql "SELECT schema_name FROM information_schema.schemata WHERE schema_name NOT IN $own AND schema_name NOT LIKE '#%'")
    [ -n "$databases" ] || { echo '-- There are no databases.' && return; }
    # A transaction covers only InnoDB. With other tables, writes must wait.
    others=$(sql "SELECT count(*) FROM information_schema.tables WHERE engine != 'InnoDB' AND table_schema NOT IN $own")
    if [ "$others" = 0 ]; then how=--single-transaction; else how=--lock-tables; fi
    # `pontoon db import` recognizes a dump by its beginning.
    echo '-- MariaDB dump'
    print_settings
    print_disconnect
    IFS='
'
    set -f
    # shellcheck disable=SC2086 # one for each line
    exec mariadb-dump --user "$user" $how --routines --events --hex-blob --no-tablespaces --default-character-set utf8mb4 \
        --max-allowed-packet 1G --add-drop-database --databases -- $databases
}

client() { mariadb --no-defaults --socket /tmp/socket --user root --max-allowed-packet 1G --binary-mode "$@"; }

start() { # SETTINGS
    rm -rf /tmp/data
    printf '%s\n' '[mysqld]' "$1" >/tmp/my.cnf
    set -- --defaults-file=/tmp/my.cnf --datadir=/tmp/data
    mariadb-install-db "$@" --auth-root-authentication-method=normal --skip-test-db >/tmp/log 2>&1 || return
    mariadbd "$@" --socket=/tmp/socket --pid-file=/tmp/pid --skip-networking --max-allowed-packet=1G \
        --innodb-flush-log-at-trx-commit=0 2>/tmp/log &
    until client --execute 'SELECT 1' >/dev/null 2>&1; do
        kill -0 $! 2>/dev/null || return
        sleep 1
    done
}

load() {
    # A plugin may need a file of the service's volumes, which the dump can often do without.
    start "$(sed -n -e '/^-- /!q' -e 's/^-- Setting: //p' /trial)" || start '' || { tail -n 2 /tmp/log && exit 1; }
    client </trial
}

case $1 in
    probe) ! command -v mariadb-dump >/dev/null || command -v mariadbd || true ;;
    dump) dump ;;
    load) load ;;
esac
