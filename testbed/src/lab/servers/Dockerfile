# A server as a provider hands it over: Debian with systemd, SSH, Python, and the user op, who may use sudo.
FROM pontoon/base:bookworm
# The lab has no way out. So apt's only source is a folder with those of Debian's packages that tests install.
RUN printf '%s\n' force-unsafe-io 'path-exclude=/usr/share/man/*' 'path-exclude=/usr/share/locale/*' \
    >/etc/dpkg/dpkg.cfg.d/lab \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
    apt-utils ca-certificates curl dbus iproute2 iptables openssh-server procps python3 sudo systemd systemd-sysv \
 && apt-get clean \
 && apt-get install --yes --no-install-recommends --download-only --reinstall \
    apparmor ca-certificates debootstrap docker.io git iproute2 minisign nftables pebble ufw unattended-upgrades \
 && mkdir /opt/mirror && cd /opt/mirror && mv /var/cache/apt/archives/*.deb . && apt-ftparchive packages . >Packages \
 && rm -rf /etc/apt/sources.list.d/* /var/lib/apt/lists/* \
 && echo 'deb [trusted=yes] file:/opt/mirror ./' >/etc/apt/sources.list
# The masked units would change the kernel that all machines share, or have nothing to do in a container.
# A home's router forgets idle connections much sooner than a real one, so sshd keeps them busy.
RUN systemctl mask apt-daily.timer apt-daily-upgrade.timer console-getty.service e2scrub_reap.service fstrim.timer \
    getty.target proc-sys-fs-binfmt_misc.automount systemd-binfmt.service systemd-logind.service \
    systemd-modules-load.service systemd-sysctl.service systemd-timesyncd.service systemd-udevd.service \
 && rm -f /usr/sbin/policy-rc.d /var/lib/dbus/machine-id && : >/etc/machine-id \
 && printf 'ClientAliveInterval 5\nClientAliveCountMax 60\n' >/etc/ssh/sshd_config.d/lab.conf \
 && useradd --create-home --shell /bin/bash op && echo 'op ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/op \
 && install -d -o op -g op -m 0700 /home/op/.ssh && install -d -m 0700 /root/.ssh
ENV container=docker
