# One node in place of Redis, Kafka, MinIO, etcd and Consul: docker compose -f packaging/compose-dev.yaml up --wait
# It has no TLS and no password, so its ports are published only on 127.0.0.1. See docs/guides/development.md.
name: synod-dev

services:
  synod:
    build: ..
    command: ["server", "--config=/etc/synod/development.toml"]
    environment:
      SYNOD_S3_BUCKETS: ${SYNOD_S3_BUCKETS:-}
    networks:
      default:
        aliases: [redis, kafka, minio, etcd, consul]
    ports:
      - 127.0.0.1:2379:12379 # etcd, Synod's own API and the console
      - 127.0.0.1:6379:16379 # Redis
      - 127.0.0.1:9092:19092 # Kafka
      - 127.0.0.1:9000:9000 # S3
      - 127.0.0.1:6033:6033 # MySQL
      - 127.0.0.1:8500:8500 # Consul
      - 127.0.0.1:8600:8600 # DNS
      - 127.0.0.1:8600:8600/udp
    volumes: ["synod:/var/lib/synod"]
    init: true
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  synod:
