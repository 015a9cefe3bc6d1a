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
    IFS='
'
    set -f
    # shellcheck disable=SC2086 # one for each line
    exec mariadb-dump --user "$user" $how --routines --events --hex-blob --no-tablespaces --default-character-set utf8mb4 \
        --max-allowed-packet 1G --add-drop-database --databases -- $databases
}

load() {
    mariadb-install-db --no-defaults --datadir=/tmp/data --auth-root-authentication-method=normal --skip-test-db >/tmp/log 2>&1 ||
        { tail -n 2 /tmp/log && exit 1; }
    mariadbd --no-defaults --datadir=/tmp/data --socket=/tmp/socket --pid-file=/tmp/pid --skip-networking --max-allowed-packet=1G \
        --innodb-flush-log-at-trx-commit=0 2>/tmp/log &
    set -- mariadb --no-defaults --socket /tmp/socket --user root --max-allowed-packet 1G --binary-mode
    until "$@" --execute 'SELECT 1' >/dev/null 2>&1; do
        kill -0 $! 2>/dev/null || { tail -n 2 /tmp/log && exit 1; }
        sleep 1
    done
    "$@" </trial
}

case $1 in
    probe) ! command -v mariadb-dump >/dev/null || command -v mariadbd || true ;;
    dump) dump ;;
    load) load ;;
esac
