# Miniflux is a feed reader.
name: miniflux

services:
  miniflux:
    image: miniflux/miniflux:latest
    ports: ["8080:8080"]
    environment:
      BASE_URL: ${URL:?the public address, as in https://feeds.example.org}
      DATABASE_URL: postgres://miniflux:${DB_PASSWORD}@db/miniflux?sslmode=disable
      RUN_MIGRATIONS: "1"
      CREATE_ADMIN: "1"
      ADMIN_USERNAME: admin
      ADMIN_PASSWORD: ${ADMIN_PASSWORD:?the password of the user admin}
    mem_limit: 128M
    depends_on:
      db:
        condition: service_healthy

  db:
    image: postgres:17
    environment:
      POSTGRES_USER: miniflux
      POSTGRES_PASSWORD: ${DB_PASSWORD:?a password of letters and digits for the database}
    volumes:
      - db:/var/lib/postgresql/data
    healthcheck:
      # Over TCP, because the server that sets up a new database listens only on its socket.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, miniflux]
    mem_limit: 256M

volumes:
  db:
