#!/bin/bash
# Runs its arguments with the input that import_receiver.sh sends. Input that breaks off never ends, so it cannot look complete.
mkfifo /tmp/import

# Every process that this one starts inherits the lock.
exec 9>/tmp/import.lock
flock 9

# SIGTERM reaches all of them. Our exit would bring a second one, while transfer.sh drops what it has loaded.
stop() { exec 9>&-; flock --timeout 25 /tmp/import.lock true; exit 1; }
trap stop TERM

# It keeps the pipe open until its readers have ended.
give_up() { echo "$1" >&2; trap "" TERM; kill 0; sleep 3; exit; }
await_sender() { for _ in {1..1200}; do [ -e /tmp/import.claimed ] && return; sleep 0.1; done; give_up "no dump was sent within 2 minutes"; }
feed() { await_sender; cat /tmp/import || return; [ -e /tmp/import.complete ] || give_up "the dump broke off"; }

"$@" < <(feed) & wait $!
