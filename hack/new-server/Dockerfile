# A new Debian 13 server, whose Docker comes from our installer. Python is for registry.py.
FROM pontoon/base:trixie
COPY install.sh /root/
RUN echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/test && mkdir -p /run/systemd/system && sh /root/install.sh --docker \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
    ca-certificates curl debootstrap git iproute2 procps python3 \
 && apt-get clean && rm -r /run/systemd
