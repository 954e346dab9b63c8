#!/usr/bin/env bash
# Runs every check of the repository: format, lints, and all tests. From a fresh clone: ./tests/run.sh
#
# Needs a Rust toolchain with rustfmt and clippy. Debian packages that are missing are installed first, as root or with
# sudo. The packages of Python and npm and, if necessary, a Go toolchain are installed into the folder "tmp" of the
# target folder, and cargo-deny is installed with cargo. The tests start their own servers on free loopback ports and
# leave nothing running.
#
# The run ends with a list of what was skipped. If the variable CI is set, a missing tool is a failure. With --long, the
# ignored tests of the rings node and sim also run, in a release build, other selections of features and crates are
# built, and the program is installed from its packages. As root, --long also deploys fly.toml in a look-alike of
# Fly.io.
#
# The tests run in parallel groups, called rings: node, unit and sim. Every check runs even when an earlier one failed,
# so one run reports all failures. Only a failed build ends the run early. The logs of the rings stay in the folder
# "rings" of the target folder until the next run.
set -euo pipefail
cd "$(dirname "$0")/.."

case "$*" in
    "") long= ;;
    --long) long=yes ;;
    *) echo "usage: tests/run.sh [--long]" >&2 && exit 2 ;;
esac

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
logs=$target/rings
# The tests find these four by the variable CARGO_TARGET_TMPDIR, which cargo sets.
venv=$target/tmp/python
npm_packages=$target/tmp/npm
go_programs=$target/tmp/go-programs
skipped_tests=$target/tmp/skipped
go_module=tests/counterparts/go
go_toolchain=$target/tmp/go-toolchain
PATH=$go_toolchain/bin:$PATH
# Seconds between two progress lines.
progress_interval=30
# Time limit of one ring in seconds, about twice what the slowest ring needs on two cores. libtest names a test
# that runs for over a minute, so the log of a ring that was ended names the tests that hung.
ring_limit=2700

# A fresh clone builds everything once, so the files for incremental builds would be written and never read. Without
# line tables, panics still name their line, and backtraces their functions.
[ -z "${CI:-}" ] || export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0

failed=()
skipped=()
step() { printf '\n== %4ds  %s\n' "$SECONDS" "$*"; }

# without_tool NAME REASON: records a check that cannot run because its tool is missing. Under CI this is a failure.
without_tool() {
    step "$1: SKIPPED, because $2"
    skipped+=("$1: $2")
    [ -z "${CI:-}" ] || failed+=("$1: $2")
}

# check NAME COMMAND...: runs a check in the foreground and records its failure.
check() {
    local name=$1 began=$SECONDS
    shift
    step "$name"
    if "$@"; then
        step "$name: passed in $((SECONDS - began)) s"
    else
        step "$name: FAILED after $((SECONDS - began)) s"
        failed+=("$name")
    fi
}

# ---- Packages -------------------------------------------------------------------------------------------------------

install_missing_packages() {
    local missing=() sudo=() program policy=/usr/sbin/policy-rc.d temporary=() status=0
    type -P cc >/dev/null || missing+=(gcc libc6-dev)
    # Programs whose packages have the same names. LuaJIT is built with make.
    for program in make curl openssl chromium haproxy nginx npm pebble pgbouncer prometheus redis-server slapd shellcheck; do
        PATH=$PATH:/usr/sbin type -P "$program" >/dev/null || missing+=("$program")
    done
    # The root certificates, which cargo needs for downloads.
    compgen -G '/etc/ssl/certs/*' >/dev/null || missing+=(ca-certificates)
    # The tests use the server in Debian's folder only, not one elsewhere in PATH.
    compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || missing+=(postgresql)
    python3 -c 'import ensurepip, venv' 2>/dev/null || missing+=(python3-venv)
    type -P go >/dev/null || missing+=(golang-go)
    for program in luacheck:lua-check dig:bind9-dnsutils dnsmasq:dnsmasq-base h2load:nghttp2-client ${long:+ip:iproute2}; do
        PATH=$PATH:/usr/sbin type -P "${program%:*}" >/dev/null || missing+=("${program#*:}")
    done
    if [ ${#missing[@]} = 0 ]; then
        step "packages: all are installed"
        return
    fi
    step "packages: installing ${missing[*]}"
    if ! type -P apt-get >/dev/null; then
        echo "apt-get not found: install the equivalents of these Debian packages: ${missing[*]}" >&2
        exit 1
    fi
    [ "$(id -u)" = 0 ] || sudo=(sudo)
    # Keeps the package from creating and starting a database cluster; the tests create their own.
    if [ ! -e /etc/postgresql-common/createcluster.conf ]; then
        "${sudo[@]}" mkdir -p /etc/postgresql-common
        echo 'create_main_cluster = false' | "${sudo[@]}" tee /etc/postgresql-common/createcluster.conf >/dev/null
    fi
    # The tests start servers of their own. A masked service is not enabled for the next boot, and the policy keeps it
    # from being started now, also without systemd.
    for program in haproxy nginx pgbouncer prometheus redis-server slapd; do
        if [[ " ${missing[*]} " == *" $program "* ]]; then
            temporary+=("/etc/systemd/system/$program.service")
            "${sudo[@]}" mkdir -p /etc/systemd/system
            "${sudo[@]}" ln -sf /dev/null "${temporary[-1]}"
        fi
    done
    if [ ! -e "$policy" ]; then
        temporary+=("$policy")
        printf '#!/bin/sh\nexit 101\n' | "${sudo[@]}" install -m 755 /dev/stdin "$policy"
    fi
    # Without a configuration, slapd has no database and asks no questions.
    if [[ " ${missing[*]} " == *" slapd "* ]]; then
        echo 'slapd slapd/no_configuration boolean true' | "${sudo[@]}" debconf-set-selections || status=$?
    fi
    "${sudo[@]}" apt-get update -qq && "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y -qq -o Acquire::Retries=3 --no-install-recommends "${missing[@]}" >/dev/null || status=$?
    "${sudo[@]}" rm -f "${temporary[@]}"
    return "$status"
}

# Installs the Python packages. If that fails, the environment is removed, and the tests that need it report so.
install_python_packages() {
    local requirements=tests/counterparts/requirements.txt
    ! cmp -s "$requirements" "$venv/requirements.txt" || return 0
    step "Python packages: installing them"
    if { [ -x "$venv/bin/python" ] || python3 -m venv "$venv"; } &&
        "$venv/bin/python" -m pip install --quiet --requirement "$requirements"; then
        cp "$requirements" "$venv/requirements.txt"
    else
        rm -rf "$venv"
    fi
}

# Installs the npm packages. If that fails, their folder is removed, and the tests that need it report so.
install_npm_packages() {
    local manifest=tests/counterparts/package.json
    ! cmp -s "$manifest" "$npm_packages/installed.json" || return 0
    step "npm packages: installing them"
    mkdir -p "$npm_packages"
    cp "$manifest" "$npm_packages"
    if npm install --prefix "$npm_packages" --ignore-scripts --no-audit --no-fund --no-package-lock --loglevel error; then
        cp "$manifest" "$npm_packages/installed.json"
    else
        rm -rf "$npm_packages"
    fi
}

# Whether the Go in PATH can build the module without another toolchain.
is_go_recent() {
    local needed present
    needed=$(sed -n 's/^go //p' "$go_module/go.mod")
    present=$(GOTOOLCHAIN=local go env GOVERSION)
    printf '%s\n' "$needed" "${present#go}" | sort --version-sort --check=quiet
}

# Installs a toolchain if the Go in PATH is too old, as that of Debian 12 is. Go publishes its toolchains as modules,
# which older versions can download and verify like any other.
install_go_toolchain() {
    local version=1.26.8 module
    ! is_go_recent || return 0
    step "Go: installing version $version"
    module=golang.org/toolchain@v0.0.1-go$version.$(go env GOHOSTOS)-$(go env GOHOSTARCH)
    # Outside of a module, so that no go.sum changes.
    (cd / && go mod download "$module") || return 0
    module=$(go env GOMODCACHE)/$module
    rm -rf "$go_toolchain" "$go_toolchain.new"
    # Files of modules are read-only and not executable, and a module cannot contain another go.mod.
    cp -R --no-preserve=mode "$module" "$go_toolchain.new"
    chmod -R +x "$go_toolchain.new/bin" "$go_toolchain.new/pkg/tool"
    find "$go_toolchain.new" -name _go.mod -exec sh -c 'cp "$1" "${1%_go.mod}go.mod"' - {} ';'
    mv "$go_toolchain.new" "$go_toolchain"
    hash -r
}

require_toolchain() {
    local tool
    for tool in cargo rustfmt cargo-clippy; do
        if ! type -P "$tool" >/dev/null; then
            echo "$tool not found: install Rust with the components rustfmt and clippy" >&2
            exit 1
        fi
    done
}

# ---- Lints of other languages ---------------------------------------------------------------------------------------

# Process id of the build of the Go programs while that runs.
go_pid=

# Builds the Go programs beside the build of the tests. The tests run the same script, and report its failure.
start_go_build() {
    timeout --kill-after=10 "$ring_limit" "$go_module/build.sh" "$go_programs" >"$logs/go.log" 2>&1 </dev/null &
    go_pid=$!
}

is_go_formatted() { ! gofmt -l "$go_module" 2>&1 | grep .; }

lint_other_languages() {
    local scripts status=0
    mapfile -t scripts < <(find . -name target -prune -o -type f -name '*.sh' -print)
    check "lints of shell scripts (shellcheck)" shellcheck .ci/run "${scripts[@]}"
    mapfile -t scripts < <(find . -name target -prune -o -type f -name '*.lua' -print)
    check "lints of Lua (luacheck)" luacheck --quiet "${scripts[@]}"
    if [ -x "$venv/bin/ruff" ]; then
        check "lints of Python (ruff)" "$venv/bin/ruff" check --no-cache
        check "format of Python (ruff)" "$venv/bin/ruff" format --no-cache --check
        mapfile -t scripts < <(find bench src -name target -prune -o -name '*.py' -print)
        check "types of Python (mypy)" "$venv/bin/mypy" --strict --cache-dir /dev/null "${scripts[@]}"
    else
        without_tool "lints and format of Python" "the Python packages cannot be installed"
    fi
    if [ -d "$npm_packages" ]; then
        check "lints of JavaScript (eslint)" \
            env NODE_PATH="$npm_packages/node_modules" "$npm_packages/node_modules/.bin/eslint" --max-warnings 0
        mapfile -t scripts < <(find src -name '*.js')
        check "types of JavaScript (tsc)" "$npm_packages/node_modules/.bin/tsc" \
            --noEmit --allowJs --checkJs --strict --target es2022 --moduleDetection force "${scripts[@]}"
    else
        without_tool "lints and types of JavaScript" "the npm packages cannot be installed"
    fi
    wait "$go_pid" || status=$?
    go_pid=
    if [ "$status" = 3 ]; then
        tail -n 5 "$logs/go.log"
        without_tool "lints and format of Go" "a recent Go or the modules cannot be installed"
    else
        check "lints of Go (go vet)" go -C "$go_module" vet ./...
        check "format of Go (gofmt)" is_go_formatted
    fi
}

# ---- Rings ----------------------------------------------------------------------------------------------------------

# The running rings by name: process id of `timeout`, and second of the start.
declare -A ring_pid=() ring_began=()

stop_jobs() { kill "${ring_pid[@]}" ${deny_pid:+"$deny_pid"} ${go_pid:+"$go_pid"} 2>/dev/null || true; }
trap stop_jobs EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# start_ring NAME NICENESS ARGUMENTS...: runs `cargo test` with these arguments in the background. All rings select
# --workspace, because another selection of packages has other features and would be built again.
start_ring() {
    local name=$1 niceness=$2
    shift 2
    step "tests, ring $name: started"
    nice -n "$niceness" timeout --kill-after=10 "$ring_limit" \
        cargo test --workspace --locked --no-fail-fast "$@" >"$logs/$name.log" 2>&1 </dev/null &
    ring_pid[$name]=$!
    ring_began[$name]=$SECONDS
}

# Prints the number of passed tests in a ring's log so far.
passed() { grep -c '^test .* \.\.\. ok$' "$logs/$1.log" || true; }

# Prints the tests that a ring has ignored, as "NAME: ignored, REASON".
ignored() { sed -n 's/^test \(.*\) \.\.\. ignored/\1: ignored/p' "$logs/$1.log"; }

# start_long_ring NAME: runs the tests that the ring NAME has ignored. Most of them need a release build.
start_long_ring() {
    local names
    mapfile -t names < <(ignored "$1" | sed 's/: ignored.*//')
    start_ring "$1-long" 0 --release --test "$1" -- --include-ignored --exact "${names[@]}"
}

finish_ring() {
    local name=$1 status=0
    wait "${ring_pid[$name]}" || status=$?
    unset "ring_pid[$name]"
    if [ "$status" = 0 ]; then
        step "tests, ring $name: passed in $((SECONDS - ring_began[$name])) s"
        grep '^test result: .* [1-9][0-9]* passed' "$logs/$name.log" || true
    else
        cat "$logs/$name.log"
        step "tests, ring $name: FAILED after $((SECONDS - ring_began[$name])) s (status $status; 124 is the time limit)"
        failed+=("tests, ring $name")
    fi
}

# Waits for all running rings. Ends after ring_limit at the latest, because `timeout` ends each ring then.
await_rings() {
    local name next=$((SECONDS + progress_interval)) line
    while [ ${#ring_pid[@]} != 0 ]; do
        sleep 1
        for name in "${!ring_pid[@]}"; do
            kill -0 "${ring_pid[$name]}" 2>/dev/null || finish_ring "$name"
        done
        if [ "$SECONDS" -ge "$next" ] && [ ${#ring_pid[@]} != 0 ]; then
            next=$((SECONDS + progress_interval))
            line=
            for name in "${!ring_pid[@]}"; do line+="  $name: $(passed "$name") tests passed"; done
            printf '== %4ds%s\n' "$SECONDS" "$line"
        fi
    done
}

# ---- Other builds ---------------------------------------------------------------------------------------------------

# The selections include a target of tests, so that the dependencies have the features with which they are compiled
# already.
minimal=(--workspace --exclude tidegate-bench --locked --no-default-features --quiet)

# Runs the lints of Rust, also without optional features, and builds the documentation.
lint_rust() {
    check "lints" nice -n 9 cargo clippy --workspace --all-targets --locked -- -D warnings
    check "lints without default features" \
        nice -n 9 cargo clippy "${minimal[@]}" --lib --bins --test tidy -- -D warnings
    check "documentation (rustdoc)" env RUSTDOCFLAGS="-D warnings" \
        nice -n 9 cargo doc --workspace --locked --no-deps --lib --quiet
}

check_other_builds() {
    check "lints of the tests without default features" cargo clippy "${minimal[@]}" --all-targets -- -D warnings
    check "build without default features" cargo test "${minimal[@]}" --bins --no-run
    # In a build of the workspace, the features that other crates enable hide a missing one.
    check "the plugins and the core alone" cargo check --package tidegate-plugins --locked --quiet
}

# ---- Dependencies ---------------------------------------------------------------------------------------------------

# Version of cargo-deny, and process id of its installation while that runs.
deny_version=0.22.2
deny_pid=

# Installs cargo-deny in the background if it is missing. The installation takes about 130 s of processor time once. It
# runs beside the rings with the lowest priority, because the ring "node" mostly waits. An unoptimized build is enough: a
# check takes 10 s.
install_cargo_deny() {
    ! cargo deny --version >/dev/null 2>&1 || return 0
    step "cargo-deny: installing it in the background"
    # A target folder of its own, because the tests lock theirs.
    env -u CARGO_TARGET_DIR CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0 \
        nice -n 19 timeout --kill-after=10 "$ring_limit" \
        cargo install --locked --debug --version "$deny_version" cargo-deny >"$logs/cargo-deny.log" 2>&1 </dev/null &
    deny_pid=$!
}

# Checks the licences and sources of all dependencies, and whether they are banned or have known vulnerabilities.
check_dependencies() {
    if [ -n "$deny_pid" ]; then
        step "cargo-deny: waiting for its installation"
        wait "$deny_pid" || true
        deny_pid=
    fi
    if ! cargo deny --version >/dev/null 2>&1; then
        tail -n 5 "$logs/cargo-deny.log"
        without_tool "bans, licences, sources, advisories" "cargo-deny cannot be installed"
        return
    fi
    check "bans, licences, sources (cargo deny)" cargo deny --log-level error check bans licenses sources
    if timeout 60 cargo deny fetch db >"$logs/advisories.log" 2>&1; then
        check "advisories (cargo deny)" cargo deny --log-level error --offline check advisories
    else
        skipped+=("advisories: their database cannot be fetched (data outside the repository)")
    fi
}

# ---- The run --------------------------------------------------------------------------------------------------------

# Lists what was skipped and what failed, and sets the exit status.
report() {
    local file
    mapfile -t -O "${#skipped[@]}" skipped < <(ignored unit && [ -z "$long" ] && ignored node && ignored sim)
    for file in "$skipped_tests"/*; do
        [ ! -f "$file" ] || skipped+=("${file##*/}: $(<"$file")")
    done
    if [ ${#skipped[@]} != 0 ]; then
        step "SKIPPED:"
        printf '  %s\n' "${skipped[@]}"
        [ -n "$long" ] || echo "  (tests/run.sh --long also runs the ignored tests, except for measurements)"
    fi
    if [ ${#failed[@]} != 0 ]; then
        step "FAILED:"
        printf '  %s\n' "${failed[@]}"
        exit 1
    fi
    step "all that ran passed; ${#skipped[@]} skipped"
}

install_missing_packages
require_toolchain
mkdir -p "$logs" "$target/tmp"
rm -rf "$skipped_tests"
install_python_packages
install_npm_packages
install_go_toolchain
start_go_build

check "format" cargo fmt --all --check

step "build of all tests"
cargo test --workspace --locked --no-run

# The ring "node" has real sockets and time limits, and mostly waits. The other rings only compute; their lower
# priority keeps the processors free for "node" whenever it needs them.
start_ring node 0 --test node
start_ring unit 9 --lib --bins --test tidy --test released_paths --test http1 --test memory
start_ring sim 9 --test sim
install_cargo_deny
lint_other_languages
# The lints of Rust have to wait until the rings have started, because cargo locks the target folder.
finish_ring unit
lint_rust
await_rings
check "scripts of the image" tests/packages/image.sh "$target/debug/tidegate"
check "training of the guided build" packaging/guided/train.sh "$target/debug/tidegate" 8
check "documentation tests" cargo test --workspace --locked --doc

if [ -n "$long" ]; then
    check_other_builds
    step "release build of the long tests"
    cargo test --workspace --locked --release --test node --test sim --no-run
    # One after the other, because some tests of nodes measure times.
    start_long_ring node
    await_rings
    start_long_ring sim
    await_rings
    if unshare --net true 2>/dev/null && [ -w /dev/net/tun ]; then
        check "look-alike of Fly.io" timeout "$ring_limit" python3 -B tests/fly/main.py "$target/release/tidegate"
    else
        skipped+=("look-alike of Fly.io: it needs root, network namespaces and /dev/net/tun")
    fi
    check "installation from the packages and from git" tests/packages/install.sh
fi

check_dependencies
report
