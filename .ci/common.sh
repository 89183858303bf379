# Sourced by every check. Sets strict mode, changes to the repository root, and prints
# `check NAME: passed (N s)` or `check NAME: failed (N s)` on exit. A check cannot be skipped.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. .ci/logged.sh

check=$(basename "$0")
locked=()
if [ -n "${CI:-}" ]; then locked=(--locked); fi
target_dir=$(realpath -ms "${CARGO_TARGET_DIR:-$PWD/target}")
# proptest ignores a seed that is no number, and so that of .cargo/config.toml. tests/support/random.rs
# reads FRESH_SEEDS too.
if [ -n "${FRESH_SEEDS:-}" ]; then export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-random}; fi
# Receivers refuse world-writable directories.
umask 022
peers_dir=${PEERS_DIR:-$PWD/target/peers}
# The one build configuration of all tiers. maturin builds the Python package.
features=log,slog,tracing,opentelemetry,crash_points
# Otherwise `network` would compile everything again. The other tiers avoid its dependencies.
if [ -n "${IN_FULL_RUN:-}" ]; then features=zookeeper,$features; fi
workspace=("${locked[@]}" --workspace --exclude logdrive-python --features "$features")
# The packages of `make test`. They select the same features as the workspace, with fewer crates.
main_packages=("${locked[@]}" -p logdrive -p logdrive-cli -p logdrive-bindings --features "$features")
# Unit tests that `make models` runs instead of `make unit`.
slow_models=(
    ::slow_ load_balancer::tests::{rebinding,storm}:: pipeline::sender::{simulation,tests::capacity}::
    storage::spool::tests::{model,every_write}:: sidecar::files::tests::model::
)
failed_steps=()
failed_command=

# A check with its own EXIT trap passes the exit status as $1.
finish() {
    local status=${1:-$?} outcome=passed step
    if [ "$status" -ne 0 ] && [ -n "$failed_command" ]; then echo "FAILED $failed_command"; fi
    for step in "${failed_steps[@]}"; do
        echo "FAILED $step"
        status=1
    done
    [ "$status" -eq 0 ] || outcome=failed
    echo "check $check: $outcome ($SECONDS s)"
    exit "$status"
}
trap finish EXIT
# Many commands fail without a message.
set -o errtrace
trap 'failed_command="${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND"' ERR
trap 'exit 143' TERM
trap 'exit 130' INT

fail() {
    echo "$check: $*" >&2
    exit 1
}

# Runs a command. If it fails, the check continues and fails at its end.
step() {
    "$@" || failed_steps+=("${*:1:12}")
}

# Sets `work` to a new directory, which is removed when the check ends.
create_work_dir() {
    work=$(mktemp -d)
    trap 'status=$?; rm -rf "$work"; finish "$status"' EXIT
}

# Whether the check runs as a part of the gate: with one toolchain, and with lower counts.
is_gate() {
    [ "${TEST_TIER:-full}" = gate ]
}

# In the gate, tests that take their counts from `scaled` run a fifth of them.
lower_counts_in_gate() {
    if is_gate; then export TEST_FACTOR=${TEST_FACTOR:-0.2}; fi
}

require() {
    local program
    for program in "$@"; do
        command -v "$program" >/dev/null || fail "$program is not installed; run \`make setup\`"
    done
}

# The loghub data is not in the repository, and `make setup` has no package to install it from.
require_loghub() {
    if [ -z "${LOGHUB:-}" ] || ! compgen -G "$LOGHUB/*.log" >/dev/null; then
        fail "LOGHUB must name a directory with the .log files of loghub; see docs/dev/testing.md"
    fi
}

# Prints the address that a server announces in the file $1, which may not exist yet.
announced_address() {
    for _ in $(seq 600); do
        if grep --no-messages --only-matching --perl-regexp '^listening on \K.+' "$1"; then return; fi
        sleep 0.1
    done
    echo "$check: $1 announces no address" >&2
    return 1
}

# Builds the binary and the libraries. `--examples` enables the dev-dependencies' features, as
# `cargo test` does; without it cargo would compile the workspace a second time.
build_workspace() {
    cargo build "${workspace[@]}" --lib --bins --examples "$@"
}

