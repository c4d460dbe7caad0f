# Every target installs what it needs first. Builds and caches live outside the checkout: see .ci/env.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

ARCH ?= $(shell uname -m)
ARGS ?=
BIN ?= /usr/local/bin
CARGO_FLAGS ?=
CORES ?= 3
DEMO ?= 0
DIR ?= ./cluster
DIST ?= ./dist
EDGES ?= 2
FEATURES ?= kafka
NAME ?=
SUITE ?= e2e
TIME ?= 1m

WITH_ENV := . .ci/env
# All crates but the simulator, which has other compiler flags and a target folder of its own.
CRATES := --workspace --exclude tributary-sim
# The binary that a suite tests. The quick suites take the one that is built with the Rust tests.
QUICK := $(filter e2e web,$(SUITE))
TESTED := $(if $(QUICK),debug,release)

.PHONY: help dev cluster build install dist test lint fmt web sim check bench test-binaries

help: ## this list
	@sed -n 's/^\([a-z]*\):.*## \(.*\)/\1\t\2/p' Makefile | while IFS=$$'\t' read -r name text; do \
	    printf '  make %-8s %s\n' "$$name" "$$text"; done

dev: ## build without optimisation and run `tributary dev`: ARGS="--demo --data DIR --port-offset N"
	@.ci/setup; $(WITH_ENV); cargo build $(CARGO_FLAGS) -p tributary-node; \
	    exec "$$CARGO_TARGET_DIR/debug/tributary" dev $(ARGS)

cluster: ## run cores and edges as processes on this machine: CORES=3 EDGES=2 DIR=./cluster DEMO=1
	@.ci/setup; $(WITH_ENV); cargo build $(CARGO_FLAGS) -p tributary-node; \
	    exec deploy/cluster --binary "$$CARGO_TARGET_DIR/debug/tributary" --cores $(CORES) --edges $(EDGES) --dir "$(DIR)" \
	    $(if $(filter-out 0,$(DEMO)),--demo) $(ARGS)

build: ## build the release binary; FEATURES= leaves Kafka out, which saves some minutes
	@.ci/setup; $(WITH_ENV); cargo build $(CARGO_FLAGS) --release -p tributary-node --features "$(FEATURES)"

install: build ## install the release binary: BIN=/usr/local/bin
	@$(WITH_ENV); install "$$CARGO_TARGET_DIR/release/tributary" "$(BIN)"; \
	    if [ -n "$${ROCKSDB_LIB_DIR:-}" ]; then \
	        install -D -m 644 "$$ROCKSDB_LIB_DIR/librocksdb.so" "$(BIN)/../lib/tributary/librocksdb.so"; fi

dist: ## build the archives, symbols and container images of a release: ARCH="x86_64 aarch64" DIST=./dist
	@ROCKSDB=source .ci/setup; .ci/setup python
	@command -v llvm-objcopy >/dev/null || .ci/setup packages llvm
	@ls /usr/{x86_64,aarch64}-linux-gnu/lib/libc.so.6 >/dev/null 2>&1 || .ci/setup packages libc6-amd64-cross libc6-arm64-cross
	@binaries=(); for architecture in $(ARCH); do binary=$$(deploy/dist/compile "$$architecture"); binaries+=("$$binary"); done; \
	    deploy/dist/pack "$${binaries[@]}" "$(DIST)"

test: test-binaries ## run the Rust tests, with cargo-nextest if it is installed: ARGS=part_of_a_name
	@$(WITH_ENV); if cargo nextest --version >/dev/null 2>&1; then cargo nextest run --config-file .ci/nextest.toml $(CARGO_FLAGS) $(CRATES) --no-fail-fast $(ARGS); \
	    else cargo test $(CARGO_FLAGS) $(CRATES) --tests --no-fail-fast $(ARGS); fi

test-binaries:
	@.ci/setup; $(WITH_ENV); cargo build $(CARGO_FLAGS) $(CRATES) --tests --bin tributary

lint: ## check formatting, clippy, dependencies, Python and shell scripts
	@.ci/setup; .ci/setup lint; $(WITH_ENV); cargo fmt --all -- --check
	@$(WITH_ENV); "$$TRIBUTARY_PYTHON" -m ruff check --no-cache; "$$TRIBUTARY_PYTHON" -m ruff format --no-cache --check
	@shellcheck -x .ci/run .ci/full .ci/setup .ci/steps deploy/install.sh deploy/dist/compile
	@$(WITH_ENV); cargo deny $(CARGO_FLAGS) check --config .ci/deny.toml bans licenses sources
	@$(WITH_ENV); cargo clippy $(CARGO_FLAGS) $(CRATES) --all-targets -- -D warnings

fmt: ## format the Rust and Python code
	@.ci/setup python; $(WITH_ENV); cargo fmt --all; "$$TRIBUTARY_PYTHON" -m ruff format --no-cache

web: ## build the web UI into node/web/dist, which is committed; needs Node.js
	@command -v npm >/dev/null || .ci/setup packages nodejs npm
	@cd node/web; npm ci --ignore-scripts --no-audit --no-fund; npm run build

sim: ## run the deterministic simulator with fresh seeds: TIME=1m ARGS=--help; see sim/README.md
	@.ci/setup; $(WITH_ENV); sim_cargo run $(CARGO_FLAGS) -q -p tributary-sim -- --time $(TIME) $(ARGS)

check: $(if $(or $(TRIBUTARY_BIN),$(filter terraform fuzz histories,$(SUITE))),,$(if $(QUICK),test-binaries,build)) ## test the binary from outside: SUITE=e2e ARGS="-k retention"; see testing/README.md
	@.ci/setup python; $(WITH_ENV); TRIBUTARY_BIN="$${TRIBUTARY_BIN:-$$CARGO_TARGET_DIR/$(TESTED)/tributary}" \
	    "$$TRIBUTARY_PYTHON" -m pytest testing -m "$(SUITE)" $(if $(filter e2e,$(SUITE)),-n 4) $(ARGS)

bench: $(if $(TRIBUTARY_BIN),,$(if $(NAME),build)) ## run a benchmark, or list them: NAME=spans ARGS=--help
	@.ci/setup python; $(WITH_ENV); TRIBUTARY_BIN="$${TRIBUTARY_BIN:-$$CARGO_TARGET_DIR/release/tributary}" \
	    "$$TRIBUTARY_PYTHON" -m testing.benchmarks $(NAME) $(ARGS)
