# shellcheck shell=bash
# The saved results of the full run, for `.ci/checks --resume`. Each tree and tier has a folder with
# the logs and the file `results`, which has one line per attempt: CHECK passed|failed SECONDS LOG.

# Prints git's hash of the files that are not ignored, as they are now. Writes nothing to .git.
# The manual is left out: see "The full run" in docs/dev/testing.md.
tree_hash() (
    scratch=$(mktemp -d)
    trap 'rm -rf "$scratch"' EXIT
    git ls-files -z --cached --others --exclude-standard -- ':!*.md' ':!docs' >"$scratch/files" || exit

    export GIT_INDEX_FILE=$scratch/index GIT_OBJECT_DIRECTORY=$scratch
    git update-index --add --remove --info-only -z --stdin <"$scratch/files" || exit
    git write-tree --missing-ok
)

# Prints the tier. A pass with other counts, seeds or builds must not stand for the usual one.
tier_name() {
    local names='(TEST|FUZZ|SIMULATION|PROPTEST|NEXTEST)_\w+|\w+_SEEDS?|NETWORK_SLACK|BIN|LIBRARY_DIR|PROFILE'
    local settings
    settings=$(env --unset=TEST_TIER | sed -En "/^($names)=/p" | sort)

    if [ -z "$settings" ]; then
        echo "${TEST_TIER:-full}"
    else
        echo "${TEST_TIER:-full}-$(cksum <<<"$settings" | cut -d ' ' -f 1)"
    fi
}

# Sets `tree`, and `results_dir` to its folder.
open_results() {
    tree=$(tree_hash)
    results_dir=${RESULTS_DIR:-${CARGO_TARGET_DIR:-target}/results}/${tree:0:12}-$(tier_name)
    mkdir -p "$results_dir"
    touch "$results_dir/results"
}

# Prints how many seconds the check $1 took when it passed. Fails if it has not passed.
passed_in() {
    awk -v check="$1" '$1 == check && $2 == "passed" { seconds = $3 }
        END { if (seconds == "") exit 1; print seconds }' "$results_dir/results"
}

# Runs the check $1, and saves its result. An interrupted check leaves only its log.
run_and_save() {
    local start=$SECONDS status=0 log
    log=$(mktemp --dry-run "$1.XXXX.log")
    logged "$results_dir/$log" ".ci/$1" || status=$?

    if [ "$status" -ne 0 ]; then
        echo "$1 failed $((SECONDS - start)) $log" >>"$results_dir/results"
    fi

    # The check may have seen either version of a changed file.
    if [ "$(tree_hash)" != "$tree" ]; then
        echo "FAILED a file changed during the check $1; see \`git status\`, and start again"
        exit 1
    fi

    if [ "$status" -eq 0 ]; then
        echo "$1 passed $((SECONDS - start)) $log" >>"$results_dir/results"
    fi
    return "$status"
}

# Lists every failure on this tree, because one that does not repeat is often a race in the product.
list_failures() {
    local check outcome log
    while read -r check outcome _ log; do
        [ "$outcome" = failed ] || continue

        if passed_in "$check" >/dev/null; then
            echo "$check has both failed and passed on this tree: $results_dir/$log"
        else
            echo "$check has failed on this tree: $results_dir/$log"
        fi
    done <"$results_dir/results"
}
