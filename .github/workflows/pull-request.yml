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
      # Only `make dist` enables this feature, so `make test-all` does not cover it.
      - run: cargo test --locked --package gossip-flags --features manual

  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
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
      - run: tools/ci-install lein shellcheck actionlint cargo-deny cargo-semver-checks clj-kondo sqlite3
      - run: make test-all ARGS='--strict --install'

  # `make test` builds the whole workspace at once. One crate alone has fewer features, and no programs of other crates.
  test-each-crate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: |
          for manifest in crates/gossip-*/Cargo.toml crates/testing/*/Cargo.toml; do
            # The fuzz targets have no tests, and only tools/fuzz can build them.
            [[ $manifest == */gossip-fuzz/* ]] || cargo test --locked --manifest-path "$manifest"
          done

  minimum-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - name: Select the oldest supported Rust version
        run: |
          version=$(cargo metadata --no-deps --format-version 1 | jq -er '.packages[] | select(.name == "gossip-worker") | .rust_version')
          rustup toolchain install "$version" --profile minimal
          echo "RUSTUP_TOOLCHAIN=$version" >> "$GITHUB_ENV"
      - uses: Swatinem/rust-cache@v2
      - run: cargo build --locked --workspace --bins

  jepsen-planted-bug:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: make build
      - run: tools/build-mutants
      - name: Jepsen must find the bug and exit with 1
        run: |
          mkdir -p jepsen/gossip-rs/store
          code=0
          JEPSEN_WITHIN=900 jepsen/gossip-rs/bin/run test --workload lease-exclusivity --nemesis pause-random-node --nodes 3 \
            --time-limit 15 --bin ../../target/mutants/release/gossip-worker --mutant acquire-ignores-live-lease \
            --result-file store/planted-bug.json || code=$?
          if [[ $code != 1 ]]; then
            echo "::error::Jepsen exited with $code instead of 1"
            exit 1
          fi
          jq -e '.verdict == "FAIL" and any(.violated[]; . == "S1" or . == "L")' jepsen/gossip-rs/store/planted-bug.json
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
      - run: make build
      - run: >-
          target/release/gossip-verify test --workload ${{ matrix.workload }} --nemesis ${{ matrix.nemesis }}
          --test-seed ${{ github.run_number }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: store-${{ matrix.workload }}-${{ matrix.nemesis }}
          retention-days: 7
          path: store
