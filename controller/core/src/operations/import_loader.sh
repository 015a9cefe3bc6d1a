#!/bin/bash
# Runs its arguments with the input that import_receiver.sh sends. Input that breaks off never ends, so it cannot look complete.
mkfifo /tmp/import

# The pause lets transfer.sh drop what it has loaded.
stop() { trap "" TERM; kill 0; sleep 3; exit 1; }
trap stop TERM

# It keeps the pipe open until it is killed.
give_up() { echo "$1" >&2; kill $$; sleep infinity; }
await_sender() { for _ in {1..1200}; do [ -e /tmp/import.claimed ] && return; sleep 0.1; done; give_up "no dump was sent within 2 minutes"; }
feed() { await_sender; cat /tmp/import || return; [ -e /tmp/import.complete ] || give_up "the dump broke off"; }

"$@" < <(feed) & wait $!
