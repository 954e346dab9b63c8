#!/usr/bin/env bash
# Runs the checks of the repository: format, lints and tests. From a fresh clone: ./tests/run.sh
#
#     tests/run.sh            all checks that a change is likely to break
#     tests/run.sh --long     also slow tests, ignored tests in a release build, rustdoc, other selections of features,
#                             benchmarks, fuzz targets, licences and packages; as root also the image, and 20 days on a
#                             look-alike of Fly.io
#     tests/run.sh CRATE      the unit tests and lints of one crate, without compiling the crates above or beside it: a
#                             folder of crates, or proto, program, bench, or sim for the simulator
#     tests/run.sh SUBJECT    all tests whose name contains this text, such as acme, and the lints of Rust
#
# Needs a Rust toolchain with rustfmt and clippy. Debian packages that are missing are installed first, as root or with
# sudo. Other tools are installed into the folder "tmp" of the target folder. The tests start their own servers on free
# loopback ports and leave nothing running.
#
# The tests form four rings: day, node, sim and unit. Their logs stay in the folder "rings" of the target folder until
# the next run. Only a failed build ends the run early. It ends with a list of what was skipped and what failed. If the
# variable CI is set, a missing tool is a failure.
set -euo pipefail
cd "$(dirname "$0")/.."

crates="$(cd crates && echo *) proto program bench sim"
long='' crate='' subject=''
case "$#:$*" in
    0:) ;;
    1:--long) long=yes ;;
    1:[!-]*) if [[ " $crates " == *" $1 "* ]]; then crate=$1; else subject=$1; fi ;;
    *) echo "usage: tests/run.sh [--long | CRATE | SUBJECT]" >&2 && exit 2 ;;
esac

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
logs=$target/rings
# The tests find these five by the variable CARGO_TARGET_TMPDIR, which cargo sets.
venv=$target/tmp/python
npm_packages=$target/tmp/npm
go_programs=$target/tmp/go-programs
keycloak=$target/tmp/keycloak
skipped_tests=$target/tmp/skipped
go_module=tests/counterparts/go
go_toolchain=$target/tmp/go-toolchain
tools=$target/tmp/tools
PATH=$go_toolchain/bin:$PATH:$tools/bin
nextest_version=0.9.132
deny_version=0.22.2
keycloak_version=26.4.7
# Seconds between two progress lines.
progress_interval=30
# Time limit of one job in seconds, about twice what the slowest needs on two cores.
job_limit=3600
[ -z "$long" ] || job_limit=7200

# A fresh clone builds everything once, so the files for incremental builds would be written and never read. Without
# line tables, panics still name their line, and backtraces their functions. Each further unit of a crate compiles
# the inlined functions again.
[ -z "${CI:-}" ] || export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 CARGO_PROFILE_DEV_CODEGEN_UNITS=1
export RUSTC_WRAPPER=${RUSTC_WRAPPER:-$PWD/tests/rustc.sh}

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

# ---- Background jobs ------------------------------------------------------------------------------------------------

# The running jobs by name: process id, and second of the start.
declare -A job_pid=() job_began=()

trap 'jobs -pr | xargs -r kill 2>/dev/null || true' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# record_status FILE COMMAND...: runs a command and writes its status to the file. A later `wait` cannot tell it: bash
# forgets the status of a finished job when its process id is used again.
record_status() {
    local status=0
    trap 'kill $!' TERM
    "${@:2}" &
    wait $! || status=$?
    echo "$status" >"$1"
}

# start_job NAME NICENESS COMMAND...: runs a command in the background, with its output in the log NAME.
start_job() {
    local name=$1 niceness=$2
    shift 2
    # A job that is killed before it records its status has failed.
    echo 137 >"$logs/$name.status"
    record_status "$logs/$name.status" nice -n "$niceness" timeout --kill-after=20 "$job_limit" "$@" \
        >"$logs/$name.log" 2>&1 </dev/null &
    job_pid[$name]=$!
    job_began[$name]=$SECONDS
}

