# Five nodes to be tested and the machine that tests them. `docker/up` starts it and waits; `make jepsen` does the rest.
# Control makes the SSH key at its first start, into docker/secret, where Jepsen finds it that runs outside of control. The node image
# holds no binary: Jepsen uploads it.
# Addresses are static, so that a restarted node is still the same peer.

x-node: &node
  image: gossip-rs-node
  # n1 has it built, and no registry has it.
  pull_policy: never
  # An init process, or daemons that were killed would stay zombies.
  init: true
  # For iptables and tc. Nothing else: a node must not be able to set the host's clock.
  cap_add:
    - NET_ADMIN
  stop_grace_period: 1s
  volumes:
    - ./docker/secret:/run/gossip:ro
    # What scanners on all nodes have in common.
    - shared:/shared
  healthcheck:
    test: ["CMD", "pgrep", "-x", "sshd"]
    interval: 2s
    timeout: 2s
    retries: 15

services:
  n1:
    <<: *node
    # Of the image that all five have: docker/up builds before it starts them.
    build:
      context: docker/node
      args:
        BASE: ${GOSSIP_NODE_BASE:-debian:bookworm-slim}
    hostname: n1
    networks: { jepsen: { ipv4_address: "${GOSSIP_NET:-10.57.0}.11" } }
  n2:
    <<: *node
    hostname: n2
    networks: { jepsen: { ipv4_address: "${GOSSIP_NET:-10.57.0}.12" } }
  n3:
    <<: *node
    hostname: n3
    networks: { jepsen: { ipv4_address: "${GOSSIP_NET:-10.57.0}.13" } }
  n4:
    <<: *node
    hostname: n4
    networks: { jepsen: { ipv4_address: "${GOSSIP_NET:-10.57.0}.14" } }
  n5:
    <<: *node
    hostname: n5
    networks: { jepsen: { ipv4_address: "${GOSSIP_NET:-10.57.0}.15" } }

  control:
    image: gossip-rs-control
    # Built here; no registry has it.
    pull_policy: never
    build:
      context: docker/control
      args:
        BASE: ${GOSSIP_CONTROL_BASE:-debian:trixie-slim}
    init: true
    hostname: control
    stop_grace_period: 1s
    working_dir: /gossip-rs/jepsen/gossip-rs
    command: ["sleep", "infinity"]
    volumes:
      - .:/gossip-rs
      - ./docker/secret:/run/gossip
      # Maven's repository. Give a folder (GOSSIP_M2=/home/me/.m2) to share the host's, for instance when the host has no network.
      - ${GOSSIP_M2:-m2}:/root/.m2
    environment:
      # lein's own switch, given on when it is set. (Its option -o is no way: lein then ends with 1 whatever Jepsen's code was.)
      LEIN_OFFLINE:
    ports:
      - "127.0.0.1:${GOSSIP_WEB_PORT:-8080}:8080"
    networks: { jepsen: { ipv4_address: "${GOSSIP_NET:-10.57.0}.10" } }
    healthcheck:
      test: ["CMD", "test", "-f", "/root/.ssh/id_ed25519"]
      interval: 2s
      timeout: 2s
      retries: 15

volumes:
  m2:
  shared:

networks:
  jepsen:
    ipam:
      config:
        - subnet: "${GOSSIP_NET:-10.57.0}.0/24"
