#!/bin/sh
# A server's first process: prepares its disk, its network and Docker's settings, then becomes systemd.
set -eu
mount -o remount,rw /proc/sys

# A new disk hides what the image has in /var/lib.
if [ ! -d /var/lib/dpkg ]; then
    mount --bind / /mnt
    cp -a /mnt/var/lib/. /var/lib/
    umount /mnt
    sh /lab/link_seed.sh
    sync -f /var/lib
fi

if [ -e /etc/lab-address ]; then
    ip -4 address flush dev eth0
    ip address add "$(cat /etc/lab-address)" dev eth0
fi
ip route replace default via "$ROUTER"
echo "nameserver $ROUTER" >/etc/resolv.conf
[ ! -e /etc/lab-home ] || sh /lab/home.sh

# Containers share the kernel's boot id, by which `pontoon host reboot` tells machines and boots apart.
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id

# As in dockerd.sh. With cgroup v2, systemd places the containers.
group=$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)
mkdir -p /etc/docker
[ -z "$group" ] || printf '{"cgroup-parent": "%s/inner"}\n' "$group" >/etc/docker/daemon.json
# systemd does that on a real machine, and leaves it out in a container. The mirrors of volumes need it.
mount --make-rshared /
exec /sbin/init