# await_job NAME: waits for a job if it was started, and returns its status.
await_job() {
    local pid=${job_pid[$1]:-} next=$((SECONDS + progress_interval))
    [ -n "$pid" ] || return 0
    while grep -qx "$pid" <<<"$(jobs -pr)"; do
        sleep 0.2
        if [ "$SECONDS" -ge "$next" ]; then
            next=$((SECONDS + progress_interval))
            printf '== %4ds  %s: %s\n' "$SECONDS" "$1" "$(tail -n 1 "$logs/$1.log")"
        fi
    done
    unset "job_pid[$1]"
    return "$(<"$logs/$1.status")"
}

# ---- Packages -------------------------------------------------------------------------------------------------------

can_run_containers() { [ "$(id -u)" = 0 ] && unshare --net --mount --pid --fork true 2>/dev/null; }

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
    for program in luacheck:lua-check dig:bind9-dnsutils dnsmasq:dnsmasq-base h2load:nghttp2-client ip:iproute2 \
        ${long:+apache2:apache2-bin gunicorn:gunicorn varnishd:varnish} \
        ${long:+c++:g++ git:git dpkg-shlibdeps:dpkg-dev mvn:maven valgrind:valgrind}; do
        PATH=$PATH:/usr/sbin type -P "${program%:*}" >/dev/null || missing+=("${program#*:}")
    done
    if [ -n "$long" ] && can_run_containers; then
        for program in buildah debootstrap; do
            PATH=$PATH:/usr/sbin type -P "$program" >/dev/null || missing+=("$program")
        done
    fi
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
    for program in haproxy nginx pgbouncer prometheus redis-server slapd varnish varnishncsa; do
        if [[ " ${missing[*]} " == *" ${program%ncsa} "* ]]; then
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
    local requirements=$target/tmp/requirements.txt
    # Only an ignored test needs the libraries of all providers of models, and only a benchmark the servers.
    cat tests/counterparts/requirements.txt \
        ${long:+tests/counterparts/clients/ai/requirements.txt bench/distance/requirements.txt} >"$requirements"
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

# Fetches the distribution of Keycloak with Maven, whose package also brings Java. If that fails, its test reports so.
install_keycloak() {
    [ ! -e "$keycloak/$keycloak_version" ] || return 0
    step "Keycloak: installing version $keycloak_version"
    rm -rf "$keycloak"
    if mvn --batch-mode --quiet dependency:copy -Dmdep.stripVersion -DoutputDirectory="$keycloak" \
        -Dartifact="org.keycloak:keycloak-quarkus-dist:$keycloak_version:tar.gz"; then
        touch "$keycloak/$keycloak_version"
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

# install_with_cargo NAME NICENESS ARGUMENTS...: starts a job that compiles a tool. An unoptimized build is enough.
install_with_cargo() {
    step "$1: installing it in the background"
    # A target folder of its own, because the tests lock theirs.
    start_job "$1" "$2" env -u CARGO_TARGET_DIR CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0 \
        cargo install --locked --debug --root "$tools" "${@:3}" "$1"
}

install_nextest() {
    ! cargo nextest --version >/dev/null 2>&1 || return 0
    if type -P micromamba >/dev/null; then
        step "cargo-nextest: installing it from conda-forge"
        rm -rf "$tools/conda"
        micromamba create --quiet --yes --prefix "$tools/conda" --channel conda-forge "cargo-nextest=$nextest_version" &&
            mkdir -p "$tools/bin" && ln -sf ../conda/bin/cargo-nextest "$tools/bin" && return
    fi
    install_with_cargo cargo-nextest 0 --version "$nextest_version" --no-default-features --features default-no-update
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

# ---- Lints ----------------------------------------------------------------------------------------------------------

# lint_rust SELECTION...: checks the format, and runs clippy on this selection of packages and targets.
lint_rust() {
    check "format" cargo fmt --all --check
    check "lints" nice -n 19 cargo clippy --locked "$@" -- -D warnings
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
        mapfile -t scripts < <(find bench crates tests/launcher.py -name target -prune -o -type f -name '*.py' -print)
        check "types of Python (mypy)" "$venv/bin/python" -m mypy --strict --cache-dir /dev/null "${scripts[@]}"
    else
        without_tool "lints and format of Python" "the Python packages cannot be installed"
    fi
    if [ -d "$npm_packages" ]; then
        check "lints of JavaScript (eslint)" \
            env NODE_PATH="$npm_packages/node_modules" "$npm_packages/node_modules/.bin/eslint" --max-warnings 0
        mapfile -t scripts < <(find crates -name '*.js')
        check "types of JavaScript (tsc)" "$npm_packages/node_modules/.bin/tsc" \
            --noEmit --allowJs --checkJs --strict --target es2022 --moduleDetection force "${scripts[@]}"
    else
        without_tool "lints and types of JavaScript" "the npm packages cannot be installed"
    fi
    await_job go || status=$?
    if [ "$status" = 3 ]; then
        tail -n 5 "$logs/go.log"
        without_tool "lints and format of Go" "a recent Go or the modules cannot be installed"
    else
        check "lints of Go (go vet)" go -C "$go_module" vet ./...
        check "format of Go (gofmt)" is_go_formatted
    fi
}

# ---- Rings ----------------------------------------------------------------------------------------------------------

# The default features of the cluster and the stores would tie them to the plugins. The package tidegate-features enables
# all others. Without it, cargo would compile the dependencies again for each selection.
same_features=(--package tidegate-features --no-default-features)
workspace=(--workspace --no-default-features)
program_tests=(--package tidegate --lib --test tidy --test released_paths --test http1 "${same_features[@]}")
# Not nextest: a process for each of thousands of short tests costs more than the tests.
unit_tests=(cargo test --locked --no-fail-fast)
nextest=(cargo nextest run "${workspace[@]}" --locked --no-tests pass)
# The closing lines of the test runners.
results=()

# start_ring NAME NICENESS COMMAND...
start_ring() {
    step "tests, ring $1: started"
    start_job "$@"
}

finish_ring() {
    local name=$1 status=0
    await_job "$name" || status=$?
    mapfile -t -O "${#results[@]}" results < <(
        grep -E '^ *Summary \[|^test result: .*([1-9][0-9]* passed|FAILED)| days passed$' "$logs/$name.log" |
            grep -v ' 0 tests run'
    )
    if [ "$status" = 0 ]; then
        step "tests, ring $name: passed within $((SECONDS - job_began[$name])) s"
    else
        grep -vE '^ +PASS \[|^test .* \.\.\. ok$' "$logs/$name.log" || true
        step "tests, ring $name: FAILED (status $status; 124 is the time limit)"
        failed+=("tests, ring $name")
    fi
}

run_ring() { start_ring "$@" && finish_ring "$1"; }

# Runs the tests that a debug build ignores, and starts the simulator with all its seeds, in a release build.
run_ignored_tests() {
    local names in_release=("${nextest[@]}" --release --profile ignored --run-ignored all)
    step "release build of the ignored tests and the benchmarks"
    cargo build "${workspace[@]}" --locked --release --bins --test node --test sim
    cargo test "${workspace[@]}" --locked --quiet --test node -- --ignored --list >"$logs/node-ignored.txt"
    mapfile -t names < <(sed -n 's/: test$//p' "$logs/node-ignored.txt")
    # The simulator gets the processors while the nodes wait.
    start_ring sim-all 19 env ALL_SEEDS=1 "${in_release[@]}" --test sim
    run_ring node-ignored 0 "${in_release[@]}" --test node -- --exact "${names[@]}"
}

# ---- Ordinary days --------------------------------------------------------------------------------------------------

ordinary_day=(python3 -B tests/fly/ordinary_day.py --logs "$logs/days")

can_imitate_fly() {
    local as_user=()
    [ "$(id -u)" = 0 ] || as_user=(--map-current-user --keep-caps)
    PATH=$PATH:/usr/sbin unshare "${as_user[@]}" --net --mount --pid --ipc --fork --mount-proc \
        ip tuntap add mode tun 2>/dev/null
}

# The day has a deployment and an outage of the database, and no move that waits for the next minute. The niceness
# and --busy-host keep the other rings from deciding its result.
start_short_day() {
    if can_imitate_fly; then
        start_ring day 0 "${ordinary_day[@]}" "$target/debug/tidegate" --no-limits --busy-host \
            --seed 625 --month-left 35 --moves add_customer:syd,bluegreen,stop_database,start_database
    else
        skipped+=("a short ordinary day: it needs /dev/net/tun, and root or user namespaces")
    fi
}

run_long_days() {
    local limits=()
    if ! can_imitate_fly; then
        skipped+=("20 ordinary days: they need /dev/net/tun, and root or user namespaces")
        return
    fi
    if [ ! -w /sys/fs/cgroup/memory ] && [ ! -w /sys/fs/cgroup/cgroup.subtree_control ]; then
        skipped+=("the limits of memory and CPU in the ordinary days: they need root and cgroups")
        limits=(--no-limits)
    fi
    run_ring days 0 "${ordinary_day[@]}" "$target/release/tidegate" --days 20 --jobs 10 "${limits[@]}"
}

# ---- What a change seldom breaks ------------------------------------------------------------------------------------

check_other_builds() {
    # The tests of the other crates enable the features again.
    local minimal=(--package tidegate --package tidegate-plugins --package tidegate-lua --locked --no-default-features --quiet)
    check "documentation (rustdoc)" env RUSTDOCFLAGS="-D warnings" cargo doc --workspace --locked --no-deps --lib --quiet
    check "documentation tests" cargo test "${workspace[@]}" --locked --doc
    check "lints without default features" cargo clippy "${minimal[@]}" --all-targets -- -D warnings
    check "build without default features" cargo test "${minimal[@]}" --bins --no-run
    # In a build of the workspace, the features that other crates enable hide a missing one.
    check "the plugins and the core alone" cargo check --package tidegate-plugins --locked --quiet
}

check_image() {
    local folder=$target/tmp/image
    timeout "$job_limit" tests/image/build.sh "$target/release/tidegate" "$folder" &&
        timeout "$job_limit" "$venv/bin/python" -B tests/image/main.py "$folder"
}

check_deployments() {
    check "training of the guided build" packaging/guided/train.sh "$target/debug/tidegate" 8
    check "order of the functions" python3 -B bench/link_order.py --check "$target/release/tidegate"
    if unshare --net true 2>/dev/null && [ -w /dev/net/tun ]; then
        check "look-alike of Fly.io" timeout "$job_limit" python3 -B tests/fly/main.py "$target/release/tidegate"
        check "distance" timeout "$job_limit" python3 -B bench/distance/main.py "$target/release/tidegate"
        check "real servers at a distance" \
            timeout "$job_limit" "$venv/bin/python" -B bench/distance/real_servers.py "$target/release/tidegate"
    else
        skipped+=("look-alike of Fly.io, and distance: they need root, network namespaces and /dev/net/tun")
    fi
    if ! can_run_containers; then
        skipped+=("the image in its set-ups: it needs root and namespaces")
    elif [ ! -x "$venv/bin/python" ]; then
        without_tool "the image in its set-ups" "the Python packages cannot be installed"
    else
        check "the image in its set-ups" check_image
    fi
}

# Runs alone, because the load has to keep its pace.
check_customers() {
    local customers=(timeout "$job_limit" "$target/release/tidegate-bench-customers" --check)
    # The first use of each key is written once an hour, which would dominate a shorter run.
    check "many customers: disk" "${customers[@]}" --nodes 3 --workloads key-auth --duration 60
    check "many customers: memory" "${customers[@]}" memory
    check "many customers: crash" "${customers[@]}" crash
}

# Runs alone, because some of its bounds are times.
check_cache() {
    if can_imitate_fly; then
        check "response cache" timeout "$job_limit" python3 -B bench/cache.py --check "$target/release/tidegate"
    else
        skipped+=("the benchmark of the response cache: it needs /dev/net/tun, and root or user namespaces")
    fi
}

# Checks the licences and sources of all dependencies, and whether they are banned or have known vulnerabilities.
check_dependencies() {
    await_job cargo-deny || true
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

check_crate() {
    local selection=(--package "tidegate-$crate" --lib "${same_features[@]}")
    case $crate in
        proto) selection+=(--test memory) ;;
        program) selection=("${program_tests[@]}") ;;
        sim) selection=(--package tidegate-sim --test sim "${same_features[@]}") ;;
        bench) selection=(--package tidegate-bench --tests "${same_features[@]}") ;;
    esac
    step "build of the tests of $crate"
    cargo test --locked --no-run "${selection[@]}"
    run_ring unit 0 "${unit_tests[@]}" "${selection[@]}"
    # With this profile, clippy also reads the unit tests.
    lint_rust --profile test "${selection[@]}"
}

