x-plain: &plain
  image: ${REGISTRY}/plain
  stop_grace_period: 1s

services:
  confined:
    <<: *plain
    init: true
    user: alice
    group_add: [audio, "4242"]
    working_dir: /made/by/docker
    hostname: confined-host
    read_only: true
    stdin_open: true
    shm_size: 100m
    tmpfs: [/run, "/scratch:size=8m,mode=1770,uid=1500,exec"]
    volumes:
      - type: tmpfs
        target: /long
        tmpfs: { size: 4194304 }
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    ulimits:
      nofile: { soft: 2000, hard: 3000 }
      core: 0
    sysctls:
      net.core.somaxconn: 777
    mem_limit: 200m
    cpus: 0.5
    pids_limit: 99
  numeric:
    <<: *plain
    init: false
    user: "4000:4001"
    cap_drop: [NET_RAW, CAP_MKNOD]
    deploy:
      resources:
        limits: { memory: 64M, cpus: "0.25" }
    entrypoint: [python3, -c, "import signal; signal.pause()"]
    command: one "" "two words" 'single $$HOME' back\ slash * && cut
