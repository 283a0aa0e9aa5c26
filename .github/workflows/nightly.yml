# Runs `make nightly`. It is one job, so that nothing is built twice.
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
  night:
    runs-on: ubuntu-26.04
    timeout-minutes: 240
    env:
      NIGHTLY_SEED: ${{ inputs.seed }}
      NIGHTLY_OUT: target/nightly/ci
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
      - run: tools/ci-install maelstrom
      # GitHub deletes a cache that was not read for seven days.
      - name: Keep the weekly mutation history from expiring
        uses: actions/cache/restore@v6
        with:
          path: target/mutation-history.json
          key: mutation-history-${{ github.run_id }}
          restore-keys: mutation-history-
      - name: Fetch the last scheduled night's results
        uses: actions/cache/restore@v6
        with:
          path: target/previous-night
          key: nightly-${{ github.run_id }}
          restore-keys: nightly-
      - run: tools/ci nightly --strict
      - name: Keep the tables for the next night
        if: ${{ !cancelled() && github.event_name == 'schedule' }}
        uses: actions/cache/save@v6
        with:
          path: target/previous-night
          key: nightly-${{ github.run_id }}
      - if: always()
        run: tools/ci artifact
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: nightly
          retention-days: 14
          path: target/results.tar.gz
          if-no-files-found: error
