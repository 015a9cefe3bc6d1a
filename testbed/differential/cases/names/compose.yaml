x-plain: &plain
  image: ${REGISTRY}/plain
  # Nothing answers there, so a name that Docker does not know is not asked for outside the container.
  dns: 127.0.0.1
  stop_grace_period: 1s

services:
  client:
    <<: *plain
    links: ["echo:linked"]
    extra_hosts: ["nas:192.0.2.5", "printer=192.0.2.6"]
  echo:
    <<: *plain
    container_name: ${COMPOSE_PROJECT_NAME}-named
    hostname: echo-host
    networks:
      default:
        aliases: [alias, dotted.alias.test]
    command:
      - python3
      - -c
      - |
        import socket
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind(("", 5353))
        while True:
            data, sender = server.recvfrom(100)
            server.sendto(data.upper(), sender)
  twice:
    <<: *plain
    scale: 2
  apart:
    <<: *plain
    networks: [apart]

networks:
  apart:
