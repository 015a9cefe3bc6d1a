#!/bin/sh
# After a power cut, ext4 can leave zeros at the end of the log, in place of what was not synced. Redis 8.0 then only
# starts once they are cut off.
set -eu
log=/data/appendonlydir/appendonly.aof.manifest
[ ! -e $log ] || echo y | redis-check-aof --fix $log
exec redis-server --dir /data --appendonly yes --protected-mode no
