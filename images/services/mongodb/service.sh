#!/bin/bash
# MongoDB. Apps connect as `app`, who has all privileges.
# shellcheck source=../common.sh source-path=SCRIPTDIR
. ./common.sh

# Not /data/db: the image declares that as a volume of Docker, which would hide ours.
readonly data=/data/mongodb account=(--username app "--password=$SERVICE_PASSWORD" --authenticationDatabase admin)

# The image turns on the per-CPU caches of MongoDB's allocator, which crash it from Linux 6.19 on (SERVER-121912).
# Linux 7.0.14 mends that, but the version that a distribution reports does not tell whether it has the fix.
if printf '%s\n' 6.19 "$(uname -r)" | sort --version-sort --check=quiet; then
    export GLIBC_TUNABLES=glibc.pthread.rseq=1
fi

ping() { mongosh --quiet --eval 'db.runCommand({ ping: 1 })' "$@"; }

# Without access control, so not on the port that is checked and attached.
start_privately() {
    mkdir -p $data
    mongod --dbpath $data --bind_ip 127.0.0.1 --port 27018 --quiet &
    await ping --port 27018
}

stop() {
    kill $!
    wait $!
}

case $1 in
    serve)
        # The image's own entrypoint would say so. 132 is the exit code for an illegal instruction.
        mongod --version >/dev/null 2>&1 || [ $? -ne 132 ] ||
            fail "this host's processor cannot run MongoDB, which needs AVX, or ARMv8.2 as in a Raspberry Pi 5; use another host"
        lock_volume
        # Restored data may come from a service with another password.
        mark=$(printf %s "$SERVICE_PASSWORD" | sha256sum)
        if [ "$mark" != "$(cat /data/account 2>/dev/null)" ]; then
            start_privately
            mongosh --quiet --port 27018 admin --eval '
                if (db.getUser("app")) db.dropUser("app");
                db.createUser({ user: "app", pwd: process.env.SERVICE_PASSWORD, roles: ["root"] })'
            stop
            echo "$mark" >/data/account
        fi
        # For the user's settings. Snapshots have it, as they have all files.
        options=()
        [ ! -e /data/mongod.conf ] || options=(--config /data/mongod.conf)
        exec mongod "${options[@]}" --dbpath $data --bind_ip_all --auth --quiet
        ;;
    check) ping "${account[@]}" ;;
    connect) exec mongosh --quiet "${account[@]}" app "${@:2}" ;;
esac
