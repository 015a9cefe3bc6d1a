# Each named stage but `common` is an image of the registry. They start their programs the way the official images do.
FROM pontoon/base:bookworm AS common
COPY add-packages /usr/local/bin/
# For probe.py.
RUN add-packages python3

FROM common AS plain
RUN groupadd --gid 1500 staffers && groupadd --gid 1600 readers && \
    useradd --uid 1500 --gid 1500 --groups readers --create-home alice && \
    install -d -o alice -g staffers -m 2750 /srv/seeded && echo "from the image" >/srv/seeded/first
ENV FROM_IMAGE=image REPLACED=image
CMD ["sleep", "infinity"]

FROM plain AS opinionated
COPY greet /usr/local/bin/
ENV PORT=3000
EXPOSE 3000 9000
USER alice
WORKDIR /home/alice
VOLUME /srv/seeded
HEALTHCHECK --interval=1s --retries=60 CMD ["test", "-e", "/tmp/ready"]
ENTRYPOINT ["greet", "from the entrypoint"]
CMD ["from the command"]

FROM common AS s6
RUN add-packages s6
# Debian has no s6-overlay. This image has the two things that matter of it: its folder, and an /init that must be PID 1.
COPY s6-init /init
RUN mkdir -p /package/admin/s6-overlay /etc/services.d/sleeper && \
    printf '#!/bin/sh\nexec s6-setuidgid nobody sleep infinity\n' >/etc/services.d/sleeper/run && chmod +x /etc/services.d/sleeper/run
ENTRYPOINT ["/init"]

FROM common AS nginx
RUN add-packages nginx && rm /etc/nginx/sites-enabled/default
EXPOSE 80
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off;"]

FROM common AS redis
RUN add-packages redis-server && install -d -o redis -g redis /data
VOLUME /data
WORKDIR /data
EXPOSE 6379
ENTRYPOINT ["setpriv", "--reuid=redis", "--regid=redis", "--init-groups"]
CMD ["redis-server", "--protected-mode", "no"]

FROM common AS postgres
RUN add-packages postgresql-common && echo "create_main_cluster = false" >>/etc/postgresql-common/createcluster.conf && \
    add-packages postgresql-15 && rm -rf /usr/lib/postgresql/15/lib/bitcode /usr/lib/*/libLLVM* /usr/lib/*/libz3* && \
    install -d -o postgres -g postgres -m 0700 /var/lib/postgresql/data
COPY start-postgres /usr/local/bin/
ENV PATH=/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin PGDATA=/var/lib/postgresql/data
VOLUME /var/lib/postgresql/data
EXPOSE 5432
STOPSIGNAL SIGINT
ENTRYPOINT ["start-postgres"]
CMD ["postgres", "-c", "listen_addresses=*", "-c", "jit=off"]

FROM common AS rabbitmq
RUN add-packages rabbitmq-server
ENV HOME=/var/lib/rabbitmq LANG=C.UTF-8
VOLUME /var/lib/rabbitmq
EXPOSE 4369 5672 25672
ENTRYPOINT ["setpriv", "--reuid=rabbitmq", "--regid=rabbitmq", "--init-groups"]
CMD ["/usr/lib/rabbitmq/bin/rabbitmq-server"]

FROM common AS celery
COPY ca-certificates.crt /tmp/
RUN add-packages python3-venv && python3 -m venv /opt/celery && \
    /opt/celery/bin/pip install --quiet --no-cache-dir --cert /tmp/ca-certificates.crt celery==5.5.3
USER nobody
ENTRYPOINT ["/opt/celery/bin/celery"]

FROM common AS mediawiki
# Without its extensions and translations it is a third of the size. nginx is only there so that apt does not choose Apache.
RUN add-packages mediawiki php-fpm php-cli php-pgsql php-redis nginx && \
    rm -rf /usr/share/mediawiki/extensions-core/* /var/lib/mediawiki/extensions/* && \
    find /usr/share/mediawiki -path '*/i18n/*' -name '*.json' ! -name en.json -delete && \
    sed -i -e 's/^listen = .*/listen = 9000/' -e 's/^;clear_env = no/clear_env = no/' /etc/php/8.2/fpm/pool.d/www.conf && \
    install -d /run/php && install -d -o www-data -g www-data /settings
WORKDIR /var/lib/mediawiki
EXPOSE 9000
STOPSIGNAL SIGQUIT
CMD ["php-fpm8.2", "--nodaemonize"]
