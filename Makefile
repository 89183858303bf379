# Each check is a script in .ci/ and a target of the same name. See docs/testing.md.

# Each check uses all cores.
.NOTPARALLEL:
.DEFAULT_GOAL := help

TEST := build-test unit smoke
BUILD := build wheel jar
LINT := fmt clippy features scripts shared-build host-features versions
GATE := doctest process privileged models faults exactly-once c python java compat
# What only the full run has.
FULL := docs book workflows install-test image interop network loom asan fuzz-smoke posix c-package tracing-counts wire faults-absent darwin msrv rust-hosts aarch64 released-tests twin programs timing
CHECKS := $(TEST) $(BUILD) $(LINT) $(GATE) $(FULL)
TASKS := setup soak miri audit release bench bench-bindings

.PHONY: help demo demo-control install uninstall test lint gate gate-tests test-all format docs-generate \
	header-generate set-version $(CHECKS) $(TASKS)

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' Makefile
	@echo "  single checks: $(CHECKS)"

demo: ## log to three receivers, kill one, verify delivery (FILES="..." to use your own logs)
	@echo "Eight threads log for 16 seconds to three receivers, one of which is killed and restarted."
	@echo "Then each line is read back and compared. The first time this is built, which takes a few minutes."
	@cargo run --profile demo -p logdrive-demo -- $(FILES)

demo-control: ## find a noisy statement, limit it and change levels in a running service
	@cargo build -p logdrive -p logdrive-demo --features logdrive/cli --bin logdrive --bin shop
	@examples/demo/control.sh "$${CARGO_TARGET_DIR:-target}/debug"

PREFIX ?= /usr/local
CARGO ?= cargo
install: ## build the command and install it, stripped, with the manual (PREFIX=/usr/local)
	$(CARGO) build --locked --release --features cli --bin logdrive
	packaging/install-stripped.sh "$${CARGO_TARGET_DIR:-target}/release/logdrive" "$(DESTDIR)$(PREFIX)/bin/logdrive"
	packaging/install-manual.sh "$(DESTDIR)$(PREFIX)/share/doc/logdrive"

uninstall: ## remove the command, the C library and the manual, but no records (PREFIX=/usr/local)
	packaging/uninstall.sh "$(DESTDIR)$(PREFIX)"

test: ## unit tests, and the main job from end to end; needs only Rust and gcc
	@.ci/tools >/dev/null
	@.ci/checks $(TEST)

lint: ## formatting and linters; also needs Python
	@TEST_TIER=gate .ci/checks $(LINT)

gate: ## what CI runs after make test: set up, build, lint and test (root)
	@TEST_TIER=gate .ci/checks setup $(BUILD) $(LINT) $(GATE)

gate-tests: ## all tests of CI again, from the build of make gate (root)
	@TEST_TIER=gate .ci/checks unit smoke $(GATE)

# `interop` includes `exactly-once`.
test-all: ## every check, with every toolchain and the full counts (root)
	@TEST_TIER=full .ci/checks $(TEST) setup $(BUILD) $(LINT) $(filter-out exactly-once,$(GATE)) $(FULL)

setup: ## install Debian packages on this host (root) and peers under target/peers
book: ## render the manual as a searchable site in target/book, and check its links (mdBook)
soak: ## the suites with large counts, for over three hours (SOAK_SECONDS=600)
miri: ## the ring's unsafe code under Miri (nightly)
audit: ## check dependencies for security advisories (cargo-audit)
release: ## build and test all packages in target/packages (PLATFORMS="...")
bench: ## benchmarks, and the comparison with other libraries
bench-bindings: ## the overhead of each binding, with its limits

python: wheel
java: jar
compat released-tests twin programs timing: wheel jar

$(CHECKS) $(TASKS):
	@.ci/$@

format: ## format the Rust code, with one import per module
	cargo fmt --all -- --config imports_granularity=Module

set-version: ## set the version in every file that has it (VERSION=1.2.3)
	python3 packaging/version.py set "$(VERSION)"

docs-generate: ## regenerate docs/configuration.md from the option table
	LOGDRIVE_DOCS_WRITE=1 cargo test --test configuration_docs

header-generate: ## regenerate include/logdrive.h from bindings/c
	LOGDRIVE_HEADER_WRITE=1 cargo test -p logdrive-c --test headers the_header
