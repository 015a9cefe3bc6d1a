#!/bin/bash
# Passes its input to import_loader.sh.
set -e
# A second sender would continue the dump of the first.
mkdir /tmp/import.claimed
until [ -p /tmp/import ]; do sleep 0.1; done
# The pipe stays open until the mark is there.
exec 3>/tmp/import
echo ready
cat >&3
touch /tmp/import.complete
