# Uptime Kuma monitors web sites. Open it right after the deploy: its first visitor becomes the admin.
name: uptime-kuma

services:
  uptime-kuma:
    image: louislam/uptime-kuma:2
    ports: ["3001:3001"]
    volumes:
      - data:/app/data

volumes:
  data:
