# Nextcloud keeps files, calendars and contacts. Upgrade it by one major version at a time.
name: nextcloud

services:
  nextcloud:
    image: nextcloud:33-apache
    ports: ["8080:80"]
    environment:
      NEXTCLOUD_TRUSTED_DOMAINS: ${DOMAIN:?the public host name, as in cloud.example.org}
      OVERWRITEPROTOCOL: ${PROTOCOL:-https}
      NEXTCLOUD_ADMIN_USER: admin
      NEXTCLOUD_ADMIN_PASSWORD: ${ADMIN_PASSWORD:?the password of the user admin}
      POSTGRES_HOST: db
      POSTGRES_DB: nextcloud
      POSTGRES_USER: nextcloud
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes:
      - files:/var/www/html
    mem_limit: 1G
    depends_on:
      db:
        condition: service_healthy

  db:
    image: postgres:17
    environment:
      POSTGRES_USER: nextcloud
      POSTGRES_PASSWORD: ${DB_PASSWORD:?a password of letters and digits for the database}
    volumes:
      - db:/var/lib/postgresql/data
    healthcheck:
      # Over TCP, because the server that sets up a new database listens only on its socket.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, nextcloud]
    mem_limit: 256M

volumes:
  files:
  db:
