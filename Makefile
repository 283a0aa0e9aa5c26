# Every command of the project. `make` alone lists them.
SHELL := /bin/bash
CARGO ?= cargo
ARGS  ?=
BIN   := target/release

.DEFAULT_GOAL := help
.PHONY: help build verify test sim maelstrom jepsen jepsen-doctor jepsen-mutants mutants nightly signoff bench check lint fix hooks

help: ## List the commands
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 18

build: ## Build the release binaries
	$(CARGO) build --release --locked --workspace --bins

# Scanners take a quarter of the time, and one workload alone needs them. With --tls gossipctl makes the certificates.
BESIDE = $(if $(findstring scan,$(ARGS) $(GOSSIP_VERIFY_WORKLOAD)),--bin gossip-scan) $(if $(findstring --tls,$(ARGS)),--bin gossipctl)

# The default run is light, and optimizing takes most of a first build. So it uses the release build only if there is one.
VERIFY_PROFILE = $(if $(strip $(ARGS) $(BESIDE) $(wildcard $(BIN)/gossip-verify)),release,quick)

verify: ## The main job: 3 real nodes, lease-exclusivity under pause-random-node unless ARGS= names others, one report
	$(CARGO) build --profile $(VERIFY_PROFILE) --locked --workspace --bin gossip-worker --bin gossip-verify $(BESIDE)
	target/$(VERIFY_PROFILE)/gossip-verify test $(ARGS)

test: ## All tests; what CI calls
	tools/test

sim: ## Simulator: sweep the three levels for about a minute, print the coverage
	$(CARGO) run --release --locked -p gossip-sim -- sweep --levels 1,2,3 $(ARGS)

maelstrom: ## The Maelstrom table, one report each (ARGS= names of runs); needs maelstrom on PATH or in MAELSTROM
	CARGO="$(CARGO)" tools/maelstrom $(ARGS)

jepsen: build ## The same with the full-Jepsen tier, in containers: up, run, results in jepsen/gossip-rs/store (ARGS= likewise)
	jepsen/gossip-rs/bin/run test $(ARGS)

jepsen-doctor: ## What the full-Jepsen tier lacks on this machine, and how to fix it
	@docker/doctor

jepsen-mutants: ## Every planted bug with the full-Jepsen tier, as a table (ARGS= names of mutants)
	tools/jepsen-mutants $(ARGS)

mutants: ## Every planted bug of the local tier: which run catches it, after how long
	tools/mutants $(ARGS)

bench: ## Speed beside ZooKeeper, etcd, PostgreSQL, gitleaks, Porcupine and clojure-reader as ratios, fail-over times, the simulator, the gossip's table
	$(CARGO) build --release --locked --workspace --bins --features peers
	$(BIN)/gossip-bench $(ARGS)

nightly: ## The long sweeps of every tier, all seeds from one that is printed (ARGS= tiers and what narrows them)
	tools/nightly $(ARGS)

signoff: ## Before a release: every tier and make test, one document with each seed and verdict (VERSION=...)
	tools/signoff "$(VERSION)" $(ARGS)

check: ## Format and lint, changing nothing
	$(CARGO) fmt --all --check
	$(CARGO) clippy --release --locked --workspace --all-targets --features peers -- -D warnings

lint: ## Lint shell scripts, workflows, Clojure, licenses, contract and API; needs shellcheck, actionlint, cargo-deny, cargo-semver-checks, clj-kondo
	tools/lint

fix: ## Format and apply what the linter can fix
	$(CARGO) fmt --all
	$(CARGO) clippy --release --workspace --all-targets --fix --allow-dirty --allow-staged

hooks: ## Let git check commit messages and show their template
	git config core.hooksPath tools/hooks
	git config commit.template tools/hooks/template
