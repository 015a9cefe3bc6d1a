#!/bin/sh
# Gives a Docker that has never run the images of the data folder /seed. All machines share their layers.
set -eu
mkdir -p /var/lib/docker/overlay2
cd /var/lib/docker
cp -a /seed/overlay2/l overlay2/
for files in /seed/overlay2/*/diff; do
    layer=${files%/diff}
    own=${layer#/seed/}
    mkdir "$own"
    find "$layer" -maxdepth 1 -type f -exec cp -t "$own" {} +
    ln -s "$files" "$own/diff"
done
cp -a /seed/image .
