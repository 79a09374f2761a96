# Three nodes with the same settings. docs/guides/containers.md explains how to build the image and create the secrets.

x-node: &node
  image: holdfast
  command: [kvd, run, --http, "0.0.0.0:7201"]
  environment:
    # The node creates its folder in the volume, and so owns it whichever user it runs as.
    HOLDFAST_NODE_DIR: /var/lib/holdfast/node
    HOLDFAST_MEMBERS: n1:7101,n2:7101,n3:7101
    HOLDFAST_CLUSTER_SECRET_FILE: /run/secrets/cluster
    HOLDFAST_RECOVERY_SECRET_FILE: /run/secrets/recovery
  secrets: [cluster, recovery]
  healthcheck:
    test: kvd ready
    interval: 5s
    start_period: 2m
  read_only: true
  tmpfs: [/tmp]
  restart: unless-stopped
  stop_grace_period: 30s

services:
  n1:
    <<: *node
    hostname: n1
    volumes: ["n1:/var/lib/holdfast"]
  n2:
    <<: *node
    hostname: n2
    volumes: ["n2:/var/lib/holdfast"]
  n3:
    <<: *node
    hostname: n3
    volumes: ["n3:/var/lib/holdfast"]

volumes:
  n1: {}
  n2: {}
  n3: {}

secrets:
  cluster:
    file: ./secrets/cluster
  recovery:
    file: ./secrets/recovery
