# shellcheck shell=bash
# Shared by the scripts of PostgreSQL.
# shellcheck source=../common.sh source-path=SCRIPTDIR
. ./common.sh

export PATH=/usr/lib/postgresql/17/bin:$PATH PGDATA=/data/postgres PGHOST=/tmp PGUSER=postgres PGDATABASE=postgres
export PGPASSWORD=$SERVICE_PASSWORD PGCTLTIMEOUT=900

sql() { psql --no-psqlrc --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 "$@"; }

# ALTER SYSTEM overrides these.
configure() {
    cat >/tmp/pontoon.conf <<EOF
listen_addresses = '*'
unix_socket_directories = '/tmp'
shared_buffers = $(($(memory_mb) / 4))MB
# Containers have only 64 MB in /dev/shm.
dynamic_shared_memory_type = sysv
# A standby that is gone must not fill the disk.
max_slot_wal_keep_size = 2GB
EOF
}
