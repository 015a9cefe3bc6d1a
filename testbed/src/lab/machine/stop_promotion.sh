#!/bin/sh
# Waits until the standby on this machine is promoted, and then pauses the whole machine before another member can follow it.
signal=$(ls /var/lib/pontoon/agent/data/volumes/*/*/postgres/standby.signal) || exit
while [ -e "$signal" ]; do sleep 0.01; done
touch /run/promoted
kill -STOP -1
exec sleep infinity
