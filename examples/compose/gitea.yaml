# Gitea hosts git repositories, here over HTTP only. Open it right after the deploy: its first visitor sets it up.
name: gitea

services:
  gitea:
    image: gitea/gitea:1
    ports: ["3000:3000"]
    environment:
      GITEA__server__ROOT_URL: ${URL:?the public address, as in https://git.example.org}
      GITEA__server__DISABLE_SSH: "true"
    volumes:
      - data:/data

volumes:
  data:
