name: gossip-scan
description: Scans the commits of a pull request or push for leaked secrets, and reports them as SARIF.
inputs:
  range:
    description: The commits to scan, such as main..HEAD. By default those of the pull request or push, and otherwise the whole history.
    default: ""
  path:
    description: The repository to scan. Check it out with fetch-depth 0.
    default: .
  rules:
    description: A gitleaks.toml, "builtin" or "all". By default the repository's .gitleaks.toml, or else the built-in rules. A pull request gets the version in its base commit.
    default: ""
  baseline:
    description: An earlier JSON report, whose findings are omitted. A pull request gets the version in its base commit.
    default: ""
  exclude:
    description: Paths to exclude, as in a .gitignore, one on each line.
    default: ""
  min-confidence:
    description: Omit findings below this confidence, which is low, medium or high.
    default: ""
  sarif-file:
    description: Where to write the report.
    default: gossip-scan.sarif
  upload:
    description: Whether to upload the report to code scanning, which needs the permission to write security-events.
    default: "true"
  program:
    description: An installed gossip-scan. By default the action compiles its own version, and caches it.
    default: ""
  archive-url:
    description: The URL of a release's .tar.gz. The action then uses the gossip-scan in it, and compiles nothing.
    default: ""
  archive-sha256:
    description: The checksum of that archive. Required with archive-url.
    default: ""
runs:
  using: composite
  steps:
    - if: inputs.program == '' && inputs.archive-url != ''
      shell: bash
      env:
        ARCHIVE_URL: ${{ inputs.archive-url }}
        ARCHIVE_SHA256: ${{ inputs.archive-sha256 }}
      run: '"$GITHUB_ACTION_PATH/packaging/action-download" "$ARCHIVE_URL" "$ARCHIVE_SHA256" "$RUNNER_TEMP/gossip-scan"'
    - id: source
      if: inputs.program == '' && inputs.archive-url == ''
      shell: bash
      run: |
        cd "$GITHUB_ACTION_PATH"
        digest=$(find Cargo.lock Cargo.toml crates -type f -print0 | sort -z | xargs -0 sha256sum | sha256sum | cut -c 1-32)
        # A program that was built on a newer runner image may not start on an older one.
        echo "digest=${ImageOS-}$digest" >> "$GITHUB_OUTPUT"
    - id: cache
      if: inputs.program == '' && inputs.archive-url == ''
      uses: actions/cache/restore@v6
      with:
        path: ${{ runner.temp }}/gossip-scan
        key: gossip-scan-${{ runner.os }}-${{ runner.arch }}-${{ steps.source.outputs.digest }}
    - if: inputs.program == '' && inputs.archive-url == '' && steps.cache.outputs.cache-hit != 'true'
      shell: bash
      run: cd "$GITHUB_ACTION_PATH" && cargo install --locked --force --path crates/apps/gossip-scan --root "$RUNNER_TEMP/gossip-scan"
    # Saved before the scan, because a job that finds secrets fails.
    - if: inputs.program == '' && inputs.archive-url == '' && steps.cache.outputs.cache-hit != 'true'
      uses: actions/cache/save@v6
      with:
        path: ${{ runner.temp }}/gossip-scan
        key: ${{ steps.cache.outputs.cache-primary-key }}
    - id: scan
      shell: bash
      env:
        SCAN_PROGRAM: ${{ inputs.program || format('{0}/gossip-scan/bin/gossip-scan', runner.temp) }}
        SCAN_PATH: ${{ inputs.path }}
        SCAN_RANGE: ${{ inputs.range }}
        SCAN_BASE: ${{ github.event.pull_request.base.sha || github.event.merge_group.base_sha || github.event.before }}
        SCAN_HEAD: ${{ github.event.pull_request.head.sha || github.event.merge_group.head_sha || github.event.after }}
        SCAN_DEFAULT_BRANCH: ${{ github.event.repository.default_branch }}
        SCAN_BASELINE: ${{ inputs.baseline }}
        SCAN_EXCLUDE: ${{ inputs.exclude }}
        SCAN_MIN_CONFIDENCE: ${{ inputs.min-confidence }}
        SCAN_RULES: ${{ inputs.rules }}
        SCAN_REPORT: ${{ inputs.sarif-file }}
      run: '"$GITHUB_ACTION_PATH/packaging/action-scan"'
    - if: ${{ !cancelled() && inputs.upload == 'true' && steps.scan.outputs.complete == 'true' }}
      uses: github/codeql-action/upload-sarif@v4
      with:
        sarif_file: ${{ inputs.sarif-file }}
        checkout_path: ${{ inputs.path }}
        category: gossip-scan
