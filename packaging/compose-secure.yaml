# Three nodes with TLS and users. n2 and n3 need a token for their first start:
#
#     export COMPOSE_FILE=packaging/compose-secure.yaml
#     docker compose up --wait n1
#     SYNOD_JOIN_TOKEN=$(docker compose exec -T n1 synod join-tokens create --ttl 1h) docker compose up --wait
name: synod-secure

x-environment: &environment
  # For commands in `docker compose exec`, which run as the cluster's user root.
  SYNOD_CLIENT_CONFIG: /var/lib/synod/pki/client/config.toml

x-node: &node
  build: ..
  restart: unless-stopped
  init: true
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 30s
  environment:
    <<: *environment
    SYNOD_JOIN_TOKEN: ${SYNOD_JOIN_TOKEN:-}
  healthcheck:
    # The metrics port has no TLS.
    test: [CMD, env, -u, SYNOD_CLIENT_CONFIG, synod, health, "--endpoints=http://127.0.0.1:2381"]
    # These are the image's values, which podman drops when the test is replaced.
    interval: 10s
    timeout: 5s
    start_period: 60s
  entrypoint:
    - synod
    - server
    - --secure
    - --data=/var/lib/synod
    - --listen-client=0.0.0.0:2379
    - --listen-peer=0.0.0.0:2380
    - --listen-redis=0.0.0.0:6379
    - --keep-history=24h
    - --job-commands=${SYNOD_JOB_COMMANDS:-false}

services:
  n1:
    <<: *node
    environment: *environment
    command:
      - --name=n1
      - --advertise-client=https://n1:2379
      - --advertise-peer=https://n1:2380
      - --advertise-redis=n1:6379
    ports: ["127.0.0.1:2379:2379", "127.0.0.1:6379:6379"]
    volumes: ["n1:/var/lib/synod"]
  n2:
    <<: *node
    command:
      - --name=n2
      - --join=n1:2380
      - --advertise-client=https://n2:2379
      - --advertise-peer=https://n2:2380
      - --advertise-redis=n2:6379
    ports: ["127.0.0.1:2389:2379", "127.0.0.1:6389:6379"]
    volumes: ["n2:/var/lib/synod"]
  n3:
    <<: *node
    command:
      - --name=n3
      - --join=n1:2380
      - --advertise-client=https://n3:2379
      - --advertise-peer=https://n3:2380
      - --advertise-redis=n3:6379
    ports: ["127.0.0.1:2399:2379", "127.0.0.1:6399:6379"]
    volumes: ["n3:/var/lib/synod"]

volumes:
  n1:
  n2:
  n3:
