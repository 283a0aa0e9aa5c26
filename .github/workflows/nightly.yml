# Runs every tier, with seeds derived from one master seed. release.yml calls it for a sign-off.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: Master seed; empty draws a fresh one
        required: false
        type: string
  workflow_call:
    inputs:
      seed:
        description: Master seed; empty draws a fresh one
        required: false
        type: string
      long_limit:
        description: Seconds of load of Jepsen's long runs
        required: false
        default: "120"
        type: string
      packages:
        description: An artifact from `make dist`. The tiers local and jepsen then test the binaries of its archive
        required: false
        type: string

permissions:
  contents: read

jobs:
  seed:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      seed: ${{ steps.draw.outputs.seed }}
    steps:
      - id: draw
        name: Draw the master seed
        env:
          WANTED: ${{ inputs.seed }}
        run: |
          seed=${WANTED:-$(shuf -i 0-2147483647 -n 1)}
          echo "Master seed $seed: \`NIGHTLY_SEED=$seed make nightly\` repeats this run." | tee -a "$GITHUB_STEP_SUMMARY"
          echo "seed=$seed" >> "$GITHUB_OUTPUT"

  # New advisories appear without a commit, so they are checked here and not in pull requests.
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - run: tools/ci-install cargo-deny
      - run: tools/lint advisories

  client-and-state-machine:
    needs: seed
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      SEED: ${{ needs.seed.outputs.seed }}
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: make sim-client ARGS="--seed $SEED --seconds 1200"
      - if: ${{ !cancelled() }}
        run: cargo run --release --locked --bin gossip-sim -- machine --seed "$SEED" --seconds 300 --operations 300

  # A sign-off does not include these tiers.
  extra:
    needs: seed
    if: ${{ !inputs.packages }}
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.minutes }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: cargo-mutants, minutes: 360, install: cargo-mutants }
          - { name: cost, minutes: 120, install: valgrind }
          - { name: soak, minutes: 120 }
          - { name: fuzz, minutes: 120 }
    env:
      NIGHTLY_SEED: ${{ needs.seed.outputs.seed }}
      NIGHTLY_OUT: target/nightly/${{ matrix.name }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The tier cost builds the last release.
          fetch-depth: 0
      - uses: Swatinem/rust-cache@v2
      - if: matrix.install
        run: tools/ci-install ${{ matrix.install }}
      # The tier fails only on a mutation that an earlier night caught. A cache is immutable, so each run saves a new one.
      - if: matrix.name == 'cargo-mutants'
        uses: actions/cache@v6
        with:
          path: target/mutation-history.json
          key: mutation-history-${{ github.run_id }}
          restore-keys: mutation-history-
      - name: Fetch the last scheduled night's results
        uses: actions/cache/restore@v6
        with:
          path: previous-night
          key: night-${{ matrix.name }}-${{ github.run_id }}
          restore-keys: night-${{ matrix.name }}-
      - run: make nightly ARGS="${{ matrix.name }} ${{ hashFiles('previous-night/rows.tsv') && '--previous previous-night' }}"
      - name: Show the summary
        if: always()
        run: cat "$NIGHTLY_OUT/summary.md" >> "$GITHUB_STEP_SUMMARY" || true
      - id: tables
        name: Keep the tables for the next night
        if: ${{ !cancelled() && github.event_name == 'schedule' }}
        run: mkdir -p previous-night && cp "$NIGHTLY_OUT"/{rows,environment}.tsv previous-night
      - if: ${{ !cancelled() && steps.tables.outcome == 'success' }}
        uses: actions/cache/save@v6
        with:
          path: previous-night
          key: night-${{ matrix.name }}-${{ github.run_id }}
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: extra-${{ matrix.name }}
          retention-days: 14
          path: ${{ env.NIGHTLY_OUT }}
          if-no-files-found: error

  tier:
    needs: seed
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.minutes }}
    strategy:
      # The tiers are independent.
      fail-fast: false
      matrix:
        # Jepsen's runs are split by number, so a new workload or nemesis needs no change here.
        include:
          - name: test
            args: test
            minutes: 120
            install: lein shellcheck actionlint cargo-deny cargo-semver-checks clj-kondo sqlite3 wasm
          - { name: compatibility, args: compatibility, minutes: 60, install: cargo-semver-checks }
          - { name: simulation, args: simulation, minutes: 120 }
          - { name: local, args: local --full-matrix, minutes: 240, packaged: true }
          - { name: mutants, args: mutants, minutes: 120 }
          - { name: maelstrom, args: maelstrom, minutes: 120, install: maelstrom }
          - { name: jepsen-1-of-6, args: jepsen --part 1/6, minutes: 150, packaged: true }
          - { name: jepsen-2-of-6, args: jepsen --part 2/6, minutes: 150, packaged: true }
          - { name: jepsen-3-of-6, args: jepsen --part 3/6, minutes: 150, packaged: true }
          - { name: jepsen-4-of-6, args: jepsen --part 4/6, minutes: 150, packaged: true }
          - { name: jepsen-5-of-6, args: jepsen --part 5/6, minutes: 150, packaged: true }
          - { name: jepsen-6-of-6, args: jepsen --part 6/6, minutes: 150, packaged: true }
          - { name: jepsen-mutants, args: jepsen-mutants, minutes: 240 }
    env:
      NIGHTLY_SEED: ${{ needs.seed.outputs.seed }}
      NIGHTLY_OUT: target/nightly/${{ matrix.name }}
      NIGHTLY_LONG_LIMIT: ${{ inputs.long_limit || '120' }}
      # A runner's four processors are two cores.
      JEPSEN_CLUSTERS: "2"
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility checks and the upgrade runs need the last release.
          fetch-depth: 0
      - uses: Swatinem/rust-cache@v2
      - uses: actions/setup-java@v6
        if: matrix.install
        with:
          distribution: temurin
          java-version: "21"
      - name: Install what the tier needs
        if: matrix.install
        run: tools/ci-install ${{ matrix.install }}
      - uses: actions/download-artifact@v8
        if: inputs.packages && matrix.packaged
        with:
          name: ${{ inputs.packages }}
          path: target/packages
      - name: Fetch the last scheduled night's results
        uses: actions/cache/restore@v6
        with:
          path: previous-night
          key: night-${{ matrix.name }}-${{ github.run_id }}
          restore-keys: night-${{ matrix.name }}-
      # The tier is named, so a skipped step fails the job.
      - name: Run the tier on the packaged binaries
        if: inputs.packages && matrix.packaged
        run: tools/nightly-dist target/packages/gossip-rs-*-x86_64-linux.tar.gz ${{ matrix.args }}
      - name: Run the tier
        if: ${{ !(inputs.packages && matrix.packaged) }}
        run: make nightly ARGS="${{ matrix.args }} ${{ hashFiles('previous-night/rows.tsv') && '--previous previous-night' }}"
      - name: Show the summary
        if: always()
        run: cat "$NIGHTLY_OUT/summary.md" >> "$GITHUB_STEP_SUMMARY" || true
      - id: tables
        name: Keep the tables for the next night
        if: ${{ !cancelled() && github.event_name == 'schedule' }}
        run: mkdir -p previous-night && cp "$NIGHTLY_OUT"/{rows,environment}.tsv previous-night
      - if: ${{ !cancelled() && steps.tables.outcome == 'success' }}
        uses: actions/cache/save@v6
        with:
          path: previous-night
          key: night-${{ matrix.name }}-${{ github.run_id }}
      - name: Keep the results
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: nightly-${{ matrix.name }}
          retention-days: 14
          path: ${{ env.NIGHTLY_OUT }}
          if-no-files-found: error
