#!/usr/bin/env bash
# build.sh NEED...: compiles those needs of table.txt that are builds. install.sh provides the others.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/suites/paths.sh

# With the list of its programs, nextest runs without cargo, which would wait while clippy locks the target folder.
build_tests() {
    cargo nextest list --locked --test "$1" --list-type binaries-only --message-format json >"$tmp/$1-programs.json"
}

# A debug build, because tests move its clock. Only the program is kept.
build_last_release() (
    [ ! -x "$released_program" ] || return 0
    if [ -n "${RELEASED_PROGRAM:-}" ]; then
        echo "RELEASED_PROGRAM is '$RELEASED_PROGRAM', which is no program: unset it to build the last release" >&2
        return 1
    fi
    if ! git cat-file -e "$last_release^{commit}"; then
        echo "this clone lacks the last release, $last_release: run 'git fetch --unshallow'" >&2
        return 1
    fi

    # Outside the checkout, whose .cargo/config.toml would apply too.
    sources=$(mktemp -d)
    trap 'rm -rf "$sources"' EXIT
    git archive "$last_release" | tar -x -C "$sources"
    cd "$sources"
    CARGO_PROFILE_DEMO_DEBUG_ASSERTIONS=true cargo build --locked --profile demo --package tidegate \
        --no-default-features --features lua --target-dir "$tmp/last-release"
    mv "$tmp/last-release/demo/tidegate" "$released_program"
    rm -r "$tmp/last-release"
)

build() {
    step "build: $need"
    "$@"
}

for need in $(printf '%s\n' "$@" | sort -u); do
    case $need in
        # Through a test, so that the program has the features of `cargo test` and is compiled once.
        debug) build cargo test --locked --no-run --test smoke ;;
        debug-sim) build build_tests sim ;;
        debug-tests) build build_tests node ;;
        release) build cargo build --locked --release ;;
        benchmarks) build cargo build --locked --release --workspace ;;
        last-release) build build_last_release ;;
        counterparts | deck) build "$go_module/build.sh" "$tmp/go-programs" ;;
        fuzz-targets) build tests/fuzz/run.sh --lint ;;
    esac
done
