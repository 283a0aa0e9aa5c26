# Runs the long searches and the tests of the tests, with seeds derived from one master seed.
name: weekly
on:
  schedule:
    - cron: "17 6 * * 6"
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
    runs-on: ubuntu-26.04
    timeout-minutes: 5
    outputs:
      seed: ${{ steps.draw.outputs.seed }}
    steps:
      - uses: actions/checkout@v7
      - id: draw
        env:
          NIGHTLY_SEED: ${{ inputs.seed }}
        run: tools/ci seed

  checks:
    needs: seed
    runs-on: ubuntu-26.04
    timeout-minutes: 180
    env:
      NIGHTLY_SEED: ${{ needs.seed.outputs.seed }}
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - run: tools/ci-install cargo-deny
      # New advisories appear without a commit, so they are checked here and not in pull requests.
      - run: tools/lint advisories
      - if: ${{ !cancelled() }}
        run: tools/ci state-machine

  each-crate:
    runs-on: ubuntu-26.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - run: tools/ci each-crate

  part:
    needs: seed
    name: ${{ matrix.name }}
    runs-on: ubuntu-26.04
    timeout-minutes: ${{ matrix.minutes }}
    strategy:
      # The parts are independent.
      fail-fast: false
      matrix:
        include:
          - { name: test, args: test compatibility, minutes: 180, install: test-all }
          - { name: simulation, args: simulation fuzz, minutes: 300 }
          - { name: local, args: local mutants --full-matrix, minutes: 360 }
          - { name: jepsen, args: jepsen, minutes: 360 }
          - { name: jepsen-mutants, args: jepsen-mutants, minutes: 240 }
          - { name: cargo-mutants, args: cargo-mutants, minutes: 360, install: cargo-mutants namespaces sqlite3 }
          - { name: cost, args: cost soak, minutes: 240, install: valgrind }
    env:
      NIGHTLY_SEED: ${{ needs.seed.outputs.seed }}
      NIGHTLY_OUT: target/nightly/${{ matrix.name }}
    steps:
      - name: Free disk space, because a runner guarantees only 14 GB
        if: runner.environment == 'github-hosted'
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - uses: actions/checkout@v7
        with:
          # The compatibility checks, the upgrade runs and the part cost need the last release.
          fetch-depth: 0
      - uses: ./.github/actions/toolchains
      - name: Install what the part needs
        if: matrix.install
        run: tools/ci-install ${{ matrix.install }}
      # The part fails only on a mutation that an earlier week caught. A cache is immutable, so each run saves a new one.
      - if: matrix.name == 'cargo-mutants'
        uses: actions/cache/restore@v6
        with:
          path: target/mutation-history.json
          key: mutation-history-${{ github.run_id }}
          restore-keys: mutation-history-
      - name: Fetch the last scheduled week's results
        uses: actions/cache/restore@v6
        with:
          path: target/previous-night
          key: week-${{ matrix.name }}.${{ github.run_id }}
          restore-keys: week-${{ matrix.name }}.
      # The part is named, so a skipped step fails the job.
      - run: tools/ci nightly --weekly ${{ matrix.args }}
      - name: Keep the mutation history, also after a failure
        if: ${{ !cancelled() && matrix.name == 'cargo-mutants' }}
        uses: actions/cache/save@v6
        with:
          path: target/mutation-history.json
          key: mutation-history-${{ github.run_id }}
      - name: Keep the tables for the next week
        if: ${{ !cancelled() && github.event_name == 'schedule' }}
        uses: actions/cache/save@v6
        with:
          path: target/previous-night
          key: week-${{ matrix.name }}.${{ github.run_id }}
      - if: always()
        run: tools/ci artifact
      - name: Keep the results
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: weekly-${{ matrix.name }}
          retention-days: 14
          path: target/results.tar.gz
          if-no-files-found: error
