# Each service writes to /log/order what it does. The ones that are waited for are slow, so that not waiting shows.
x-plain: &plain
  image: ${REGISTRY}/plain
  entrypoint: [bash, -c]
  volumes: ["log:/log"]
  stop_grace_period: 3s

services:
  app:
    <<: *plain
    depends_on:
      migrate: { condition: service_completed_successfully }
      optional: { condition: service_started, required: false }
    stop_signal: SIGUSR1
    healthcheck:
      test: test -e /tmp/ready
      interval: 1s
    command:
      - |
        trap 'echo "app got SIGUSR1" >>/log/signals; exit' USR1
        echo "app started" >>/log/order
        touch /tmp/ready
        sleep 8 & wait
        touch /tmp/settled
        sleep infinity & wait
  migrate:
    <<: *plain
    depends_on:
      db: { condition: service_healthy }
    command: ['echo "migrate started" >>/log/order; sleep 2; echo "migrate ended" >>/log/order']
  db:
    <<: *plain
    healthcheck:
      test: [CMD, test, -e, /tmp/ready]
      interval: 1s
      retries: 60
    command:
      - |
        trap exit TERM
        echo "db started" >>/log/order
        sleep 3
        echo "db healthy" >>/log/order
        touch /tmp/ready
        sleep infinity & wait
  # It only finds db if that has been started.
  once:
    <<: *plain
    restart: "no"
    dns: 127.0.0.1
    depends_on: [db]
    command: ['getent hosts db >/dev/null && echo "found db" >>/log/once || echo "no db" >>/log/once']
  optional:
    <<: *plain
    profiles: [unused]

volumes:
  log:
