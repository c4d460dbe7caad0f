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
LOCAL_COPY ?= 0
LONG ?=
NAME ?=
PROGRAMS ?= tributary
SUITE ?= e2e
TIME ?= 1m

WITH_ENV := . .ci/env
# All crates but the simulator, which has other compiler flags and a target folder of its own.
CRATES := --workspace --exclude tributary-sim
# The packages of the optimised build. They are always selected together, so that their libraries get the same features.
OPTIMISED := -p tributary-node -p tributary-bench -p tributary-microbench -p tributary-chaos
# `--examples` builds nothing, but gives the libraries the features that they have in tests. So the binary and the tests
# share all that they compile.
DEBUG_BINARY := --bin tributary --examples
# `make dev` and `make test` select the product's crates, and leave the client for Kubernetes out of the node. They
# also leave the assertions of most third-party libraries to the gate. Decision 0106 explains both.
FIRST_RUN := --no-default-features --config .ci/first-run.toml
FUZZ_FLAGS := -Ccodegen-units=1 -Cpasses=sancov-module \
    $(addprefix -Cllvm-args=-sanitizer-coverage-,level=4 inline-8bit-counters pc-table trace-compares)

.PHONY: help dev cluster build optimised install dist test lint lint-all fmt web docs serve-docs sim check bench fixtures \
    dev-binary debug-binary test-binaries sim-binary injected-bugs fuzz-targets

# With huge pages, the compiler's allocator causes fewer page faults.
dev-binary debug-binary test-binaries test: export MALLOC_CONF ?= thp:always,metadata_thp:always

help: ## this list
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/\1\t\2/p' Makefile | while IFS=$$'\t' read -r name text; do \
	    printf '  make %-10s %s\n' "$$name" "$$text"; done

dev: dev-binary ## build without optimisation, Kubernetes and Kafka, and run `tributary dev`: ARGS="--demo --data DIR --port-offset N"
	@$(WITH_ENV); exec "$$CARGO_TARGET_DIR/debug/tributary" dev $(ARGS)

cluster: dev-binary ## run cores and edges as processes on this machine: CORES=3 EDGES=2 DIR=./cluster DEMO=1 LOCAL_COPY=1
	@$(WITH_ENV); \
	    exec deploy/cluster --binary "$$CARGO_TARGET_DIR/debug/tributary" --cores $(CORES) --edges $(EDGES) --dir "$(DIR)" \
	    $(if $(filter-out 0,$(DEMO)),--demo) $(if $(filter-out 0,$(LOCAL_COPY)),--local-copy) $(ARGS)

build: ## build the release binary; FEATURES= leaves Kafka out, which saves a minute
	@.ci/setup; $(if $(filter kafka,$(FEATURES)),.ci/setup kafka;) $(WITH_ENV); \
	    cargo build $(CARGO_FLAGS) --release -p tributary-node --features "$(FEATURES)"

optimised: ## build for benchmarks and long suites: as `make build`, but incrementally and without Kafka
	@.ci/setup; $(WITH_ENV); CARGO_PROFILE_RELEASE_INCREMENTAL=true CARGO_PROFILE_RELEASE_CODEGEN_UNITS=256 \
	    cargo build $(CARGO_FLAGS) --release $(OPTIMISED) $(addprefix --bin ,$(PROGRAMS)) --target-dir "$$CARGO_TARGET_DIR/optimised"

install: build ## install the release binary: BIN=/usr/local/bin
	@$(WITH_ENV); install -D "$$CARGO_TARGET_DIR/release/tributary" "$(BIN)/tributary"; \
	    if [ -n "$${ROCKSDB_LIB_DIR:-}" ]; then \
	        install -D -m 644 "$$ROCKSDB_LIB_DIR/librocksdb.so" "$(BIN)/../lib/tributary/librocksdb.so"; fi

dist: ## build the archives, packages, symbols and container images of a release: ARCH="x86_64 aarch64" DIST=./dist
	@ROCKSDB=source .ci/setup; .ci/setup python; .ci/setup nfpm >/dev/null
	@command -v llvm-objcopy >/dev/null || .ci/setup packages llvm
	@ls /usr/{x86_64,aarch64}-linux-gnu/lib/libc.so.6 >/dev/null 2>&1 || .ci/setup packages libc6-amd64-cross libc6-arm64-cross
	@binaries=(); for architecture in $(ARCH); do binary=$$(deploy/dist/compile "$$architecture"); binaries+=("$$binary"); done; \
	    $(WITH_ENV); deploy/dist/pack --packages "$${binaries[@]}" "$(DIST)"

test: ## run the product's Rust tests, with cargo-nextest if it is installed: ARGS=part_of_a_name
	@.ci/setup; $(WITH_ENV); if cargo nextest --version >/dev/null 2>&1; \
	    then cargo nextest run --config-file .ci/nextest.toml $(CARGO_FLAGS) $(FIRST_RUN) --no-fail-fast $(ARGS); \
	    else cargo test $(CARGO_FLAGS) $(FIRST_RUN) --tests --no-fail-fast $(ARGS); fi

# cargo-nextest names the ignored tests at its end. With a filter it would also name all tests that do not match.
test: export NEXTEST_FINAL_STATUS_LEVEL = $(if $(ARGS),fail,skip)

lint: ## check formatting, dependencies, Python and shell scripts, and the product with clippy; FEATURES= leaves Kafka out
	@.ci/setup; .ci/setup lint; $(WITH_ENV); cargo fmt --all -- --check
	@$(WITH_ENV); "$$TRIBUTARY_PYTHON" -m ruff check --no-cache; "$$TRIBUTARY_PYTHON" -m ruff format --no-cache --check
	@shellcheck -x .ci/run .ci/full .ci/setup .ci/in-copy .ci/rustc deploy/install.sh deploy/dist/compile deploy/dist/package/*.sh \
	    deploy/compose/*.sh terraform/forget-region.sh
	@$(WITH_ENV); cargo deny $(CARGO_FLAGS) check --config .ci/deny.toml bans licenses sources; cargo machete
	@$(WITH_ENV); "$$TRIBUTARY_PYTHON" -m testing.ci.features $(OPTIMISED)
	@$(if $(filter kafka,$(FEATURES)),.ci/setup kafka;) $(WITH_ENV); \
	    cargo clippy $(CARGO_FLAGS) -p tributary-node --features "$(FEATURES)" -- -D warnings

lint-all: lint ## also check tests, tools and the simulator with clippy, the links in doc comments, and GitHub's workflows
	@actionlint=$$(.ci/setup actionlint); "$$actionlint" .github/workflows/*.yml
	@.ci/setup kafka; $(WITH_ENV); cargo clippy $(CARGO_FLAGS) $(CRATES) --all-targets --features tributary-node/kafka -- -D warnings
	@$(WITH_ENV); cargo clippy $(CARGO_FLAGS) --no-default-features --all-targets -- -D warnings
	@$(WITH_ENV); sim_cargo clippy $(CARGO_FLAGS) -p tributary-sim --all-targets -- -D warnings
	@$(WITH_ENV); cargo doc $(CARGO_FLAGS) $(CRATES) --no-deps --document-private-items

fmt: ## format the Rust and Python code
	@.ci/setup python; $(WITH_ENV); cargo fmt --all; "$$TRIBUTARY_PYTHON" -m ruff format --no-cache

web: ## build the web UI into node/web/dist, which is committed; needs Node.js
	@.ci/setup toolchains node
	@cd node/web; npm ci --ignore-scripts --no-audit --no-fund; npm run build

docs: ## build the documentation site into ~/.cache/tributary/site, and check its links
	@mkdocs=$$(.ci/setup docs); $(WITH_ENV); "$$mkdocs" build --config-file docs/site/mkdocs.yml $(ARGS)

serve-docs: ## serve the documentation site, with search, at http://localhost:8000/: ARGS="--dev-addr HOST:PORT"
	@mkdocs=$$(.ci/setup docs); $(WITH_ENV); exec "$$mkdocs" serve --config-file docs/site/mkdocs.yml --no-strict $(ARGS)

sim: sim-binary ## run the deterministic simulator with fresh seeds: TIME=1m ARGS=--help; see sim/README.md
	@$(WITH_ENV); "$$CARGO_TARGET_DIR/sim/debug/tributary-sim" --time $(TIME) $(ARGS)

# The suite e2e runs in several processes, which would not show the progress of the build.
check: $(if $(or $(TRIBUTARY_BIN),$(LONG)),,$(if $(filter e2e,$(SUITE)),debug-binary)) ## test the binary from outside: SUITE=e2e LONG=1 ARGS="-k retention"; see testing/README.md
	@.ci/setup python; $(WITH_ENV); "$$TRIBUTARY_PYTHON" -m pytest testing -m "$(SUITE) and $(if $(LONG),,not) long" \
	    $(if $(LONG),,$(if $(filter e2e,$(SUITE)),-n 4)) $(ARGS)

bench: ## run a benchmark, or list them: NAME=spans ARGS=--help
	@.ci/setup python; $(WITH_ENV); "$$TRIBUTARY_PYTHON" -m testing.benchmarks $(NAME) $(ARGS)

fixtures: ## record the data folders and the interfaces of a release in testing/releases; see testing/README.md
	@.ci/setup python; $(WITH_ENV); "$$TRIBUTARY_PYTHON" -m testing.compatibility.record

# The builds that the targets above and testing/builds.py ask for.

dev-binary:
	@.ci/setup; $(WITH_ENV); cargo build $(CARGO_FLAGS) $(FIRST_RUN) $(DEBUG_BINARY)

debug-binary:
	@.ci/setup; $(WITH_ENV); cargo build $(CARGO_FLAGS) $(CRATES) $(DEBUG_BINARY)

test-binaries:
	@.ci/setup; $(WITH_ENV); cargo build $(CARGO_FLAGS) $(CRATES) $(DEBUG_BINARY) --tests

sim-binary:
	@.ci/setup; $(WITH_ENV); sim_cargo build $(CARGO_FLAGS) -p tributary-sim

injected-bugs:
	@.ci/setup; $(WITH_ENV); cargo build $(CARGO_FLAGS) $(CRATES) $(DEBUG_BINARY) --features tributary-node/injected-bugs \
	    --target-dir "$$CARGO_TARGET_DIR/injected-bugs"

# Rust and C code get coverage counters, which the system's zstd lacks. With an explicit target, build scripts get none.
fuzz-targets:
	@.ci/setup; command -v clang >/dev/null || .ci/setup packages clang
	@$(WITH_ENV); unset ZSTD_SYS_USE_PKG_CONFIG; RUSTFLAGS="$(FUZZ_FLAGS)" CC="$$(command -v ccache) clang" CFLAGS=-fsanitize=fuzzer-no-link \
	    CARGO_BUILD_BUILD_DIR="$$CARGO_BUILD_BUILD_DIR/fuzz" cargo build $(CARGO_FLAGS) --profile fuzz -p tributary-fuzz \
	    --target host-tuple --target-dir "$$CARGO_TARGET_DIR/fuzz"
