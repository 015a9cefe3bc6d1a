#!/bin/sh
# Waits until the standby on this machine is promoted, and then pauses the whole machine before another member can follow it.
signal=$(ls /var/lib/pontoon/agent/data/volumes/*/*/postgres/standby.signal) || exit
while [ -e "$signal" ]; do sleep 0.01; done
# Nothing can be run on a paused machine, so it says so in a folder of its host, and does not run this again after a boot.
rm /etc/lab/watch
touch /var/log/lab/promoted
kill -STOP -1
exec sleep infinity
