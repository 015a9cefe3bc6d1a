# Debian has no MongoDB, so the hosts need a registry.
FROM mongo:8.0
COPY common.sh service.sh /service/
RUN chown mongodb /data
WORKDIR /service
USER mongodb
ENV HOME=/tmp
ENTRYPOINT []
