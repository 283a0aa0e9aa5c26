# Every command of the project. `make` alone lists them.
SHELL := /bin/bash
CARGO ?= cargo
ARGS  ?=
BIN   := target/release
# Selecting packages with -p would change the features of dependencies, and rebuild them. So commands select programs with --bin.
BUILD  = CARGO="$(CARGO)" tools/programs build release

.DEFAULT_GOAL := help
.PHONY: help build verify test test-all sim sim-client maelstrom fuzz jepsen jepsen-doctor jepsen-mutants mutants nightly weekly signoff dist test-dist test-deploy bench check lint fix hooks

help: ## List the commands
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 18

build: ## Build the release binaries
	$(BUILD) --bins

# The scanner takes a quarter of the build time, and only one workload needs it. With --tls, gossipctl creates the certificates.
WORDS  = $(subst =, ,$(ARGS) $(GOSSIP_VERIFY_WORKLOAD))
BESIDE = $(if $(findstring scan,$(WORDS)),--bin gossip-scan) $(if $(findstring --tls,$(ARGS))$(findstring job,$(WORDS))$(filter lock rebalance,$(WORDS)),--bin gossipctl)

VERIFY_PROFILE = $(shell tools/programs profile $(GOSSIP_VERIFY_WORKLOAD:%=--workload %) $(GOSSIP_VERIFY_NEMESIS:%=--nemesis %) $(ARGS))

verify: ## Test 3 local nodes under faults and print a report (lease-exclusivity under pause-random-node, or ARGS=)
	@tools/require-linux
	$(CARGO) build --profile $(VERIFY_PROFILE) --locked --workspace --bin gossip-worker --bin gossip-verify $(BESIDE)
	target/$(VERIFY_PROFILE:dev=debug)/gossip-verify test $(ARGS)

test: ## The quick Rust tests, and real nodes under faults; needs only Rust and a C compiler
	tools/test $(ARGS)

test-all: ## The same with linters, slow tests, Python, Clojure and planted bugs (ARGS= --strict, --install)
	tools/test --all $(ARGS)

sim: ## Simulator: sweep the three levels for about a minute, print the coverage
	$(CARGO) run --release --locked --bin gossip-sim -- sweep --levels 1,2,3 $(ARGS)

sim-client: ## Simulator: the real server and client under faults, for a minute
	CARGO="$(CARGO)" tools/sim-client $(ARGS)

maelstrom: ## The Maelstrom table, one report each (ARGS= names of runs); needs maelstrom on PATH or in MAELSTROM
	CARGO="$(CARGO)" tools/maelstrom $(ARGS)

fuzz: ## Fuzz each parser for five minutes (ARGS= names of targets); needs a C++ compiler
	CARGO="$(CARGO)" tools/fuzz $(ARGS)

jepsen: ## Build, start the containers and run Jepsen; results go to jepsen/gossip-rs/store (ARGS= as for verify)
	@docker/check-names $(ARGS)
	@docker/doctor --engine
	programs=$$(CARGO="$(CARGO)" docker/programs "$$(tools/programs profile $(ARGS))") && GOSSIP_BIN_DIR=$$programs jepsen/gossip-rs/bin/run test $(ARGS)

jepsen-doctor: ## What the full-Jepsen tier lacks on this machine, and how to fix it
	@docker/doctor

jepsen-mutants: ## Check that the Jepsen tier catches every planted bug (ARGS= names of mutants)
	tools/jepsen-mutants $(ARGS)

mutants: ## Check that the local tier catches every planted bug
	tools/mutants $(ARGS)

bench: ## Speed beside ZooKeeper, etcd, PostgreSQL and gitleaks as ratios, fail-over times, the simulator, the gossip's table
	$(BUILD) --bin gossip-bench --features peers
	$(BIN)/gossip-bench $(ARGS)

nightly: ## Build the packages and run one night's tests, from one printed master seed (ARGS= parts, or --help)
	tools/nightly $(ARGS)

weekly: ## The long searches and the tests of the tests (ARGS= as for nightly)
	tools/nightly --weekly $(ARGS)

signoff: ## Before a release: make test-all and the long tests, with each seed and verdict in one document (VERSION=...)
	tools/signoff "$(VERSION)" $(ARGS)

dist: ## Archives, .deb packages, wheels and the image, in target/packages (ARGS= x86_64, aarch64, --no-image)
	tools/dist $(ARGS)

test-dist: ## Install the packages of `make dist` in clean containers, and use them (ARGS= names of steps)
	packaging/test $(ARGS)

test-deploy: ## Test the Compose example, the Helm chart and the alerts with the image of `make dist` (ARGS= names of steps)
	deploy/test/run $(ARGS)

check: ## Format and lint, changing nothing
	$(CARGO) fmt --all --check
	$(CARGO) clippy --locked --workspace --all-targets --features peers -- -D warnings

lint: ## Lint shell scripts, C, Python, workflows, Clojure, licenses, contract and API; needs shellcheck, actionlint, cargo-deny, cargo-semver-checks, clj-kondo, npm
	tools/lint

fix: ## Format and apply what the linter can fix
	$(CARGO) fmt --all
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	tools/format-clojure fix

hooks: ## Let git check commit messages and show their template
	git config core.hooksPath tools/hooks
	git config commit.template tools/hooks/template
