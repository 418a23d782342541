# Three nodes on one machine: docker compose -f packaging/compose.yaml up --wait
# They use no TLS, so their ports are published only on 127.0.0.1. compose-secure.yaml has TLS and users.
name: synod

x-node: &node
  build: ..
  restart: unless-stopped
  init: true
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 30s
  entrypoint:
    - synod
    - server
    - --data=/var/lib/synod
    - --initial-cluster=n1=n1:2380,n2=n2:2380,n3=n3:2380
    - --auto-join
    - --listen-client=0.0.0.0:2379
    - --listen-peer=0.0.0.0:2380
    - --listen-redis=0.0.0.0:6379
    - --keep-history=24h
    - --job-commands=${SYNOD_JOB_COMMANDS:-false}
    - --insecure

services:
  n1:
    <<: *node
    command: ["--name=n1", "--advertise-client=n1:2379", "--advertise-redis=n1:6379"]
    ports: ["127.0.0.1:2379:2379", "127.0.0.1:6379:6379"]
    volumes: ["n1:/var/lib/synod"]
  n2:
    <<: *node
    command: ["--name=n2", "--advertise-client=n2:2379", "--advertise-redis=n2:6379"]
    ports: ["127.0.0.1:2389:2379", "127.0.0.1:6389:6379"]
    volumes: ["n2:/var/lib/synod"]
  n3:
    <<: *node
    command: ["--name=n3", "--advertise-client=n3:2379", "--advertise-redis=n3:6379"]
    ports: ["127.0.0.1:2399:2379", "127.0.0.1:6399:6379"]
    volumes: ["n3:/var/lib/synod"]

volumes:
  n1:
  n2:
  n3:
