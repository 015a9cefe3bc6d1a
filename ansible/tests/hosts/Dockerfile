# A machine as a provider hands it over: Debian with systemd, an SSH server, Python, a user who may use sudo; and Docker.
FROM pontoon/base:bookworm
# Empty for a machine without Docker.
ARG ENGINE="docker.io iptables"
RUN printf 'force-unsafe-io\npath-exclude=/usr/share/man/*\npath-exclude=/usr/share/locale/*\n' >/etc/dpkg/dpkg.cfg.d/test \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
    systemd systemd-sysv dbus openssh-server sudo python3-minimal libpython3-stdlib ca-certificates curl iproute2 procps $ENGINE \
 && apt-get clean && rm -rf /var/lib/apt/lists/* \
 && systemctl mask systemd-logind.service getty.target console-getty.service systemd-udevd.service \
    systemd-networkd.service systemd-resolved.service systemd-timesyncd.service apt-daily.timer apt-daily-upgrade.timer \
 && useradd --create-home --shell /bin/bash op \
 && printf 'op ALL=(ALL) NOPASSWD: ALL\n' >/etc/sudoers.d/op \
 && install -d -o op -g op -m 0700 /home/op/.ssh
STOPSIGNAL SIGRTMIN+3
CMD ["/sbin/init"]
