- id: gossip-scan
  name: gossip-scan
  description: Rejects a commit that adds a secret. Compiles the scanner on first use, which needs Python 3.15, Rust and a C compiler.
  entry: gossip-scan --pre-commit
  language: python
  require_serial: true
  always_run: true
  stages: [pre-commit]
  minimum_pre_commit_version: 3.2.0

- id: gossip-scan-system
  name: gossip-scan
  description: Rejects a commit that adds a secret. Uses the gossip-scan on PATH.
  entry: gossip-scan --pre-commit
  language: system
  require_serial: true
  always_run: true
  stages: [pre-commit]
  minimum_pre_commit_version: 3.2.0
