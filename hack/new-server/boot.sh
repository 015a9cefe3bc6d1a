#!/bin/sh
# The server's first process: the registries, and Docker.
set -eu
mount -o remount,rw /proc/sys
cat /test/cert.pem >>/etc/ssl/certs/ca-certificates.crt
python3 /scripts/registry.py /test /blobs 2>/test/registry.log &

# As Debian's cloud images name their mirror.
# shellcheck disable=SC2016 # apt expands it
apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Release: trixie' | head -n 1 >/etc/apt/debian.list
echo 'deb mirror+file:///etc/apt/debian.list trixie main' >/etc/apt/sources.list
rm -f /etc/apt/sources.list.d/*

# As on a server whose Docker 29 somebody else has installed.
[ "${IMAGE_STORE:-}" != containerd ] || echo '{"features": {"containerd-snapshotter": true}}' >/etc/docker/daemon.json
exec dockerd --cgroup-parent "$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)/inner" 2>/test/docker.log
