# Every target sets up what it needs first. Builds and caches live outside the checkout: see .ci/env.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# The defaults of ROUNDS, SECONDS, MINUTES and SCENARIOS differ by target.
ARGS ?=
BIN ?= /usr/local/bin
SEEDS ?= 20
DIMENSIONS ?=
# Not `?=`: bash has a GROUPS of its own.
GROUPS = 600
HOURS ?= 48
FAULTS ?= 30
VARIANT ?= usual
CORES ?= 3
EDGES ?= 2
DIR ?= ./cluster
DEMO ?= 0
DIST ?= ./dist
MODES ?= kill power full eio
KINDS ?=
TARGETS ?= $(basename $(notdir $(wildcard testing/fuzz/targets/*.rs)))
HISTORIES ?= 10000
SEED ?= 1
CARGO_FLAGS ?=
# Targets that depend on this build the release binary, unless TRIBUTARY_BIN names another one.
BINARY := $(if $(TRIBUTARY_BIN),,build)
WITH_ENV := . .ci/env
# The simulator is the same code under other flags, in a target folder of its own.
SIM := CARGO_TARGET_DIR="$$SIM_TARGET_DIR" RUSTFLAGS="$$SIM_RUSTFLAGS" cargo
FUZZ := CARGO_TARGET_DIR="$$FUZZ_TARGET_DIR" RUSTFLAGS="$$FUZZ_RUSTFLAGS" CC="$$FUZZ_CC" CFLAGS="$$FUZZ_CFLAGS" \
    env -u ZSTD_SYS_USE_PKG_CONFIG cargo

.PHONY: help dev cluster build install dist terraform machines panels test conformance e2e crash clients faults changes access dashboards rules web web-test page chaos chaos-plants abuse sim histories fuzz bench bench-peers bench-access bench-queries bench-samples bench-storage fmt lint

help: ## this list
	@sed -n 's/^\([a-z0-9-]*\):.*## \(.*\)/\1\t\2/p' Makefile | while IFS=$$'\t' read -r name text; do \
	    printf '  make %-13s %s\n' "$$name" "$$text"; done

dev: ## build quickly, without optimisation, and run `tributary dev`: ARGS="--demo --data DIR --port-offset N"
	@.ci/setup debug; $(WITH_ENV); cargo build $(CARGO_FLAGS) -p tributary-node; \
	    exec "$$CARGO_TARGET_DIR/debug/tributary" dev $(ARGS)

cluster: ## run cores and edges as processes on this machine: CORES=3 (or 1, 5 …) EDGES=2 DIR=./cluster DEMO=1
	@.ci/setup debug; $(WITH_ENV); cargo build $(CARGO_FLAGS) -p tributary-node; \
	    exec deploy/cluster --binary "$$CARGO_TARGET_DIR/debug/tributary" --cores $(CORES) --edges $(EDGES) --dir "$(DIR)" \
	    $(if $(filter-out 0,$(DEMO)),--demo) $(ARGS)

build: ## build the release binary
	@.ci/setup release; $(WITH_ENV); cargo build $(CARGO_FLAGS) --release -p tributary-node

install: build ## put the binary where shells find it: BIN=/usr/local/bin
	@$(WITH_ENV); install "$$CARGO_TARGET_DIR/release/tributary" "$(BIN)"; \
	    if [ -n "$${ROCKSDB_LIB_DIR:-}" ]; then \
	        install -D -m 644 "$$ROCKSDB_LIB_DIR/librocksdb.so" "$(BIN)/../lib/tributary/librocksdb.so"; fi

dist: ## the archive of a release, its container image and their SHA-256 sums: DIST=./dist
	@.ci/setup dist; $(WITH_ENV); binary=$$(deploy/dist/compile); deploy/dist/pack "$$binary" "$$ROCKSDB_LIB_DIR/librocksdb.so" "$(DIST)"

terraform: ## format, validity and tests of the Terraform modules and examples
	@.ci/setup terraform; $(WITH_ENV); testing/terraform/run $(ARGS)

machines: dist ## install the archive on machines with systemd, by hand and as Terraform does; root: ARGS="rack compose aws-gcp gcp"
	@.ci/setup machines; $(WITH_ENV); testing/machines/run "$(DIST)" $(ARGS)

panels: $(BINARY) ## each panel of the Grafana dashboards has data, and fits Grafana's types
	@.ci/setup panels; $(WITH_ENV); testing/dashboards/panels $(ARGS)

test: ## unit, property and conformance tests
	@.ci/setup debug; $(WITH_ENV); cargo test $(CARGO_FLAGS)
	@$(WITH_ENV); cargo test $(CARGO_FLAGS) -p tributary-bench
	@$(WITH_ENV); cargo test $(CARGO_FLAGS) -p tributary-fuzz --lib

conformance: ## PromQL against Prometheus's results: PROMQL_GOLDEN_DIR and PROMQLTEST_DIR name the data
	@.ci/setup debug; $(WITH_ENV); cargo test $(CARGO_FLAGS) -p tributary-query --test golden --test promqltest -- --nocapture

e2e: build ## the real binary, end to end: ARGS="answers demo" picks themes, ARGS=--list names them
	@.ci/setup e2e; $(WITH_ENV); testing/e2e/run $(ARGS)

web: ## build web/dist, which is committed, from web/src; needs Node.js
	@.ci/setup web; cd node/web; npm ci --ignore-scripts --no-audit --no-fund; npm run build

web-test: $(BINARY) ## types and formatting of the page, that web/dist is current, and its tests in Chromium
	@.ci/setup web-test; $(WITH_ENV); export TRIBUTARY_BIN=$${TRIBUTARY_BIN:-$$CARGO_TARGET_DIR/release/tributary}; \
	    copy=$$(mktemp -d); trap 'rm -r "$$copy"' EXIT; tar -C node/web --exclude node_modules -c . | tar -C "$$copy" -x; cd "$$copy"; \
	    npm ci --ignore-scripts --no-audit --no-fund; npm run check; npm run build; \
	    diff -rq dist "$(CURDIR)/node/web/dist" || { echo "web/dist is not current: run 'make web', and commit it"; exit 1; }; npm test

page: $(BINARY) ## the page with HotROD and Jaeger, planted incidents and load, one script of testing/page: ARGS="causes"
	@.ci/setup web-test; $(WITH_ENV); [ -e web/node_modules ] || $(MAKE) web; testing/page/$(or $(ARGS),causes)

crash: build ## kill -9 under load and count: ROUNDS=30, ARGS="--seed N"
	@.ci/setup crash; $(WITH_ENV); testing/e2e/crash --rounds $(or $(ROUNDS),30) $(ARGS)

clients: $(BINARY) ## SDKs and Collectors while the edge is killed, its disk full; root: ROUNDS=8 ARGS="short long lost full"
	@.ci/setup clients; $(WITH_ENV); testing/clients/run --rounds $(or $(ROUNDS),8) $(ARGS)

faults: $(BINARY) ## SDKs and Collectors while the processes of a cluster are killed, paused, cut off; root: FAULTS=30
	@.ci/setup faults; $(WITH_ENV); testing/clients/faults --faults $(FAULTS) $(ARGS)

changes: $(BINARY) ## SDKs and Collectors while a cluster grows, shrinks, loses a disk and a zone, and is upgraded: MINUTES=60
	@.ci/setup release; .ci/setup clients; $(WITH_ENV); \
	    cargo build $(CARGO_FLAGS) --release -p tributary-node --features previous-level --target-dir "$$CARGO_TARGET_DIR/previous"; \
	    testing/clients/changes --minutes $(or $(MINUTES),60) --previous "$$CARGO_TARGET_DIR/previous/release/tributary"

access: $(BINARY) ## SDKs, Collectors, Prometheus and promtool over TLS, while their key is exchanged
	@.ci/setup clients; $(WITH_ENV); testing/clients/tls

dashboards: $(BINARY) ## the same dashboard queries to Tributary and to Prometheus; root: MINUTES=60 ARGS="--dashboard FILE"
	@.ci/setup dashboards; $(WITH_ENV); testing/dashboards/run --minutes $(or $(MINUTES),60) $(ARGS)

rules: $(BINARY) ## rules and alerts with a real Alertmanager, one script of testing/rules; root: ARGS="failover"
	@.ci/setup rules; $(WITH_ENV); $(if $(filter load,$(ARGS)),cargo build $(CARGO_FLAGS) --release -p tributary-bench;) \
	    testing/rules/$(or $(ARGS),first-alert)

CHAOS := "$$CARGO_TARGET_DIR/release/tributary-chaos"

chaos: $(BINARY) chaos-build ## kills, power cuts, bad disks, exact sums; root: ROUNDS=200 MODES="kill power full eio step"
	@$(WITH_ENV); export TRIBUTARY_BIN="$${TRIBUTARY_BIN:-$$CARGO_TARGET_DIR/release/tributary}"; \
	    $(CHAOS) run --rounds $(or $(ROUNDS),30) $(MODES:%=--mode %) $(ARGS)

chaos-plants: $(if $(TRIBUTARY_BIN),,plants-build) chaos-build ## bugs on purpose that chaos must catch; root: ROUNDS=60 ARGS="--only NAME --seed N"
	@$(WITH_ENV); export TRIBUTARY_BIN="$${TRIBUTARY_BIN:-$$PLANTS_TARGET_DIR/release/tributary}"; \
	    $(CHAOS) plants --rounds $(or $(ROUNDS),60) $(ARGS)

.PHONY: chaos-build plants-build
plants-build:
	@.ci/setup release; $(WITH_ENV); \
	    cargo build $(CARGO_FLAGS) --release -p tributary-node --features injected-bugs --target-dir "$$PLANTS_TARGET_DIR"

abuse: $(BINARY) chaos-build ## a memory ceiling under abuse, and a healthy client's latency: ROUNDS=5 SECONDS=15 KINDS="slow bombs deep wide heads resets groups"
	@$(WITH_ENV); export TRIBUTARY_BIN="$${TRIBUTARY_BIN:-$$CARGO_TARGET_DIR/release/tributary}"; \
	    $(CHAOS) abuse --rounds $(or $(ROUNDS),5) \
	    --seconds $(or $(SECONDS),15) $(KINDS:%=--kind %) $(ARGS)

chaos-build:
	@.ci/setup chaos; $(WITH_ENV); cargo test $(CARGO_FLAGS) -q -p tributary-chaos
	@$(WITH_ENV); cargo build $(CARGO_FLAGS) --release -p tributary-chaos

sim: ## the simulation: SEEDS=20
	@.ci/setup sim; $(WITH_ENV); $(SIM) test $(CARGO_FLAGS) -q -p tributary-sim
	@$(WITH_ENV); $(SIM) run $(CARGO_FLAGS) -q -p tributary-sim -- --seeds $(SEEDS) $(ARGS)

histories: ## random histories of the store against plain maps of integers: HISTORIES=10000 SEED=1, a twentieth on RocksDB
	@.ci/setup debug; $(WITH_ENV); HISTORIES=$(HISTORIES) SEED=$(SEED) \
	    cargo test $(CARGO_FLAGS) -p tributary-store --features rocksdb --test histories -- --nocapture --test-threads 1 $(ARGS)

fuzz: ## coverage-guided fuzzing: SECONDS=600 for each of TARGETS="promql json", by default all
	@.ci/setup fuzz; $(WITH_ENV); host=$$(rustc -vV | sed -n 's/^host: //p'); \
	    $(FUZZ) build $(CARGO_FLAGS) --profile fuzz -p tributary-fuzz --target "$$host"; \
	    testing/fuzz/run --seconds $(or $(SECONDS),600) \
	        --bin "$$FUZZ_TARGET_DIR/$$host/fuzz" $(TARGETS)

bench: ## benchmarks: ARGS="--bench NAME" picks one
	@.ci/setup bench; $(WITH_ENV); cargo bench $(CARGO_FLAGS) -p tributary-bench $(ARGS)

bench-peers: $(BINARY) ## against the Collector: SCENARIOS="512 idle", ROUNDS=3, SECONDS=30, DIMENSIONS="http.route"
	@.ci/setup bench-peers; $(WITH_ENV); cargo build $(CARGO_FLAGS) --release -p tributary-bench; \
	    testing/bench/peers/run --rounds $(or $(ROUNDS),3) --seconds $(or $(SECONDS),30) \
	    --dimensions "$(DIMENSIONS)" $(ARGS) $(or $(SCENARIOS),512 50 gzip 20k steady idle)

bench-access: $(BINARY) ## what keys, TLS, limits and rules cost, and a noisy tenant: SCENARIOS="hot-path noisy-neighbour"
	@.ci/setup bench-peers; $(WITH_ENV); cargo build $(CARGO_FLAGS) --release -p tributary-bench; \
	    for scenario in $(or $(SCENARIOS),hot-path noisy-neighbour); do testing/bench/peers/access "$$scenario" $(ARGS); done

bench-queries: $(BINARY) ## query times beside VictoriaMetrics with the same samples: SCENARIOS="many long days month" ROUNDS=7, ARGS="--groups N --alone --keep"
	@.ci/setup bench-queries; $(WITH_ENV); \
	    testing/bench/peers/queries --rounds $(or $(ROUNDS),7) \
	    $(if $(SCENARIOS),--scenarios $(SCENARIOS)) $(ARGS)

bench-samples: $(BINARY) ## remote write beside VictoriaMetrics: ARGS="--sender prometheus --series N --seconds N"
	@.ci/setup bench-storage; $(WITH_ENV); testing/bench/peers/samples $(ARGS)

bench-storage: ## bytes on disk beside VictoriaMetrics and Prometheus: GROUPS=600 HOURS=48 VARIANT=usual (full, sparse)
	@.ci/setup bench-storage; $(WITH_ENV); \
	    cargo bench $(CARGO_FLAGS) -p tributary-bench --bench store_bytes --no-run; \
	    testing/bench/peers/storage --groups $(GROUPS) --hours $(HOURS) --variant $(VARIANT) $(ARGS)

fmt: ## format the code
	@.ci/setup lint; $(WITH_ENV); cargo fmt --all

lint: ## formatting, clippy and links in comments, warnings as errors; benchmarks, chaos, fuzzing and the simulator too
	@.ci/setup lint; $(WITH_ENV); cargo fmt --all -- --check
	@shellcheck -x deploy/install.sh deploy/dist/compile
	@$(WITH_ENV); cargo clippy $(CARGO_FLAGS) --all-targets -- -D warnings
	@$(WITH_ENV); cargo doc $(CARGO_FLAGS) --no-deps --document-private-items
	@$(WITH_ENV); cargo clippy $(CARGO_FLAGS) -p tributary-bench -p tributary-chaos -p tributary-fuzz --all-targets -- -D warnings
	@$(WITH_ENV); $(SIM) clippy $(CARGO_FLAGS) -p tributary-sim --all-targets -- -D warnings
