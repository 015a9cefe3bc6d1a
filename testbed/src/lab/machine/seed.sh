#!/bin/sh
# Loads the images on standard input into Docker's data folder /seed.
set -eu
# Machines cannot share the layers of that store, so each loads the archive.
if [ "${IMAGE_STORE:-}" = containerd ]; then
    cat >/seed/images.tar
    exec touch /seed/complete
fi
dockerd --data-root /seed --storage-driver overlay2 --bridge none --iptables=false >/tmp/log 2>&1 &
timeout 120 sh -c 'until docker version >/dev/null 2>&1; do sleep 0.2; done' || { cat /tmp/log >&2; exit 1; }
docker load --quiet
kill $!
wait
touch /seed/complete
