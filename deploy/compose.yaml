# Three nodes on one machine, for trying gossip-rs and developing workers. Build the image with `make dist` first.
# There is no TLS, so the ports are published only on loopback.
name: gossip-rs-example

x-node: &node
  image: ${GOSSIP_IMAGE:-gossip-rs:0.8.0}
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  tmpfs: [/tmp]
  healthcheck:
    test: gossipctl --node 127.0.0.1:7001 --json status | grep -q '"ready":true'
    interval: 2s
    retries: 15

x-environment: &environment
  GOSSIP_LISTEN: 0.0.0.0:7001
  GOSSIP_HTTP_LISTEN: 0.0.0.0:7080
  GOSSIP_PEERS: n1=n1:7001,n2=n2:7001,n3=n3:7001
  # A node that lost its volume waits for `gossipctl replace`, and then rejoins through these addresses.
  GOSSIP_JOIN: n1:7001,n2:7001,n3:7001
  GOSSIP_DATA: /var/lib/gossip
  GOSSIP_INSECURE: "true"
  # For `docker compose exec n1 gossipctl`.
  GOSSIP_ENDPOINTS: n1:7001,n2:7001,n3:7001

services:
  n1:
    <<: *node
    environment: { <<: *environment, GOSSIP_ID: n1 }
    volumes: ["n1:/var/lib/gossip"]
    ports: ["127.0.0.1:7001:7001", "127.0.0.1:7080:7080"]
  n2:
    <<: *node
    environment: { <<: *environment, GOSSIP_ID: n2 }
    volumes: ["n2:/var/lib/gossip"]
    ports: ["127.0.0.1:7002:7001"]
  n3:
    <<: *node
    environment: { <<: *environment, GOSSIP_ID: n3 }
    volumes: ["n3:/var/lib/gossip"]
    ports: ["127.0.0.1:7003:7001"]

volumes:
  n1:
  n2:
  n3:
