FROM pontoon/base:trixie

RUN printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d \
    && mkdir -p /etc/postgresql-common /usr/share/man/man1 /usr/share/man/man7 \
    && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
    && apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        -o Dpkg::Options::=--force-unsafe-io -o Dpkg::Options::=--force-confold \
        wordpress wordpress-theme-twentytwentyfive apache2 libapache2-mod-php php-mysql mariadb-server \
        postgresql-17 redis-server \
    && apt-get clean && rm -rf /var/lib/apt/lists/* /var/lib/mysql/* \
    && useradd --uid 10001 --create-home app

COPY micromamba trusted.crt /tmp/
RUN /tmp/micromamba create --yes --quiet --root-prefix /tmp/mamba --prefix /opt/conda --ssl-verify /tmp/trusted.crt \
        --override-channels --channel conda-forge python=3.15 pip gitea=1.25 mongodb=8.3 \
    && /opt/conda/bin/python -m pip install --no-cache-dir --cert /tmp/trusted.crt \
        django==6.1.4 gunicorn==27.0.1 'psycopg[binary]==3.3.11' redis==8.2.1 pymongo==4.21.0 \
    && rm -rf /tmp/*

ENV PATH=/usr/sbin:/usr/bin:/usr/lib/postgresql/17/bin:/opt/conda/bin LANG=C.UTF-8 USER=app
USER app
