# MediaWiki on PostgreSQL and Redis, behind nginx.
x-wiki: &wiki
  image: ${REGISTRY}/mediawiki
  environment:
    MW_CONFIG_FILE: /settings/LocalSettings.php
  volumes: ["settings:/settings"]

services:
  proxy:
    image: ${REGISTRY}/nginx
    ports: ["80"]
    depends_on: [wiki]
    volumes: ["./nginx.conf:/etc/nginx/conf.d/wiki.conf:ro"]
  wiki:
    <<: *wiki
    depends_on:
      install: { condition: service_completed_successfully }
      cache: { condition: service_started }
  # It would fail if it ran twice.
  install:
    <<: *wiki
    depends_on:
      db: { condition: service_healthy }
    user: www-data
    secrets: [db-password]
    configs: [install.sh]
    command: sh /install.sh
  db:
    image: ${REGISTRY}/postgres
    environment:
      POSTGRES_USER: wiki
      POSTGRES_DB: wiki
      POSTGRES_PASSWORD_FILE: /run/secrets/db-password
    secrets: [db-password]
    shm_size: 128m
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready --host 127.0.0.1 --username "$$POSTGRES_USER"
      interval: 1s
      retries: 120
  cache:
    image: ${REGISTRY}/redis

volumes:
  db:
  settings:

secrets:
  db-password:
    file: db-password.txt

configs:
  install.sh:
    file: install.sh

networks:
  default:
    # So that Compose publishes the port only on loopback.
    driver_opts:
      com.docker.network.bridge.host_binding_ipv4: 127.0.0.1
