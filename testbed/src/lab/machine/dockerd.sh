#!/bin/sh
# A machine's Docker. It starts with the images of the data folder /seed, whose layers all machines share instead of unpacking them.
set -eu
cd /var/lib/docker
store=--storage-driver=overlay2
if [ "${IMAGE_STORE:-}" = containerd ]; then
    store=--feature=containerd-snapshotter=true
elif [ ! -d image ]; then
    mkdir -p overlay2
    cp -a /seed/overlay2/l overlay2/
    for files in /seed/overlay2/*/diff; do
        layer=${files%/diff}
        own=${layer#/seed/}
        mkdir "$own"
        find "$layer" -maxdepth 1 -type f -exec cp -t "$own" {} +
        ln -s "$files" "$own/diff"
    done
    cp -a /seed/image .
fi
# Below the machine's control group, so that its containers share its processor time and are removed with it.
exec dockerd "$store" --insecure-registry 10.0.0.0/8 \
    --cgroup-parent "$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)/inner"
