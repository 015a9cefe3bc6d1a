x-plain: &plain
  image: ${REGISTRY}/plain
  stop_grace_period: 1s

services:
  writer:
    <<: *plain
    volumes:
      - shared:/shared
      - seeded:/srv/seeded
      - /anonymous
      - ./made:/made
  reader:
    <<: *plain
    # Docker fills a volume from the image of the first container that mounts it.
    depends_on: [writer]
    user: ${OWNER}
    volumes:
      - shared:/elsewhere:ro
      - ./conf:/conf:ro
      - ./single.txt:/etc/single.txt:ro
      - ./single.txt:/etc/writable.txt
      - ./data:/data
    secrets:
      - of-file
      - source: of-variable
        target: renamed
      - source: of-variable
        target: executable
        mode: 0555
    configs:
      - of-file
      - source: inline
        target: /etc/inline.conf
  heir:
    <<: *plain
    volumes_from: ["writer:ro"]

volumes:
  shared:
  seeded:

secrets:
  of-file:
    file: secret.txt
  of-variable:
    environment: TOKEN

configs:
  of-file:
    file: config.txt
  inline:
    content: |
      token of ${TOKEN}
