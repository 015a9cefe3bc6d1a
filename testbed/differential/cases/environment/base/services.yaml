services:
  root:
    image: ${REGISTRY}/plain
    stop_grace_period: 1s
    environment:
      OF_ROOT: extended twice
  base:
    extends: root
    env_file: base.env
    working_dir: /srv
    environment:
      OVERRIDDEN: by the base
    tmpfs: [/of-base]
