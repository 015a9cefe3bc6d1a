#!/bin/sh
# A machine's Docker. It starts with the images of the data folder /seed, whose layers all machines share instead of unpacking them.
set -eu
store=--storage-driver=overlay2
if [ "${IMAGE_STORE:-}" = containerd ]; then
    store=--feature=containerd-snapshotter=true
elif [ ! -d /var/lib/docker/image ]; then
    sh /lab/link_seed.sh
fi
# Below the machine's control group, so that its containers share its processor time and are removed with it.
exec dockerd "$store" --insecure-registry 10.0.0.0/8 \
    --cgroup-parent "$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)/inner"
