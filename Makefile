# Everything a developer does. `make deps` once on a fresh Debian 12 as root; then `make run`, `make test`.
SHELL := /bin/bash
CARGO ?= cargo
ROUNDS ?= 500
BENCH ?=
BROKER := target/release/millrace-broker

# RocksDB takes seven minutes of two cores to compile. Its archive is kept per version and flags, and a fresh
# clone links it instead of compiling it again; without one it is compiled.
MILLRACE_CACHE ?= $(HOME)/.cache/millrace
ROCKSDB_VERSION := $(shell sed -n '/^name = "librocksdb-sys"/{n;s/.*"\(.*\)"/\1/p}' Cargo.lock)
ROCKSDB_KEPT := $(MILLRACE_CACHE)/rocksdb-$(ROCKSDB_VERSION)-$(shell cat .cargo/config.toml .cargo/cxx | sha256sum | cut -c1-12)
ifneq ($(wildcard $(ROCKSDB_KEPT)/librocksdb.a),)
export ROCKSDB_LIB_DIR := $(ROCKSDB_KEPT)
export ROCKSDB_STATIC := 1
endif

# One hiccup of the network does not fail a build.
export CARGO_NET_RETRY ?= 10

.PHONY: deps build run cluster cluster-failover cluster-stop docker docker-test deb test unit suites verify fix bench models soak chaos upgrade fuzz

# Installs what is missing; needs root for packages only.
deps:
	@bash tests/deps.sh

# Tests turn on more features of tokio. Programs that are built together with them are compiled once instead of twice.
CARGO_TARGETS :=
test unit: CARGO_TARGETS := --bins --tests

build:
	$(CARGO) build --release --workspace $(CARGO_TARGETS)
	@bash tests/keep-rocksdb.sh $(ROCKSDB_KEPT)
	@target/release/millrace reference --man target/man --completions target/completions > /dev/null

# A single node with its data in ./millrace-data; ARGS are passed on.
run: deps
	$(CARGO) build --release -p millrace-broker -p millrace-cli
	@bash tests/keep-rocksdb.sh $(ROCKSDB_KEPT)
	$(BROKER) $(ARGS)

# Three nodes on this machine; a kill -9 of one while records are written; the end.
cluster: deps
	$(CARGO) build --release -p millrace-broker -p millrace-cli
	@bash tests/keep-rocksdb.sh $(ROCKSDB_KEPT)
	@bash tests/three-nodes.sh start

cluster-failover:
	@bash tests/three-nodes.sh failover

cluster-stop:
	@bash tests/three-nodes.sh stop

# The image `millrace`, on BASE if that is set; the Debian package in target/debian.
docker: build
	@bash docker/build.sh

deb: build
	@bash docker/debian/build.sh

# Both at work, with a Docker engine of its own if none runs: TESTS=image, cluster or package for a part.
docker-test: build
	@bash tests/docker/run.sh $(TESTS)

# All proof: unit tests, crash, hostile input, full disk and tidiness, then the suites of other people's clients.
test: build
	@bash tests/run.sh

unit: build
	$(CARGO) test --release --workspace

suites: build
	target/release/suites

# Looks, never edits. Single tests are chosen from the whole workspace: with `-p` libraries get other features, and are
# compiled once more.
verify:
	$(CARGO) fmt --all --check
	$(CARGO) clippy --release --workspace --all-targets -- -D warnings
	$(CARGO) clippy --release --workspace --test upgrade -- -D warnings
	$(CARGO) test --release --workspace --test tidy
	@bash tests/dependencies.sh

# Edits.
fix:
	$(CARGO) fmt --all
	$(CARGO) clippy --release --workspace --all-targets --fix --allow-dirty --allow-staged
	MILLRACE_UPDATE_README=1 $(CARGO) test -q --release --workspace --test readme --test clients

# One table, Millrace and Apache Kafka alternating; BENCH='--rows stream,latency --repeats 1' for a part of it.
bench: build
	target/release/bench $(BENCH)

# Random histories of the store, logs, groups, replicas and the cluster's state against plain models: CASES instead of the
# 256 of `make test`. A failing history is printed in its shortest form.
CASES ?= 10000

models:
	PROPTEST_CASES=$(CASES) $(CARGO) test --release --workspace --no-fail-fast --lib --test model --test survival

# The models, then faults of all kinds on a cluster for SOAK_MINUTES, then kill -9 of a single node for ROUNDS. A failing seed
# is printed; MILLRACE_CHAOS_SEED=… repeats it.
SOAK_MINUTES ?= 120

soak: build models
	MILLRACE_SOAK_MINUTES=$(SOAK_MINUTES) $(CARGO) test --release -p millrace-tests --test chaos everything_mixed -- --nocapture
	MILLRACE_CRASH_ROUNDS=$(ROUNDS) $(CARGO) test --release -p millrace-tests --test crash -- --nocapture

# The short form alone: MILLRACE_CHAOS_SEED, MILLRACE_CHAOS_FAULTS and MILLRACE_CHAOS_SECONDS choose.
chaos: build
	$(CARGO) test --release -p millrace-tests --test chaos -- --nocapture

# An earlier commit's program, and a rolling upgrade from it to this one under load: PREVIOUS=<commit>, or the one before.
PREVIOUS ?=

upgrade: build
	previous=$$(PREVIOUS=$(PREVIOUS) bash tests/previous.sh) && \
	  MILLRACE_PREVIOUS_BROKER=$$previous $(CARGO) test --release --workspace --test upgrade -- --nocapture

# Coverage-guided input for every request decoder, the batch walker, log-ins and certificates: FUZZ_SECONDS for each
# target, three times as long for the one with all the decoders. On the stable compiler, without sanitizers: the kept
# RocksDB archive is linked as it is.
FUZZ_SECONDS ?= 15
FUZZ_TARGETS ?= request produce batch login keys

fuzz:
	@command -v cargo-fuzz > /dev/null || bash tests/retry.sh $(CARGO) install --locked cargo-fuzz
	@bash tests/fuzz.sh "$(FUZZ_SECONDS)" $(FUZZ_TARGETS)