is_current() {
    [ -f "$1" ] && [ -z "$(find src bindings/{shared,python,java} \( -name target -o -path src/cli \) -prune -o \
        -type f -regex '.*\.\(rs\|py\|java\)' -newer "$1" -print -quit)" ]
}

# Sets WHEEL and JAR to the packages of `make wheel jar`, unless a source is newer.
export_current_packages() {
    local wheel jar
    for wheel in "$target_dir"/python-package/wheels/*.whl; do if is_current "$wheel"; then export WHEEL=$wheel; fi; done
    for jar in bindings/java/target/logdrive-*[0-9].jar; do if is_current "$jar"; then export JAR=$jar; fi; done
}

# Runs a test runner, and fails if its summary lines show a skipped test or no passed test.
without_skips() {
    local log status=0
    log=$(mktemp)
    logged "$log" "$@" || status=$?
    awk '/^test result: / { passed += $4; skipped += $8 }
        /^[0-9]+ passed, [0-9]+ failed, [0-9]+ skipped$/ { passed += $1; skipped += $5 }
        END { if (skipped || !passed) {
            printf "FAILED selection: %d tests passed, %d were skipped\n", passed, skipped; exit 1
        } }' "$log" || status=1
    rm -f "$log"
    return "$status"
}

# Usage: cargo_test CARGO_ARGUMENT... -- [FILTER | OPTION]...
# Functions named `child_process` are entry points that tests start, so they are not counted.
cargo_test() {
    without_skips cargo test --no-fail-fast "$@" --skip=::child_process
}

# Usage: nextest SUBCOMMAND ARGUMENT...
nextest() {
    local -x PATH=$PATH:$peers_dir/nextest/bin
    require cargo-nextest
    cargo nextest "$1" "${workspace[@]}" --cargo-quiet --color never "${@:2}"
}

# Usage: require_matches NEXTEST_ARGUMENT... -- FILTER...
# Fails unless every filter selects a test. Options are ignored.
require_matches() {
    local selection=() filter names=
    while [ "$1" != -- ]; do selection+=("$1") && shift; done
    for filter in "$@"; do
        [[ $filter != -* ]] || continue
        [ -n "$names" ] || names=$(nextest list "${selection[@]}") || return
        grep -qF -- "$filter" <<<"$names" || { echo "FAILED filter '$filter' matches no test"; return 1; }
    done
}

# Usage: run_tests NEXTEST_ARGUMENT... -- FILTER...
# Builds what the tests need, and then runs each in a process of its own. There are no retries,
# because intermittent failures are often faults of the product.
run_tests() {
    build_workspace --quiet && require_matches "$@" && nextest run --retries 0 "$@"
}

# The full run has the timed tests in `timing`, which checks their limits as well as their outcomes.
leave_timed_tests_to_timing() {
    if [ -n "${IN_FULL_RUN:-}" ] && [ -z "${TEST_TIMING:-}" ]; then export NEXTEST_PROFILE=untimed; fi
}

# Prints the arguments that select the tests of the C library.
c_tests() {
    local source
    for source in bindings/c/tests/*.rs; do echo "--test=$(basename "$source" .rs)"; done
}

# Creates a package from tests/hosts/$1.toml, with our locked versions, and prints its manifest's path.
create_host() {
    local dir=$target_dir/hosts/$1
    mkdir -p "$dir/src" && : >"$dir/src/lib.rs" && cp Cargo.lock "$dir" &&
        sed "s|\"LOGDRIVE|\"$PWD|" "tests/hosts/$1.toml" >"$dir/Cargo.toml" && echo "$dir/Cargo.toml"
}

# A private repository, because `install` would replace the user's artifact with a debug build.
# Maven's own runs are too short to gain from the optimising JIT compiler.
maven() {
    MAVEN_OPTS="-XX:TieredStopAtLevel=1 -Djansi.noreset=true ${MAVEN_OPTS:-}" \
        mvn --batch-mode --no-transfer-progress --ignore-transitive-repositories \
        -Dmaven.repo.local="$target_dir/maven" "$@"
}
