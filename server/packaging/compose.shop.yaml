# A service that reads a secret from the files of its sidecar. Save this beside compose.yaml as compose.override.yaml.

services:
  # Runs at each `up`, and acts only while the sidecar has no identity. It makes itself an administrator with the folder of n1
  # and the cluster secret, and keeps that key in memory.
  setup:
    image: holdfast
    command:
      - sh
      - -ec
      - |
        cd /var/lib/kvagent
        [ ! -d identity ] || exit 0
        kvd operator renew --cluster-secret-file /run/secrets/cluster --out /tmp/admin >/dev/null
        export HOLDFAST_CONTEXT=/tmp/admin/admin.toml
        kvctl status --wait healthy --timeout 5m
        kvctl list shop/ | grep -q '^shop/password ' || kvctl secret generate shop/password
        kvctl role set shop --allow read,reveal:shop/
        rm -rf new
        kvctl identity issue shop --role shop --out new
        mv new identity
    environment:
      HOLDFAST_NODE_DIR: /var/lib/holdfast/node
    secrets: [cluster]
    tmpfs: [/tmp]
    volumes: ["n1:/var/lib/holdfast:ro", "shop-agent:/var/lib/kvagent"]
    depends_on:
      n1: { condition: service_healthy }
      n2: { condition: service_healthy }
      n3: { condition: service_healthy }
    read_only: true
    restart: on-failure

  shop-agent:
    image: holdfast
    hostname: shop
    command: [kvagent, run]
    # The agent can give its files only to a group that it is in.
    group_add: ["4242"]
    volumes:
      - ./shop-agent.toml:/etc/holdfast/kvagent.toml:ro
      - shop-agent:/var/lib/kvagent
      - shop-files:/srv/holdfast
    depends_on:
      setup: { condition: service_completed_successfully }
    # Asks /readyz without curl, and prints the reason for a failure.
    healthcheck:
      test: >-
        bash -ec 'exec 3<>/dev/tcp/127.0.0.1/7202; printf "GET /readyz HTTP/1.0\r\n\r\n" >&3;
        answer=$$(tail -n 1 <&3); echo "$$answer"; [ "$$answer" = ok ]'
      interval: 5s
      start_period: 1m
    read_only: true
    restart: unless-stopped

  # Put your own image and command here. It needs nothing of Holdfast but the files.
  shop:
    image: holdfast
    user: "4242:4242"
    command:
      - sh
      - -c
      - |
        trap exit TERM
        while true; do
            echo "the password has $$(wc -c </srv/holdfast/shop/current/password) bytes"
            sleep 10 & wait
        done
    volumes: ["shop-files:/srv/holdfast:ro"]
    depends_on:
      # If the sidecar stays unhealthy, the service still starts with the last files.
      shop-agent: { condition: service_healthy, required: false }
    read_only: true
    restart: unless-stopped

volumes:
  shop-agent: {}
  shop-files: {}
