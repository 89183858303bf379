# The interpreters that the Python package is tested on: the first CPython that is found and, in the
# full run, the oldest and the newest of the others from 3.10 on, and the peer python-3.14. Sourced
# after common.sh.

maturin=1.17.3
work=$target_dir/python-package
mkdir -p "$work"

# Each minor version once: what is called python3 first, then what pyenv and the system have. Not
# the free-threaded ones (abiflags t), which do not load abi3 wheels.
interpreters() {
    local candidate
    for candidate in python3 "${PYENV_ROOT:-$HOME/.pyenv}"/versions/3.*/bin/python3 /usr/bin/python3.[0-9][0-9]; do
        "$candidate" -c 'import sys, venv
if sys.version_info >= (3, 10) and sys.implementation.name == "cpython" and not sys.abiflags:
    print("%d.%d" % sys.version_info[:2], sys.executable)' 2>/dev/null || true
    done | awk '!seen[$1]++'
}
mapfile -t found < <(interpreters)
[ ${#found[@]} -gt 0 ] || fail "install Python 3.10 or newer with the venv module"
if [ ${#found[@]} -gt 3 ]; then
    mapfile -t -O 1 found < <(printf '%s\n' "${found[@]:1}" | sort --version-sort | sed '1b;$!d')
    found=("${found[@]:0:3}")
fi
# 3.14 starts workers by forkserver, and has pools of subinterpreters.
peer_python=$peers_dir/python-3.14/bin/python3
has_314() { [[ " ${found[*]}" == *" 3.14 "* ]]; }
if [ -x "$peer_python" ] && ! has_314; then found+=("3.14 $peer_python"); fi
if is_gate; then found=("${found[0]}"); fi
read -r first_version first_python <<<"${found[0]}"

# Usage: pytest VERSION ARGUMENT...
# Tests the package that `.ci/wheel` has installed.
pytest() {
    export_current_packages
    [ -n "${WHEEL:-}" ] || fail "the wheel is missing or out of date; run \`make wheel\`"
    BINARY=$target_dir/debug/logdrive without_skips env --chdir bindings/python "$work/$1/bin/python" \
        -m pytest -q -p no:cacheprovider -W error::pytest.PytestUnraisableExceptionWarning "${@:2}"
}
