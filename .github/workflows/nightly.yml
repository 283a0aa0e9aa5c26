# Runs every tier, with seeds derived from one master seed.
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

permissions:
  contents: read

jobs:
  seed:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      seed: ${{ steps.draw.outputs.seed }}
    steps:
      - uses: actions/checkout@v7
      - id: draw
        env:
          NIGHTLY_SEED: ${{ inputs.seed }}
        run: tools/ci seed

  # New advisories appear without a commit, so they are checked here and not in pull requests.
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - run: tools/ci-install cargo-deny
      - run: tools/lint advisories

  state-machine:
    needs: seed
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      NIGHTLY_SEED: ${{ needs.seed.outputs.seed }}
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - run: tools/ci state-machine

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
          - { name: test, args: test, minutes: 120, install: test-all }
          - { name: compatibility, args: compatibility, minutes: 60, install: cargo-semver-checks }
          - { name: simulation, args: simulation, minutes: 150 }
          - { name: local, args: local --full-matrix, minutes: 240 }
          - { name: mutants, args: mutants, minutes: 120 }
          - { name: maelstrom, args: maelstrom, minutes: 120, install: maelstrom }
          - { name: jepsen-1-of-6, args: jepsen --part 1/6, minutes: 150 }
          - { name: jepsen-2-of-6, args: jepsen --part 2/6, minutes: 150 }
          - { name: jepsen-3-of-6, args: jepsen --part 3/6, minutes: 150 }
          - { name: jepsen-4-of-6, args: jepsen --part 4/6, minutes: 150 }
          - { name: jepsen-5-of-6, args: jepsen --part 5/6, minutes: 150 }
          - { name: jepsen-6-of-6, args: jepsen --part 6/6, minutes: 150 }
          - { name: jepsen-mutants, args: jepsen-mutants, minutes: 240 }
          - { name: cargo-mutants, args: cargo-mutants, minutes: 360, install: cargo-mutants }
          - { name: cost, args: cost, minutes: 120, install: valgrind }
          - { name: soak, args: soak, minutes: 120 }
          - { name: fuzz, args: fuzz, minutes: 120 }
    env:
      NIGHTLY_SEED: ${{ needs.seed.outputs.seed }}
      NIGHTLY_OUT: target/nightly/${{ matrix.name }}
      # A runner's four processors are two cores.
      JEPSEN_CLUSTERS: "2"
    steps:
      - uses: actions/checkout@v7
        with:
          # The compatibility checks, the upgrade runs and the tier cost need the last release.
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
      # The tier fails only on a mutation that an earlier night caught. A cache is immutable, so each run saves a new one.
      - if: matrix.name == 'cargo-mutants'
        uses: actions/cache/restore@v6
        with:
          path: target/mutation-history.json
          key: mutation-history-${{ github.run_id }}
          restore-keys: mutation-history-
      - name: Fetch the last scheduled night's results
        uses: actions/cache/restore@v6
        with:
          path: target/previous-night
          key: night-${{ matrix.name }}-${{ github.run_id }}
          restore-keys: night-${{ matrix.name }}-
      # The tier is named, so a skipped step fails the job.
      - run: tools/ci nightly ${{ matrix.args }}
      - name: Keep the mutation history, also after a failure
        if: ${{ !cancelled() && matrix.name == 'cargo-mutants' }}
        uses: actions/cache/save@v6
        with:
          path: target/mutation-history.json
          key: mutation-history-${{ github.run_id }}
      - name: Keep the tables for the next night
        if: ${{ !cancelled() && github.event_name == 'schedule' }}
        uses: actions/cache/save@v6
        with:
          path: target/previous-night
          key: night-${{ matrix.name }}-${{ github.run_id }}
      - name: Keep the results
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: nightly-${{ matrix.name }}
          retention-days: 14
          path: ${{ env.NIGHTLY_OUT }}
          if-no-files-found: error
