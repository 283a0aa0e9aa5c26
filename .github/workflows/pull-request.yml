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
  # Everything that uses the debug build. `make test-all` includes `make check` and `make lint`.
  test:
    runs-on: ubuntu-26.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility checks need the last release.
          fetch-depth: 0
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
      - run: tools/ci-install test-all
      - run: make test-all ARGS='--strict --install'
      - run: tools/ci manual-feature
      - run: tools/ci jepsen-planted-bug
      - if: failure()
        run: tools/ci pack jepsen/gossip-rs/store target/test-store
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: store-jepsen
          retention-days: 7
          path: target/results.tar.gz

  # Everything that uses the release build.
  faults:
    runs-on: ubuntu-26.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
      - run: tools/ci-install maelstrom
      - run: tools/programs build release --bin gossip-sim --bin maelstrom_gossip
      - run: make sim
      - run: make verify ARGS='--workload lease-exclusivity --nemesis pause-random-node --test-seed ${{ github.run_number }}'
      - run: make verify ARGS='--workload crash-recovery --nemesis kill-random-node --test-seed ${{ github.run_number }}'
      - run: make verify ARGS='--workload full-lifecycle --nemesis combined --test-seed ${{ github.run_number }}'
      # One run of each kind: no messages between nodes, broadcast, and Raft. A night runs all of them.
      - run: make maelstrom ARGS='echo unique-ids broadcast g-counter lin-kv kafka'
      - if: failure()
        run: tools/ci pack store target/release/gossip-sim
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: store
          retention-days: 7
          path: target/results.tar.gz
