#!/usr/bin/env bash
# Runs the checks beyond `cargo test`. tests/README.md describes them.
set -euo pipefail
cd "$(dirname "$0")/.."
source tests/suites/paths.sh

usage='usage: tests/run.sh SUITE...            runs these suites, and first installs what they need
       tests/run.sh --list              lists the suites with their times and needs
       tests/run.sh --names [RUNS]      prints the names of all suites, or of those that run at "push" or at "night"
       tests/run.sh --install SUITE...  only installs
       tests/run.sh                     runs the suites of each push
       tests/run.sh --long              runs all suites, one after another
       tests/run.sh CRATE               runs the unit tests and lints of a folder of crates, of proto, or of program
       tests/run.sh SUBJECT             runs the tests whose name contains this text, and the lints of Rust'

table=tests/suites/table.txt
# In a run of several suites, these use the processors while the tests of nodes wait.
in_background='lints sim'
# Ends a suite that hangs. Twice the time that a suite may take on two cores.
time_limit=1h

names() { awk -F ' *[|] *' -v runs="${1:-}" 'NR > 1 && (runs == "" || $2 == runs) { print $1 }' "$table"; }

is_suite() { grep -qxF -e "$1" <<<"$(names)"; }

needs_of() { awk -F ' *[|] *' -v suites=" $* " 'index(suites, " " $1 " ") { printf "%s ", $5 }' "$table"; }

require_suites() {
    local suite
    [ $# != 0 ] || { echo "$usage" >&2 && exit 2; }
    for suite; do
        is_suite "$suite" || { echo "no suite is named '$suite': see tests/run.sh --list" >&2 && exit 2; }
    done
}

# with_needs SCRIPT SUITE...: passes what the suites need to the script "install" or "build".
with_needs() {
    local needs
    read -ra needs <<<"$(needs_of "${@:2}")"
    "tests/suites/$1.sh" "${needs[@]}"
}

# Runs one suite, and writes its output and its verdict into the folder of the logs.
run_suite() {
    local began=$SECONDS verdict=passed
    step "suite $1"
    # `timeout` starts a process group, which Ctrl-C does not reach.
    timeout --kill-after=20 "$time_limit" tests/suites/steps.sh "$1" > >(tee "$logs/$1.log") 2>&1 </dev/null &
    trap 'kill $!; exit 130' INT TERM
    wait $! || verdict=FAILED
    echo "$verdict in $((SECONDS - began)) s" >"$logs/$1.verdict"
}

# Prints the verdicts of these suites, and fails unless all have passed.
report() {
    local suite status=0
    step "results; the logs are in $logs"
    for suite; do
        printf '%-13s %s\n' "$suite" "$(<"$logs/$suite.verdict")"
        grep -q ^passed "$logs/$suite.verdict" || status=1
    done
    return "$status"
}

run_suites() {
    local suite foreground=()
    local -A background=()
    for suite; do
        echo 'FAILED before its end' >"$logs/$suite.verdict"
    done
    with_needs install "$@"
    with_needs build "$@"

    for suite; do
        if [[ $# != 1 && " $in_background " == *" $suite "* ]]; then
            run_suite "$suite" >/dev/null &
            background[$suite]=$!
        else
            foreground+=("$suite")
        fi
    done
    for suite in "${foreground[@]}"; do
        run_suite "$suite"
    done
    for suite in "${!background[@]}"; do
        step "suite $suite"
        wait "${background[$suite]}" || true
        cat "$logs/$suite.log"
    done
    report "$@"
}

run_usual_suites() {
    local suites
    mapfile -t suites < <(names push)
    run_suites "${suites[@]}"
}

run_all_suites() {
    local suite suites
    mapfile -t suites < <(names)
    for suite in "${suites[@]}"; do
        tests/run.sh "$suite" || true
    done
    report "${suites[@]}"
}

run_word() {
    if is_suite "$1"; then
        run_suites "$1"
    elif [[ -f crates/$1/Cargo.toml || $1 =~ ^(proto|program)$ ]]; then
        tests/suites/install.sh cc make rustfmt cargo-clippy
        tests/suites/steps.sh crate "$1"
    else
        run_subject "$1"
    fi
}

# Installs only the needs of the suites that have a test of this subject.
run_subject() {
    local suites
    step "'$1' is no suite and no crate: looking for tests whose name contains it"
    tests/suites/install.sh rustfmt cargo-clippy debug-tests
    tests/suites/build.sh debug-tests
    suites=$(tests/suites/steps.sh suites-of-subject "$1")
    with_needs install "$suites"
    tests/suites/steps.sh subject "$1" "$suites"
}

trap 'jobs -pr | xargs -r kill 2>/dev/null' EXIT
trap 'exit 130' INT TERM
mkdir -p "$logs" "$tmp"
case $#:${1:-} in
    0:) run_usual_suites ;;
    1:--long) run_all_suites ;;
    1:--list) cat "$table" ;;
    1:--names) names ;;
    2:--names) names "$2" | grep . || { echo "no suite runs at '$2': use push or night" >&2 && exit 2; } ;;
    1:--help | 1:-h) echo "$usage" ;;
    *:--install) require_suites "${@:2}" && with_needs install "${@:2}" ;;
    1:[!-]*) run_word "$1" ;;
    *:[!-]*) require_suites "$@" && run_suites "$@" ;;
    *) echo "$usage" >&2 && exit 2 ;;
esac
