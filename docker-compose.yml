# Five nodes for the Jepsen suite, and a control container that runs it. Start them with `docker/up`.
# At its first start, the control container creates an SSH key in docker/secret. Jepsen on the host uses the same key.
# The node image contains no gossip-rs program, because Jepsen uploads them. Static addresses survive a container's restart.
# The option z lets the containers use a mounted folder under SELinux.

x-node: &node
  image: gossip-rs-node
  # Built by the service n1. No registry has it.
  pull_policy: never
  # Without an init process, killed daemons would remain as zombies.
  init: true
  # For iptables and tc. Nothing else: a node must not be able to set the host's clock.
  cap_add:
    - NET_ADMIN
  stop_grace_period: 1s
  volumes:
    - ./docker/secret:/run/gossip:ro,z
    # The scanners' files and results.
    - shared:/shared
  # Each check costs the engine about 0.1 s of CPU time.
  healthcheck:
    test: ["CMD", "pgrep", "-x", "sshd"]
    interval: 60s
    timeout: 2s
    retries: 3

services:
  n1:
    <<: *node
    # Builds the image for all five nodes.
    build:
      context: docker/node
      args:
        BASE: ${GOSSIP_NODE_BASE:-debian:trixie-slim}
      labels: &sources
        # See docker/up.
        gossip-rs.sources: ${GOSSIP_IMAGE_SOURCES:-}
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
      labels: *sources
    init: true
    hostname: control
    stop_grace_period: 1s
    working_dir: /gossip-rs/jepsen/gossip-rs
    command: ["sleep", "infinity"]
    volumes:
      - .:/gossip-rs:z
      - ./docker/secret:/run/gossip:z
      # The Maven repository. To work offline, set GOSSIP_M2 to the host's.
      - ${GOSSIP_M2:-m2}:/root/.m2:z
    environment:
      # Passed on if it is set. The flag `lein -o` would replace Jepsen's exit code with 1.
      LEIN_OFFLINE:
      # See docker/compose.
      GOSSIP_CLUSTER: ${GOSSIP_CLUSTER:-1}
      GOSSIP_NET: ${GOSSIP_NET:-10.57.0}
    ports:
      # `lein run serve` on the host takes 8080.
      - "127.0.0.1:${GOSSIP_WEB_PORT:-8081}:8080"
    networks: { jepsen: { ipv4_address: "${GOSSIP_NET:-10.57.0}.10" } }
    healthcheck:
      test: ["CMD", "test", "-f", "/root/.ssh/id_ed25519"]
      interval: 60s
      timeout: 2s
      retries: 3

  # Only docker/programs starts it.
  builder:
    profiles: [build]
    image: ${GOSSIP_BUILDER_BASE:-rust:1.100.1-slim-trixie}
    init: true
    network_mode: bridge
    working_dir: /gossip-rs
    entrypoint: ["sh", "docker/builder/build"]
    volumes:
      - .:/gossip-rs:z
      - build-cache:/cache
    environment:
      GOSSIP_COMMIT:

volumes:
  build-cache:
  m2:
  shared:

networks:
  jepsen:
    ipam:
      config:
        - subnet: "${GOSSIP_NET:-10.57.0}.0/24"
