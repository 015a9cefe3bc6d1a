services:
  broker:
    image: ${REGISTRY}/rabbitmq
    # RabbitMQ names its node and its data after the host, and must be able to resolve that name.
    hostname: rabbit
    volumes: ["broker:/var/lib/rabbitmq"]
    configs:
      - source: rabbitmq
        target: /etc/rabbitmq/rabbitmq.conf
    healthcheck:
      test: [CMD, bash, -c, "</dev/tcp/127.0.0.1/5672"]
      interval: 1s
      retries: 120
  worker:
    image: ${REGISTRY}/celery
    depends_on:
      broker: { condition: service_healthy }
    environment:
      BROKER: amqp://worker:secret@broker
    working_dir: /tasks
    volumes: ["./tasks.py:/tasks/tasks.py:ro"]
    command: --app tasks worker --pool solo --without-mingle --without-gossip

volumes:
  broker:

configs:
  rabbitmq:
    content: |
      default_user = worker
      default_pass = secret
