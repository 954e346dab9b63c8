#!/usr/bin/env bash
# Builds the fuzz targets, and runs them one after another.
#
#     tests/fuzz/run.sh SECONDS [TARGET...]   runs each target, or those named, for this time
#     tests/fuzz/run.sh --repeat TARGET FILE  runs one input
#     tests/fuzz/run.sh --lint                checks the format, and runs clippy
#
# Needs stable Rust and a C++ compiler, and installs cargo-fuzz into the target folder. Its folder "fuzz" keeps the
# inputs from run to run, and has the logs and the inputs that failed.
set -euo pipefail

root=$(realpath "$(dirname "$0")/../..")
package=$root/tests/fuzz
target=$(cd "$root" && realpath -m "${CARGO_TARGET_DIR:-target}")
work=$target/fuzz
tools=$target/tmp/tools
host=$(rustc --print host-tuple)
PATH=$PATH:$tools/bin
fuzz_version=0.13.2
# Limits for one input.
input_bytes=8192
input_seconds=20
memory_mb=512

fail() { echo "$*" >&2 && exit 2; }

require_targets() {
    local name
    for name; do
        [ -f "$package/targets/$name.rs" ] || fail "no fuzz target is named '$name': see tests/fuzz/targets"
    done
}

# Runs cargo in the package, with the workspace's versions of all libraries.
in_package() {
    type -P "${CXX:-c++}" >/dev/null || fail "${CXX:-c++} not found: install a C++ compiler, such as Debian's g++"
    cp "$root/Cargo.lock" "$package"
    (cd "$package" && CARGO_TARGET_DIR=$work cargo "$@")
}

build() {
    cargo fuzz --version >/dev/null 2>&1 || env -u CARGO_TARGET_DIR CARGO_PROFILE_DEV_DEBUG=0 \
        cargo install --locked --debug --root "$tools" --version "$fuzz_version" cargo-fuzz
    # Sanitizers need nightly Rust, and find the mistakes of unsafe code, of which there is none.
    in_package fuzz build --fuzz-dir . --dev --sanitizer none --target "$host"
}

# run_target NAME ARGUMENTS...: without a sanitizer, libFuzzer sees no allocations, so the kernel limits them.
run_target() (
    ulimit -c 0 -d $((memory_mb * 1024))
    exec "$work/$host/debug/$1" -timeout="$input_seconds" -artifact_prefix="$work/$1-" "${@:2}"
)

# fuzz NAME SECONDS: prints the numbers of executions and of covered edges, or the failure.
fuzz() {
    local corpus=$work/corpus/$1 log=$work/$1.log
    mkdir -p "$corpus"
    if FUZZ_CORPUS=$corpus run_target "$1" -max_total_time="$2" -max_len="$input_bytes" -print_funcs=0 "$corpus" >"$log" 2>&1; then
        echo "$1: $(grep -a DONE "$log" | tail -n 1)"
    else
        grep -av '^#[0-9]' "$log" | tail -n 30 | cut -c 1-1000
        echo "$1: FAILED; repeat it with tests/fuzz/run.sh --repeat $1 FILE"
        return 1
    fi
}

if [ "$*" = --lint ]; then
    in_package fmt --check
    # Not `cargo clippy`, which would compile all libraries a second time.
    RUSTC_WORKSPACE_WRAPPER=clippy-driver build
elif [ "$#:${1:-}" = 3:--repeat ]; then
    require_targets "$2"
    [ -f "$3" ] || fail "'$3' is no file: name the input that a failed run has written"
    build
    run_target "$2" "$3"
elif [[ ${1:-} =~ ^[1-9][0-9]*$ ]]; then
    names=("${@:2}")
    [ $# != 1 ] || mapfile -t names < <(basename -s .rs "$package"/targets/*.rs)
    require_targets "${names[@]}"
    build
    status=0
    for name in "${names[@]}"; do
        fuzz "$name" "$1" || status=1
    done
    exit "$status"
else
    fail "usage: tests/fuzz/run.sh SECONDS [TARGET...] | --repeat TARGET FILE | --lint"
fi
