#!/usr/bin/env bash
# Runs the benchmarks that have a bound on instructions, bytes or counts, and fails if one is missed. It checks no times.
#
#     cargo build --release --workspace
#     bench/check.sh target/release
#     bench/check.sh --save target/release    only counts the instructions, and saves them as the new baselines
#
# Needs valgrind, Python and two cores. The baselines are those of the profile `release`.
set -euo pipefail

save=()
if [ "${1:-}" = --save ]; then
    save=(--save)
    shift
fi
[ $# = 1 ] || { echo "usage: bench/check.sh [--save] FOLDER" >&2 && exit 2; }
for program in "$1"/tidegate{,-bench-{micro,node,counters,scale,limits}}; do
    [ -x "$program" ] || { echo "$program not found: run 'cargo build --release --workspace'" >&2 && exit 2; }
done
type -P valgrind >/dev/null || { echo "valgrind not found: install the package valgrind" >&2 && exit 2; }
folder=$(realpath "$1")
PATH=$folder:$PATH
cd "$(dirname "$0")/.."
# For 10,000 idle clients.
ulimit -Sn hard

failed=()
check() {
    printf '\n== %4ds  %s\n' "$SECONDS" "$*"
    "$@" || failed+=("$*")
}

check tidegate-bench-micro --no-times "${save[@]}"
check tidegate-bench-node --baseline --requests 500 "${save[@]}"
if [ ${#save[@]} = 0 ]; then
    check tidegate-bench-counters --no-times
    check tidegate-bench-counters --flood 1048576
    check tidegate-bench-scale --no-times --only idle,entities,import,growth,certificates
    check tidegate-bench-scale --no-times --only reload --quick --rounds 1
    check python3 -B bench/console.py "$folder/tidegate" --no-times
    check tidegate-bench-limits --required --jobs "$(nproc)"
fi

if [ ${#failed[@]} != 0 ]; then
    printf 'FAILED: %s\n' "${failed[@]}" >&2
    exit 1
fi
echo "benchmarks: passed in $SECONDS s"
