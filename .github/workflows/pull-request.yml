name: pull request
on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: make check
      - run: tools/ci manual-feature

  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          # The last release is in the history.
          fetch-depth: 0
      - run: tools/ci-install shellcheck actionlint cargo-deny cargo-semver-checks clj-kondo
      - run: make lint

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility checks need the last release.
          fetch-depth: 0
      - uses: Swatinem/rust-cache@v2
      # For the Clojure tests that need Jepsen.
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: "21"
      - run: tools/ci-install test-all
      - run: make test-all ARGS='--strict --install'

  test-each-crate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: tools/ci each-crate

  minimum-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: tools/ci minimum-rust

  jepsen-planted-bug:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: tools/ci jepsen-planted-bug
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: store-jepsen
          retention-days: 7
          path: jepsen/gossip-rs/store

  sim:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: make sim
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: gossip-sim
          retention-days: 7
          path: target/release/gossip-sim

  maelstrom:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: "21"
      - run: tools/ci-install maelstrom
      # One run of each kind: no messages between nodes, broadcast, and Raft. Nightly runs all of them.
      - run: make maelstrom ARGS='echo unique-ids broadcast g-counter lin-kv kafka'
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: store-maelstrom
          retention-days: 7
          path: store/maelstrom

  verify:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - { workload: lease-exclusivity, nemesis: pause-random-node }
          - { workload: crash-recovery, nemesis: kill-random-node }
          - { workload: full-lifecycle, nemesis: combined }
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: make verify ARGS='--workload ${{ matrix.workload }} --nemesis ${{ matrix.nemesis }} --test-seed ${{ github.run_number }}'
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: store-${{ matrix.workload }}-${{ matrix.nemesis }}
          retention-days: 7
          path: store
