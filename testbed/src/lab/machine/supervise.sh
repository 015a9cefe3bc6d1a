#!/bin/sh
# usage: supervise.sh NAME
# Runs the command in /etc/lab/NAME, and again a second after it has exited, for as long as that file exists.
exec 9>"/run/$1.lock"
flock 9
while command=$(cat "/etc/lab/$1" 2>/dev/null); do
    sh -c "exec $command" >>"/var/log/lab/$1.log" 2>&1 9>&- &
    echo $! >"/run/$1.lab.pid"
    wait
    rm "/run/$1.lab.pid"
    sleep 1
done