check_workspace() {
    local filter=() slow=()
    [ -z "$subject" ] || filter=("$subject")
    [ -z "$long$subject" ] || slow=(--ignore-default-filter)
    install_missing_packages
    install_nextest
    install_python_packages
    install_npm_packages
    # A subject selects the slow tests too.
    if [ -n "$long" ] || [ "$subject" = keycloak ]; then install_keycloak; fi
    install_go_toolchain
    # The tests run the same script, and report its failure.
    start_job go 0 "$go_module/build.sh" "$go_programs"

    step "build of all tests"
    cargo test "${workspace[@]}" --locked --no-run
    if ! await_job cargo-nextest; then
        tail -n 20 "$logs/cargo-nextest.log"
        echo "cannot install cargo-nextest $nextest_version: put it into PATH" >&2
        exit 1
    fi

    [ -n "$subject" ] || start_short_day
    # The ring "node" has real sockets and time limits, and often waits. All else only computes, and gets the processors
    # while that ring does not need them. 10 is the niceness of a node's background threads, which other tests would
    # otherwise starve.
    start_ring node 10 "${nextest[@]}" --test node "${slow[@]}" "${filter[@]}"
    start_ring sim 19 "${nextest[@]}" --test sim --test-threads num-cpus "${slow[@]}" "${filter[@]}"
    run_ring unit 19 "${unit_tests[@]}" "${workspace[@]}" --exclude tidegate --exclude tidegate-sim --tests \
        -- ${long:+--include-ignored} "${filter[@]}"
    run_ring unit-program 19 "${unit_tests[@]}" "${program_tests[@]}" -- ${long:+--include-ignored} "${filter[@]}"
    if [ -z "$subject" ]; then
        # Only now, because clippy locks the target folder, and no ring could start.
        # With default features, so that the released paths behind them are compiled too.
        lint_rust --workspace --all-targets
        lint_other_languages
        check "scripts of the image" tests/packages/image.sh "$target/debug/tidegate"
    fi
    [ -z "${job_pid[day]:-}" ] || finish_ring day
    finish_ring sim
    finish_ring node
    if [ -n "$subject" ]; then
        if [ "${#results[@]}${#failed[@]}" = 00 ]; then
            echo "no test ran whose name contains '$subject', and it is none of the crates: $crates" >&2
            exit 2
        fi
        lint_rust "${workspace[@]}" --all-targets
    fi
}

# Lists the results, what was skipped and what failed, and sets the exit status.
report() {
    local file
    for file in "$skipped_tests"/*; do
        [ ! -f "$file" ] || skipped+=("${file##*/}: $(<"$file")")
    done
    [ -n "$long$crate" ] || skipped+=("slow and ignored tests, benchmarks, fuzzing, rustdoc, licences and packages: --long runs them")
    if [ ${#skipped[@]} != 0 ]; then
        step "SKIPPED:"
        printf '  %s\n' "${skipped[@]}"
    fi
    step "results of the tests"
    printf '%s\n' "${results[@]}"
    if [ ${#failed[@]} != 0 ]; then
        step "FAILED:"
        printf '  %s\n' "${failed[@]}"
        exit 1
    fi
    step "all that ran passed"
}

require_toolchain
mkdir -p "$logs" "$target/tmp"
rm -rf "$skipped_tests"
if [ -n "$crate" ]; then check_crate; else check_workspace; fi
if [ -n "$long" ]; then
    cargo deny --version >/dev/null 2>&1 || install_with_cargo cargo-deny 0 --version "$deny_version"
    check_other_builds
    check "lints of the fuzz targets" tests/fuzz/run.sh --lint
    check "fuzz targets" timeout "$job_limit" tests/fuzz/run.sh 10
    check_dependencies
    run_ignored_tests
    # Deployments and days mainly wait, and the benchmarks check no times. What a package contains does not depend on
    # the profile.
    start_ring packages 19 tests/packages/install.sh --profile demo
    check_deployments
    finish_ring sim-all
    start_ring benchmarks 19 bench/check.sh "$target/release"
    run_long_days
    finish_ring packages
    finish_ring benchmarks
    check_customers
    check_cache
fi
report
