#!/bin/sh
# Waits for pg_rewind on this machine, and pauses it once it has begun to change files.
set -eu
until pid=$(pidof -s pg_rewind); do sleep 0.02; done
# It writes next to nothing before that, and nothing through its own child, which runs crash recovery.
while [ "$(sed -n 's/^wchar: //p' "/proc/$pid/task/$pid/io")" -lt 100000 ]; do :; done
kill -STOP "$pid"
