# Each check is a script in .ci/ and a target of the same name. See docs/testing.md.

# Each check uses all cores.
.NOTPARALLEL:
.DEFAULT_GOAL := help

TEST := build unit doctest smoke
LINT := fmt clippy docs scripts
BINDINGS := c c-package faults-absent python java compat twin darwin
PEERS := interop
SYSTEM := privileged network faults models loom fuzz-smoke posix
CHECKS := $(TEST) $(LINT) $(BINDINGS) $(PEERS) $(SYSTEM)
TASKS := setup soak miri audit release bench bench-bindings

.PHONY: help demo demo-control install test lint test-bindings test-peers test-system test-all \
	format docs-generate header-generate $(CHECKS) $(TASKS)

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' Makefile
	@echo "  single checks: $(CHECKS)"

demo: ## log to three receivers, kill one, verify delivery (FILES="..." to use your own logs)
	@echo "Eight threads log for 16 seconds to three receivers, one of which is killed and restarted."
	@echo "Then each line is read back and compared. The first time this is built, which takes a few minutes."
	@cargo run --profile demo -p logdrive-demo -- $(FILES)

demo-control: ## find a noisy statement, limit it and change levels in a running service
	@cargo build --profile demo -p logdrive -p logdrive-demo --features logdrive/cli --bin logdrive --bin shop
	@examples/demo/control.sh "$${CARGO_TARGET_DIR:-target}/demo"

PREFIX ?= /usr/local
install: ## build the command and install it, stripped, in PREFIX/bin (PREFIX=/usr/local)
	cargo build --locked --release --features cli --bin logdrive
	packaging/install-stripped.sh "$${CARGO_TARGET_DIR:-target}/release/logdrive" "$(DESTDIR)$(PREFIX)/bin/logdrive"

test: $(TEST) ## the main tests; needs only Rust and a C compiler
lint: $(LINT) ## formatting, linters and API documentation
test-bindings: $(BINDINGS) ## C, C++, Python, Java and compatibility (after make setup)
test-peers: $(PEERS) ## against Kafka, OpenSearch, rsyslog and others (after make setup)
test-system: $(SYSTEM) ## faults, network namespaces, models and fuzzing (root, after make setup)
test-all: setup test lint test-peers test-system test-bindings ## set up and run every tier (root)

setup: ## install Debian packages on this host (root) and peers under target/peers
soak: ## the suites with large counts, for over three hours (SOAK_SECONDS=600)
miri: ## the ring's unsafe code under Miri (nightly)
audit: ## check dependencies for security advisories (cargo-audit)
release: ## build and test all packages in target/packages (PLATFORMS="...")
bench: ## benchmarks, and the comparison with other libraries
bench-bindings: ## the overhead of each binding, with its limits

$(CHECKS) $(TASKS):
	@.ci/$@

format: ## format the Rust code, with one import per module
	cargo fmt --all -- --config imports_granularity=Module

docs-generate: ## regenerate docs/configuration.md from the option table
	LOGDRIVE_DOCS_WRITE=1 cargo test --test configuration_docs

header-generate: ## regenerate include/logdrive.h from bindings/c
	LOGDRIVE_HEADER_WRITE=1 cargo test -p logdrive-c --test headers the_header
