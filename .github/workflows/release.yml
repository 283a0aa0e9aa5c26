# Releases a tag if its sign-off is valid and no dependency has a known vulnerability.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  tiers:
    uses: ./.github/workflows/nightly.yml
    with:
      long_limit: "300"

  signoff:
    needs: tiers
    # Write the document even if a tier failed.
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: Swatinem/rust-cache@v2
      - uses: actions/download-artifact@v4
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
      - name: Release with its sign-off
        env:
          GH_TOKEN: ${{ github.token }}
        # The rows exceed the size limit of release notes. The notes get the summary, and the whole document is attached.
        run: |
          document=signoff-${GITHUB_REF_NAME#v}.md
          sed '/^<!-- rows -->$/,$d' "$document" > notes.md
          gh release create "$GITHUB_REF_NAME" --title "$GITHUB_REF_NAME" --notes-file notes.md \
            target/release/gossip-worker target/release/gossipctl target/release/gossip-scan target/release/gossip-verify "$document"
      - name: Keep the results
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: signoff-${{ github.ref_name }}
          path: |
            signoff-*.md
            target/tiers
          if-no-files-found: error
