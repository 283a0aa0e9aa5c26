# Releases a tag if its sign-off is valid and no dependency has a known vulnerability.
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
          - { architecture: x86_64, runner: ubuntu-24.04 }
          - { architecture: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          # The chart is upgraded from that of the last release.
          fetch-depth: 0
      - name: Require that the tag matches the version
        run: test "v$(cargo pkgid --package gossip-worker | sed 's/.*[#@]//')" = "$GITHUB_REF_NAME"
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

  tiers:
    needs: packages
    uses: ./.github/workflows/nightly.yml
    with:
      long_limit: "300"
      packages: packages-x86_64

  signoff:
    needs: tiers
    # Write the document even if a tier failed.
    if: ${{ !cancelled() && needs.tiers.result != 'skipped' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: Swatinem/rust-cache@v2
      - uses: actions/download-artifact@v8
        with:
          pattern: nightly-*
          path: target/tiers
      - name: Sign off
        run: tools/signoff "${GITHUB_REF_NAME#v}" --from target/tiers/*
      - name: Show the document
        if: always()
        run: cat signoff-*.md >> "$GITHUB_STEP_SUMMARY" || true
      - name: Require that every job passed
        # A vulnerable dependency fails only the job "advisories", which has no row in the document.
        env:
          TIERS: ${{ needs.tiers.result }}
        run: |
          if [[ $TIERS != success ]]; then
            echo "a job of nightly.yml ended with: $TIERS" | tee -a "$GITHUB_STEP_SUMMARY" >&2
            exit 1
          fi
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          path: target/artifacts
      - name: Verify and merge the checksums
        run: |
          mkdir target/assets
          for folder in target/artifacts/*; do
            (cd "$folder" && sha256sum --check --strict SHA256SUMS)
            cat "$folder/SHA256SUMS" >> target/assets/SHA256SUMS
            mv "$folder"/gossip* target/assets/
          done
      - name: Release with its sign-off
        env:
          GH_TOKEN: ${{ github.token }}
        # The rows exceed the size limit of release notes. The notes get the summary, and the whole document is attached.
        run: |
          document=signoff-${GITHUB_REF_NAME#v}.md
          sed '/^<!-- rows -->$/,$d' "$document" > notes.md
          gh release create "$GITHUB_REF_NAME" --title "$GITHUB_REF_NAME" --notes-file notes.md target/assets/* "$document"
      - name: Keep the results
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: signoff-${{ github.ref_name }}
          retention-days: 30
          path: |
            signoff-*.md
            target/tiers
          if-no-files-found: error
