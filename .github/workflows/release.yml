# Releases a tag if its sign-off has passed and no dependency has a known vulnerability.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  # Each architecture has its own machine, which builds its image and tests its packages without emulation.
  packages:
    strategy:
      matrix:
        include:
          - { architecture: x86_64, runner: ubuntu-26.04 }
          - { architecture: aarch64, runner: ubuntu-26.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - name: Free disk space, because a runner guarantees only 14 GB
        if: runner.environment == 'github-hosted'
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - uses: actions/checkout@v7
        with:
          # The chart is upgraded from that of the last release.
          fetch-depth: 0
      - uses: ./.github/actions/toolchains
      - run: tools/ci check-tag "$GITHUB_REF_NAME"
      # A sign-off passes without the database of advisories, but a release must not.
      - if: matrix.architecture == 'x86_64'
        run: tools/ci-install cargo-deny && tools/lint advisories
      - run: make dist ARGS=${{ matrix.architecture }}
      - run: make test-dist
      - if: matrix.architecture == 'x86_64'
        run: tools/ci-install micromamba prometheus
      - if: matrix.architecture == 'x86_64'
        run: make test-deploy
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.architecture }}
          retention-days: 30
          path: target/packages
          if-no-files-found: error

  signoff:
    needs: packages
    runs-on: ubuntu-26.04
    # GitHub's limit is 360.
    timeout-minutes: 350
    steps:
      - name: Free disk space, because a runner guarantees only 14 GB
        if: runner.environment == 'github-hosted'
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - uses: actions/checkout@v7
        with:
          # The compatibility checks and the upgrade runs need the last release.
          fetch-depth: 0
      - uses: ./.github/actions/toolchains
      - run: tools/ci-install test-all maelstrom
      - uses: actions/download-artifact@v8
        with:
          name: packages-x86_64
          path: target/packages
      - run: tools/ci signoff "$GITHUB_REF_NAME"
      - if: always()
        run: tools/ci pack target/signoff
      - name: Keep the results
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: signoff-${{ github.ref_name }}
          retention-days: 30
          path: |
            signoff-*.md
            target/signoff/*/signoff.json
            target/results.tar.gz
          if-no-files-found: error

  publish:
    needs: signoff
    runs-on: ubuntu-26.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: signoff-${{ github.ref_name }}
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          path: target/artifacts
      - run: tools/ci publish "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
