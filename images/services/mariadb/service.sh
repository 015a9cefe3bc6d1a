#!/bin/bash
# MariaDB. Apps connect as `app`, who has all privileges.
# shellcheck source=../common.sh source-path=SCRIPTDIR
. ./common.sh

export MYSQL_PWD=$SERVICE_PASSWORD
readonly data=/data/mariadb client=(--no-defaults --host 127.0.0.1 --user app --skip-ssl --default-character-set utf8mb4 --max-allowed-packet 1G)

sql() { mariadb "${client[@]}" --batch --raw --skip-column-names "$@"; }

serve() {
    if [ ! -d $data ]; then
        rm -rf $data.new
        mariadb-install-db --no-defaults --datadir=$data.new --skip-test-db --skip-name-resolve >/dev/null
        mv $data.new $data
        sync --file-system /data
    fi
    # As a hash, so that no character of the password needs quoting.
    local hash
    hash=$(printf %s "$SERVICE_PASSWORD" | openssl sha1 -binary | sha1sum | cut -c1-40)
    cat >/tmp/account.sql <<EOF
CREATE DATABASE IF NOT EXISTS app;
GRANT ALL ON *.* TO app@'%' IDENTIFIED BY PASSWORD '*${hash^^}' WITH GRANT OPTION;
EOF
    exec mariadbd --no-defaults --datadir=$data --socket=/tmp/mariadb.sock --pid-file=/tmp/mariadb.pid --skip-name-resolve \
        --host-cache-size=0 --init-file=/tmp/account.sql --innodb-buffer-pool-size=$(($(memory_mb) / 3))M "$@"
}

case $1 in
    serve)
        lock_volume
        serve
        ;;
    check) sql -e 'SELECT 1' ;;
    connect) MYSQL_HISTFILE=/tmp/history exec mariadb "${client[@]}" "${@:2}" app ;;
    dump)
        names=$(sql -e "SHOW DATABASES WHERE \`Database\` NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')")
        mapfile -t databases <<<"$names"
        mariadb-dump "${client[@]}" --single-transaction --routines --events --hex-blob --databases -- "${databases[@]}"
        # Views, triggers and routines fail without the users who defined them. These come last, as a grant needs its table. Every new
        # server has the accounts that are left out, and `app` gets its current password at the next start.
        mariadb-dump "${client[@]}" --system=users --insert-ignore | grep -vE "[\`'](root|mariadb\.sys)[\`']@[\`']localhost[\`']"
        ;;
    restore)
        serve --max-allowed-packet=1G &
        await sql -e 'SELECT 1'
        status=0
        said=$(sql <"$PONTOON_DUMP" 2>&1) || status=$?
        kill $!
        wait $!
        # After the server's own lines: only the last ones are reported.
        tail -n 3 <<<"$said" >&2
        exit $status
        ;;
esac
