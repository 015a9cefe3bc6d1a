# Vaultwarden is a server for Bitwarden clients, and needs HTTPS. Once you have an account, deploy again with SIGNUPS=false.
name: vaultwarden

services:
  vaultwarden:
    image: vaultwarden/server:latest
    ports: ["8080:80"]
    environment:
      DOMAIN: ${URL:?the public address, as in https://vault.example.org}
      SIGNUPS_ALLOWED: ${SIGNUPS:-true}
    volumes:
      - data:/data
    mem_limit: 256M

volumes:
  data:
