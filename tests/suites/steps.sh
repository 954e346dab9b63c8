#!/usr/bin/env bash
# steps.sh SUITE: runs the steps of a suite of table.txt, whose needs tests/run.sh has provided. A step that fails does
# not keep the later ones from running.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/suites/paths.sh

suite=$1
debug=$target/debug/tidegate
release=$target/release/tidegate
failed=()
# The steps that run in the background.
waiting_ids=()
waiting_commands=()
# Some tests hold 10,000 connections.
ulimit -Sn hard

in_module() { echo "test(/(^|::)($1)::/)"; }

# A module in the path of a test of tests/node names its suite. The nightly suites run the ignored tests.
apart='upgrade|privileged'
others_programs='counterparts|interop|browser'
measuring='accuracy|capacity|hostile_clients|isolation'
declare -A tests_of=(
    [node]="not $(in_module "$apart|$others_programs")"
    [interop]="$(in_module "$others_programs") - $(in_module "$apart|browser")"
    [browser]="$(in_module browser) - $(in_module "$apart")"
    [accuracy]=$(in_module accuracy)
    [capacity]=$(in_module capacity)
    [isolation]=$(in_module 'hostile_clients|isolation')
    [compatibility]="$(in_module "$others_programs") - $(in_module "$apart|$measuring")"
    [endurance]="not $(in_module "$apart|$others_programs|$measuring")"
)
# The ignored tests that move the clock of nodes. Only a debug build has a movable clock.
moves_clock='test(/^(rate_limits::(credits|erasures)|counterparts::webhooks|scenarios)::/)'

check() {
    local command="$*" began=$SECONDS
    command=${command:0:120}
    step "$command"
    "$@" || failed+=("$command")
    echo "== took $((SECONDS - began)) s"
}

# Like `check`, for a step that mostly waits: it runs beside the later ones, and its output follows theirs.
check_beside() {
    "$@" >"$logs/$suite-step-${#waiting_ids[@]}.log" 2>&1 &
    waiting_ids+=($!)
    waiting_commands+=("$*")
}

collect_waiting() {
    local number
    for number in "${!waiting_ids[@]}"; do
        step "${waiting_commands[number]}"
        wait "${waiting_ids[number]}" || failed+=("${waiting_commands[number]}")
        cat "$logs/$suite-step-$number.log"
    done
}

# 10 is the niceness of a node's background threads, which the tests would otherwise starve.
node_tests() { nice -n 10 cargo nextest run --binaries-metadata "$tmp/node-programs.json" --filterset "$@"; }

sim_tests() {
    nice -n 19 cargo nextest run --binaries-metadata "$tmp/sim-programs.json" --profile computing --filterset "$@"
}

# on_files PATTERN COMMAND...: appends the files of the repository whose path matches to a command.
on_files() { find . -name target -prune -o -type f -regextype egrep -regex "\./($1)" -print0 | xargs -0 "${@:2}"; }

is_go_formatted() { ! gofmt -l "$go_module" 2>&1 | grep .; }

lint_rust() {
    check cargo fmt --all --check
    check cargo clippy --locked "$@" -- -D warnings
}

# --tests and --all-targets leave out tests/node, and override a --test beside them.
lint_workspace() {
    lint_rust --workspace --lib --bins --tests
    check cargo clippy --locked --workspace --test node -- -D warnings
}

# ---- With each push -------------------------------------------------------------------------------------------------

run_unit() { check cargo test --locked --no-fail-fast; }

run_lints() {
    local modules=$tmp/npm-lints/node_modules
    renice -n 19 $$ >/dev/null
    lint_workspace
    check on_files '.*\.sh|\.ci/run' shellcheck
    check on_files '.*\.lua' luacheck --quiet
    check "$python" -m ruff check --no-cache
    check "$python" -m ruff format --no-cache --check
    check on_files '(bench|crates|docs|packaging/site)/.*\.py' "$python" -m mypy --strict --cache-dir /dev/null
    check "$python" -m mypy --strict --cache-dir /dev/null tests/fly
    NODE_PATH=$modules check "$modules/.bin/eslint" --max-warnings 0
    check on_files 'crates/.*\.js' "$modules/.bin/tsc" \
        --noEmit --allowJs --checkJs --strict --target es2022 --moduleDetection force
    check "$go_module/build.sh" "$tmp/go-programs" vet
    check is_go_formatted
}

# `cargo test` runs the tests that are not ignored.
run_sim() { check sim_tests "not $(in_module large)" --run-ignored only; }

run_node() {
    check node_tests "${tests_of[node]}"
    check tests/packages/image.sh "$debug"
}

run_interop() { check node_tests "${tests_of[interop]}"; }

run_recipes() {
    check "$tmp/python-manual/bin/python" -B tests/manual/examples.py "$debug"
    check "$tmp/python-manual/bin/python" -B tests/manual/pairs.py "$debug"
    check mdbook build docs --dest-dir "$target/site"
    check python3 -B tests/manual/site_links.py "$target/site"
}

# ---- At night -------------------------------------------------------------------------------------------------------

# The seed that the searches begin with. No earlier run had it.
first_seed=${FIRST_SEED:-$EPOCHSECONDS}

# Runs the ignored tests of this suite on the release build, because a debug build is too slow for their loads.
release_tests() { NODE_PROGRAM=$release node_tests "(${tests_of[$suite]}) - $moves_clock" --run-ignored only; }

clock_tests() { node_tests "(${tests_of[$suite]}) & $moves_clock" --run-ignored only; }

# on_machines SCRIPT ARGUMENT...: runs a script of tests/fly with the release build.
on_machines() {
    python3 -B "tests/fly/$1.py" --program "$release" --work "$tmp/reference" --logs "$logs/$suite-$1" "${@:2}"
}

# search SECONDS COMMAND...: lets each random test of the command take new seeds for this time.
search() { FIRST_SEED=$first_seed SEARCH_SECONDS=${SEARCH_SECONDS:-$1} "${@:2}" --success-output final; }

run_accuracy() {
    check release_tests
    check_beside on_machines across_regions retries
    check sim_tests "$(in_module large)" --run-ignored all
}

run_availability() {
    check_beside python3 -B tests/fly/main.py "$release"
    check_beside on_machines across_regions chain link status
    check python3 -B tests/fly/ordinary_day.py "$release" --logs "$logs/days" --seed "$first_seed" --days 5 --jobs 5
}

run_browser() { check node_tests "${tests_of[browser]}"; }

run_capacity() {
    # While the linker's pages are cached, the kernel maps 8 MB more of the program than after a start from the disk.
    sync "$release"
    dd if="$release" iflag=nocache count=0 status=none

    check_beside on_machines reference_figures memory million copies refusal
    check on_machines reference_days --deck "$tmp/go-programs/deck"
    check release_tests
    check "$release-bench-scale"
}

run_compatibility() {
    # Two of its servers are packages of Python.
    PATH=${python%/*}:$PATH check_beside on_machines far_services
    check_beside clock_tests
    check release_tests
}

run_cost() {
    check cargo test --locked --package tidegate-bench --package tidegate-features --tests
    check "$release-bench-micro"
    # The timers of a node add instructions while it waits for a processor. Only root gets the higher priority.
    check nice -n -20 "$release-bench-node" --baseline
    check "$release-bench-counters"
    check python3 -B bench/link_order.py --check "$release"

    # The benchmarks of the manual's figures must still run. Their times get no verdict.
    check "$release-bench-compare" --rounds 1 --seconds 1 --no-latency
    check "$release-bench-fleet" --nodes 3 --only kill
    check "$release-bench-customers" --nodes 2 --workloads quota --duration 1
}

run_endurance() {
    check release_tests
    check clock_tests
    check node_tests "$(in_module privileged)" --run-ignored all
    check cargo nextest run --locked --profile computing --run-ignored only --filterset 'not binary(sim) & not binary(signatures)'
}

run_install() {
    check tests/packages/install.sh "$release"
    check packaging/guided/train.sh "$release" 8
    check tests/image/build.sh "$release" "$tmp/image"
    check "$python" -B tests/image/main.py "$tmp/image"

    # The tests of the other crates enable the features again.
    local minimal=(--package tidegate --package tidegate-plugins --package tidegate-lua --locked --no-default-features)
    RUSTDOCFLAGS='-D warnings' check cargo doc --workspace --locked --no-deps --lib --quiet
    check cargo clippy "${minimal[@]}" --quiet --lib --bins --tests --test node -- -D warnings
    # In a build of the workspace, the features that other crates enable hide a missing one.
    check cargo check --package tidegate-plugins --locked --quiet
    # Licences, and the vulnerabilities in RustSec's database, which this fetches.
    check cargo deny --log-level error check
}

run_invariants() {
    step "searching with FIRST_SEED=$first_seed"
    check search 10 cargo nextest run --locked --profile computing --run-ignored all \
        --filterset 'test(random) | test(laws::) - binary(sim)'
    # So many seeds combine every pair of the simulator's moves: `NIGHT_SEEDS` in tests/sim/invariants/generator.rs.
    SEEDS=400 check search 10 cargo nextest run --locked --profile computing --filterset 'test(random_moves_break_no_law)'
    # These move the clock, which the release build cannot do.
    local timed='test(/^rate_limits::verdicts::random/)'
    NODE_PROGRAM=$release check search 120 node_tests "(test(random) - $timed) & (${tests_of[node]})" --test-threads 12
    check search 60 node_tests "$timed"
    check tests/fuzz/run.sh "${SEARCH_SECONDS:-30}"
}

run_isolation() {
    check on_machines beside_nginx --no-nginx
    # The tests that are not ignored attack with full force if they get the release build.
    NODE_PROGRAM=$release check node_tests "${tests_of[isolation]}" --run-ignored all
}

run_upgrade() {
    check_beside on_machines across_regions --before "$released_program" upgrade
    check cargo test --locked --package tidegate-signatures -- --include-ignored
    RELEASED_PROGRAM=$released_program check node_tests "$(in_module upgrade)" --run-ignored all
}

# ---- A crate or a subject -------------------------------------------------------------------------------------------

run_crate() {
    local selection=(--package "tidegate-$1" --tests)
    case $1 in
        program) selection=(--package tidegate --tests) ;;
        # Their default features would compile the plugins first.
        cluster | store) selection+=(--no-default-features) ;;
    esac
    # Without this package, cargo would compile the dependencies again for each selection.
    selection+=(--package tidegate-features)
    check cargo test --locked --no-fail-fast --quiet "${selection[@]}"
    lint_rust "${selection[@]}"
}

# Prints the suites of each push that have a test of nodes with this subject.
run_suites_of_subject() {
    local name
    for name in node interop browser; do
        if [ -n "$(cargo nextest list --binaries-metadata "$tmp/node-programs.json" --filterset "${tests_of[$name]}" "$1")" ]; then
            printf '%s ' "$name"
        fi
    done
}

# run_subject SUBJECT SUITES
run_subject() {
    if [ -n "$2" ]; then
        check node_tests "not $(in_module "$apart")" "$1"
    fi
    # Fails if the subject has no test at all.
    check cargo nextest run --locked --profile computing --run-ignored all --filterset "not $(in_module large)" \
        ${2:+--no-tests pass} "$1"
    lint_workspace
}

"run_${suite//-/_}" "${@:2}"
collect_waiting
if [ ${#failed[@]} != 0 ]; then
    printf 'FAILED: %s\n' "${failed[@]}" >&2
    exit 1
fi
