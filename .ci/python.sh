# The tools and the environment that the Python package is tested with. Sourced after common.sh.

maturin=1.17.3
work=$target_dir/python-package
python=$work/test/bin/python
mkdir -p "$work"

# Usage: pytest ARGUMENT...
# Tests the package that `.ci/wheel` has installed.
pytest() {
    export_current_packages
    [ -n "${WHEEL:-}" ] || fail "the wheel is missing or out of date; run \`make wheel\`"
    BINARY=$target_dir/debug/logdrive without_skips env --chdir bindings/python "$python" \
        -m pytest -q -p no:cacheprovider -W error::pytest.PytestUnraisableExceptionWarning "$@"
}
