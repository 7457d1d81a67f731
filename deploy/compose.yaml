# Three nodes on one machine: broker and controller each, data in volumes.
#
#   docker compose -f deploy/compose.yaml up -d --build
#
# From the host:            localhost:29092,localhost:39092,localhost:49092
# From another container:   odradek-1:19092,odradek-2:19092,odradek-3:19092 (in the network deploy_default)
# gRPC, from the host:      localhost:50051,localhost:50052,localhost:50053
# gRPC, from a container:   odradek-1:50051,odradek-2:50051,odradek-3:50051
# AMQP, from the host:      amqp://localhost:5672, :5673, :5674 (AMQP_PORT_1 to AMQP_PORT_3 choose other ports)
# AMQP, from a container:   amqp://odradek-1:5672, and likewise the others
# Schema registry:          http://localhost:19644, or from a container http://odradek-1:9644, and likewise the others
# Console:                  http://localhost:19644, :29644, :39644 (also /metrics, /healthz/ready)

x-node: &node
  image: ${ODRADEK_IMAGE:-odradek}
  restart: unless-stopped
  stop_grace_period: 30s

x-environment: &environment
  # All nodes of a cluster share it; make one of your own: `python3 -c "import base64, os;
  # print(base64.urlsafe_b64encode(os.urandom(16)).decode().rstrip('='))"`
  CLUSTER_ID: ${CLUSTER_ID:-b2RyYWRlay1jb21wb3NlMQ}
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_LISTENERS: INTERNAL://:19092,EXTERNAL://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  # gRPC has two listeners too: the first is published for the host, the second is for containers.
  KAFKA_ODRADEK_GRPC_LISTENER: 0.0.0.0:50050
  KAFKA_ODRADEK_GRPC_INTERNAL_LISTENER: 0.0.0.0:50051
  KAFKA_ODRADEK_AMQP_LISTENER: 0.0.0.0:5672
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@odradek-1:9093,2@odradek-2:9093,3@odradek-3:9093
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  # The console may change things, as every Kafka client may here. Remove this line if others can reach port 9644.
  # Volumes from before 0.3.0 get no console unless you set KAFKA_ODRADEK_HTTP_API.
  KAFKA_ODRADEK_HTTP_API_DEFAULT: read-write
  # Producers may register schemas at port 9644, also without the line above.
  KAFKA_ODRADEK_SCHEMA_REGISTRY: auto-write

services:
  odradek-1:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args:
        BASE: ${BASE:-python:3.13-slim}
    hostname: odradek-1
    ports:
      - "127.0.0.1:29092:9092"
      - "127.0.0.1:50051:50050"
      - "127.0.0.1:19644:9644"
      - "127.0.0.1:${AMQP_PORT_1:-5672}:5672"
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://odradek-1:19092,EXTERNAL://localhost:29092
      KAFKA_ODRADEK_GRPC_ADVERTISED_LISTENER: localhost:50051
      KAFKA_ODRADEK_HTTP_ADVERTISED_PORT: 19644
    volumes:
      - data-1:/var/lib/odradek

  odradek-2:
    <<: *node
    hostname: odradek-2
    ports:
      - "127.0.0.1:39092:9092"
      - "127.0.0.1:50052:50050"
      - "127.0.0.1:29644:9644"
      - "127.0.0.1:${AMQP_PORT_2:-5673}:5672"
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://odradek-2:19092,EXTERNAL://localhost:39092
      KAFKA_ODRADEK_GRPC_ADVERTISED_LISTENER: localhost:50052
      KAFKA_ODRADEK_HTTP_ADVERTISED_PORT: 29644
    volumes:
      - data-2:/var/lib/odradek

  odradek-3:
    <<: *node
    hostname: odradek-3
    ports:
      - "127.0.0.1:49092:9092"
      - "127.0.0.1:50053:50050"
      - "127.0.0.1:39644:9644"
      - "127.0.0.1:${AMQP_PORT_3:-5674}:5672"
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://odradek-3:19092,EXTERNAL://localhost:49092
      KAFKA_ODRADEK_GRPC_ADVERTISED_LISTENER: localhost:50053
      KAFKA_ODRADEK_HTTP_ADVERTISED_PORT: 39644
    volumes:
      - data-3:/var/lib/odradek

  # Runs with `--profile backup`. By default it writes to the volume `backups`, which `down -v` deletes too.
  backup:
    <<: *node
    profiles: [backup]
    command: backup create ${BACKUP_LOCATION:-/var/lib/odradek/backups} --every ${BACKUP_EVERY:-30s} --keep ${BACKUP_KEEP:-14}
    # The image's check is that of a node. `odradek doctor` and the nodes' metrics watch the backups.
    healthcheck:
      disable: true
    environment:
      ODRADEK_SERVER: odradek-1:50051,odradek-2:50051,odradek-3:50051
      # For s3://BUCKET/PREFIX. They come from deploy/.env or the shell, if they are set there.
      AWS_ACCESS_KEY_ID:
      AWS_SECRET_ACCESS_KEY:
      AWS_SESSION_TOKEN:
      AWS_REGION:
      AWS_ENDPOINT_URL:
    volumes:
      - backups:/var/lib/odradek

volumes:
  backups:
  data-1:
  data-2:
  data-3:
