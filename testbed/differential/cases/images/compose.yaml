services:
  # With the image's USER, WORKDIR, ENTRYPOINT, CMD, PORT, VOLUME and HEALTHCHECK.
  unchanged:
    image: ${REGISTRY}/opinionated
    stop_grace_period: 1s
  # Becomes healthy by the image's check, and has then written a file.
  slow:
    image: ${REGISTRY}/opinionated
    stop_grace_period: 1s
    command: [another, command]
    volumes: ["shared:/srv/seeded"]
  # A new entrypoint drops the image's command.
  client:
    image: ${REGISTRY}/opinionated
    stop_grace_period: 1s
    depends_on:
      slow: { condition: service_healthy }
    healthcheck: { disable: true }
    volumes: ["shared:/srv/seeded"]
    entrypoint: [sh, -c, 'echo "$$0 $$*" >/tmp/arguments; cp /srv/seeded/ready /tmp/at-start; exec sleep infinity']
  supervised:
    image: ${REGISTRY}/s6

volumes:
  shared:
