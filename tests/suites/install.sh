#!/usr/bin/env bash
# install.sh NEED...: names the needs of table.txt that are missing, and installs them. Fails if one is still missing.
#
# Debian's packages are installed as root or with sudo, and all else into the target folder.
set -euo pipefail
cd "$(dirname "$0")/../.."
source tests/suites/paths.sh

nextest_version=0.9.132
deny_version=0.22.2
keycloak_version=26.4.7
mdbook_version=0.5.2
go_version=1.27.5
node_version=26
python_version=$(<.python-version)
oauth2_proxy_version=7.15.6
# conda-forge publishes later than the project does.
oauth2_proxy_conda_version=7.15.1

declare -A debian_packages=(
    [apache2]=apache2-bin [buildah]=buildah [c++]=g++ [ca-certificates]=ca-certificates [cc]='gcc libc6-dev'
    [chromium]=chromium [curl]=curl [debootstrap]=debootstrap [dig]=bind9-dnsutils [dnsmasq]=dnsmasq-base
    [dpkg-shlibdeps]=dpkg-dev [git]=git [gofmt]=golang-go [gunicorn]=gunicorn [h2load]=nghttp2-client [haproxy]=haproxy
    [ip]=iproute2 [jq]=jq [luacheck]=lua-check [make]=make [mvn]=maven [nginx]=nginx [openssl]=openssl
    [pebble]=pebble [pgbouncer]=pgbouncer [postgres]=postgresql [prometheus]=prometheus
    [redis-server]=redis-server [shellcheck]=shellcheck [slapd]=slapd [systemd-analyze]=systemd [valgrind]=valgrind
)

# The files that list the packages of Python and npm.
declare -A manifests=(
    [python-lints]=tests/lints/requirements.txt
    [python-clients]=tests/counterparts/requirements.txt
    [python-manual]=tests/manual/requirements.txt
    [python-providers]=tests/counterparts/clients/ai/requirements.txt
    [python-servers]=tests/fly/requirements.txt
    [npm-lints]=tests/lints/package.json
    [npm-clients]=tests/counterparts/package.json
)

# Prints the tools behind these needs, each after those that install it.
tools_of() {
    local need
    for need; do
        case $need in
            debug | release | benchmarks | fuzz-targets) tools_of cc make ;;
            debug-*) tools_of cc make nextest ;;
            last-release) tools_of cc make git ;;
            counterparts)
                tools_of dig dnsmasq haproxy nginx pebble pgbouncer prometheus redis-server slapd
                tools_of go oauth2-proxy python-clients npm-clients
                ;;
            machines) tools_of python3 ip tun postgres pgbouncer openssl ;;
            deck) tools_of go ;;
            python-*) echo python3 "$need" ;;
            npm-*) echo npm "$need" ;;
            go) echo gofmt go ;;
            keycloak) echo mvn keycloak ;;
            *) echo "$need" ;;
        esac
    done
}

# Prints the folder into which the packages of a manifest are installed.
folder_of() {
    case $1 in
        # httpbin needs another greenlet than Playwright.
        python-manual) echo "$tmp/$1" ;;
        python-*) echo "$tmp/python" ;;
        npm-clients) echo "$tmp/npm" ;;
        *) echo "$tmp/$1" ;;
    esac
}

is_present() {
    case $1 in
        root) [ "$(id -u)" = 0 ] ;;
        tun) can_create_tun ;;
        rustfmt) cargo fmt --version ;;
        cargo-clippy) cargo clippy --version ;;
        nextest) cargo nextest --version ;;
        ca-certificates) compgen -G '/etc/ssl/certs/*' ;;
        postgres) [ -n "${PG_BIN:-}" ] || type -P initdb || compgen -G '/usr/lib/postgresql/*/bin/initdb' ;;
        python3) is_at_least "$python_version" "$(python3 --version | cut -d ' ' -f 2)" && python3 -c 'import ensurepip' ;;
        npm) is_at_least "$node_version" "$(node --version | tr -d v)" && type -P npm ;;
        python-* | npm-*) cmp "${manifests[$1]}" "$(folder_of "$1")/$1.installed" ;;
        go) is_go_recent ;;
        keycloak) [ -e "$tmp/keycloak/$keycloak_version" ] ;;
        *) type -P "$1" ;;
    esac >/dev/null 2>&1
}

can_create_tun() {
    local as_user=()
    [ "$(id -u)" = 0 ] || as_user=(--map-current-user --keep-caps)
    unshare "${as_user[@]}" --net --mount --pid --ipc --fork --mount-proc ip tuntap add mode tun
}

# is_at_least NEEDED PRESENT: compares two versions.
is_at_least() { printf '%s\n' "$1" "$2" | sort --version-sort --check=quiet; }

# Whether the Go in PATH can build the module without another toolchain.
is_go_recent() {
    local needed present
    needed=$(sed -n 's/^go //p' "$go_module/go.mod")
    present=$(GOTOOLCHAIN=local go env GOVERSION) || return
    is_at_least "$needed" "${present#go}"
}

# Installs packages without starting or enabling their servers, because the tests start their own.
install_debian_packages() (
    sudo=()
    temporary=()
    [ "$(id -u)" = 0 ] || sudo=(sudo)
    "${sudo[@]}" apt-get update -qq

    trap '"${sudo[@]}" rm -f "${temporary[@]}"' EXIT
    write_temporary() {
        [ ! -e "$1" ] || return 0
        temporary+=("$1")
        printf %s "$2" | "${sudo[@]}" install -D /dev/stdin "$1"
    }
    write_temporary /usr/sbin/policy-rc.d $'#!/bin/sh\nexit 101\n'
    if [[ " $* " == *" postgresql "* ]]; then
        write_temporary /etc/postgresql-common/createcluster.d/tidegate.conf $'create_main_cluster = false\n'
    fi
    # Without a configuration, slapd has no database and asks no questions.
    if [[ " $* " == *" slapd "* ]]; then
        echo 'slapd slapd/no_configuration boolean true' | "${sudo[@]}" debconf-set-selections
    fi
    # A masked service is not enabled for the next boot.
    for service in haproxy nginx pgbouncer prometheus redis-server slapd; do
        if [[ " $* " == *" $service "* && ! -e /etc/systemd/system/$service.service ]]; then
            temporary+=("/etc/systemd/system/$service.service")
            "${sudo[@]}" mkdir -p /etc/systemd/system
            "${sudo[@]}" ln -sf /dev/null "${temporary[-1]}"
        fi
    done

    "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y -qq -o Acquire::Retries=3 --no-install-recommends "$@" >/dev/null
)

install_manifest() {
    local manifest=${manifests[$1]} folder
    folder=$(folder_of "$1")
    if [[ $1 == python-* ]]; then
        [ -x "$folder/bin/python" ] || python3 -m venv "$folder"
        "$folder/bin/python" -m pip install --quiet --requirement "$manifest"
    else
        install -D -m 644 "$manifest" "$folder/package.json"
        npm install --prefix "$folder" --ignore-scripts --no-audit --no-fund --no-package-lock --loglevel error
    fi
    cp "$manifest" "$folder/$1.installed"
}

install_keycloak() {
    rm -rf "$tmp/keycloak"
    mvn --batch-mode --quiet dependency:copy -Dmdep.stripVersion -DoutputDirectory="$tmp/keycloak" \
        -Dartifact="org.keycloak:keycloak-quarkus-dist:$keycloak_version:tar.gz"
    touch "$tmp/keycloak/$keycloak_version"
}

# The Go of Debian 12 is too old. Go publishes its toolchains as modules, which older versions can download and verify.
install_go() {
    local folder=$tmp/go-toolchain module
    module=golang.org/toolchain@v0.0.1-go$go_version.$(go env GOHOSTOS)-$(go env GOHOSTARCH)
    # Outside of a module, so that no go.sum changes.
    (cd / && go mod download "$module")
    module=$(go env GOMODCACHE)/$module
    rm -rf "$folder" "$folder.new"
    # Files of modules are read-only and not executable, and a module cannot contain another go.mod.
    cp -R --no-preserve=mode "$module" "$folder.new"
    chmod -R +x "$folder.new/bin" "$folder.new/pkg/tool"
    find "$folder.new" -name _go.mod -exec sh -c 'cp "$1" "${1%_go.mod}go.mod"' - {} ';'
    mv "$folder.new" "$folder"
    hash -r
}

# install_prebuilt NAME VERSION: takes conda-forge's build of a tool. Fails without micromamba; callers then compile it.
install_prebuilt() {
    mkdir -p "$tmp/tools/bin"
    type -P micromamba >/dev/null &&
        micromamba create --quiet --yes --prefix "$tmp/tools/$1" --channel conda-forge "$1=$2" &&
        ln -sf "../$1/bin/$1" "$tmp/tools/bin"
}

# install_interpreter PACKAGE VERSION PROGRAM...: Debian's Python and Node.js are too old, so these precede them in PATH.
install_interpreter() {
    local program
    micromamba create --quiet --yes --prefix "$tmp/tools/$1" --channel conda-forge "$1=$2"
    mkdir -p "$tmp/interpreters"
    for program in "${@:3}"; do
        ln -sf "../tools/$1/bin/$program" "$tmp/interpreters"
    done
    hash -r
}

# install_cargo_tool NAME VERSION OPTION...
install_cargo_tool() {
    install_prebuilt "$1" "$2" ||
        env -u CARGO_TARGET_DIR CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0 \
            cargo install --locked --debug --root "$tmp/tools" --version "$2" "${@:3}" "$1"
}

# The flags are those of the other Go programs, so that they share the compiled standard library.
install_oauth2_proxy() {
    install_prebuilt oauth2-proxy "$oauth2_proxy_conda_version" ||
        GOBIN=$tmp/tools/bin go install '-gcflags=all=-N -l -dwarf=false' \
            "github.com/oauth2-proxy/oauth2-proxy/v7@v$oauth2_proxy_version"
}

install_tool() {
    case $1 in
        python-* | npm-*) install_manifest "$1" ;;
        python3) install_interpreter python "$python_version" python3 ;;
        npm) install_interpreter nodejs "$node_version" node npm ;;
        go) install_go ;;
        keycloak) install_keycloak ;;
        oauth2-proxy) install_oauth2_proxy ;;
        nextest) install_cargo_tool cargo-nextest "$nextest_version" --no-default-features --features default-no-update ;;
        cargo-deny) install_cargo_tool cargo-deny "$deny_version" ;;
        mdbook) install_cargo_tool mdbook "$mdbook_version" --no-default-features --features search ;;
    esac
}

# Prints where a tool comes from.
origin_of() {
    case $1 in
        root) echo 'the rights of root; run the suite as root' ;;
        tun) echo '/dev/net/tun, and root or user namespaces' ;;
        cargo | rustfmt | cargo-clippy) echo 'install Rust with the components rustfmt and clippy' ;;
        postgres) echo "Debian's package postgresql; or put initdb into PATH, or name its folder in PG_BIN" ;;
        python3) echo "Python $python_version with venv; put it into PATH, or install micromamba, which fetches it" ;;
        npm) echo "Node.js $node_version with npm; put it into PATH, or install micromamba, which fetches it" ;;
        python-* | npm-*) echo "the packages of ${manifests[$1]}, into the target folder" ;;
        go | keycloak | oauth2-proxy | nextest | cargo-deny | mdbook) echo 'into the target folder' ;;
        *) echo "Debian's package ${debian_packages[$1]}" ;;
    esac
}

fail_if_any_is_missing() {
    local tool status=0
    for tool in "${missing[@]}"; do
        is_present "$tool" && continue
        echo "FAILED: $tool is missing and was not installed ($(origin_of "$tool"))" >&2
        status=1
    done
    exit "$status"
}

if [[ " $* " =~ \ (postgres|machines)\  && -n ${PG_BIN:-} && ! -x $PG_BIN/initdb ]]; then
    echo "FAILED: PG_BIN is '$PG_BIN', which has no initdb: name the folder with PostgreSQL's programs" >&2
    exit 1
fi

missing=()
packages=()
for tool in $(tools_of cargo ca-certificates "$@"); do
    [[ " ${missing[*]} " != *" $tool "* ]] || continue
    is_present "$tool" && continue
    missing+=("$tool")
    for package in ${debian_packages[$tool]:-}; do
        packages+=("$package")
    done
done
[ ${#missing[@]} != 0 ] || exit 0

step "missing, and to be installed:"
for tool in "${missing[@]}"; do
    echo "  $tool: $(origin_of "$tool")"
done
trap fail_if_any_is_missing EXIT
# Nothing is installed for a suite that cannot run anyway.
[[ ! " ${missing[*]} " =~ \ (root|cargo|rustfmt|cargo-clippy)\  ]] || exit 1
[ ${#packages[@]} = 0 ] || install_debian_packages "${packages[@]}"
for tool in "${missing[@]}"; do
    is_present "$tool" || install_tool "$tool"
done
