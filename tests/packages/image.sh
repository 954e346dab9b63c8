#!/usr/bin/env bash
# Tests the scripts and links of the image without Docker, in a folder that is laid out like the image. The commands are
# those of the Dockerfile, of fly.toml, and of the compose files and the Helm chart that are made for Kong's image.
#
#     tests/packages/image.sh target/debug/tidegate
set -euo pipefail

[ $# = 1 ] || { echo "usage: tests/packages/image.sh PROGRAM" >&2 && exit 2; }
program=$(realpath "$1")
cd "$(dirname "$0")/../.."
repository=$PWD
root=$(mktemp -d)
log=$root/log
# Process id of the container's main process while it runs.
container=

clean_up() {
    local status=$? file
    [ "$status" = 0 ] || tail -n 30 "$log" >&2
    [ -z "$container" ] || kill -KILL "$container" 2>/dev/null || true
    # Nodes that `kong start` left in the background.
    for file in "$root"/tmp/*/pids/tidegate.pid; do
        [ ! -f "$file" ] || "$program" stop -p "${file%/pids/*}" >/dev/null 2>&1 || true
    done
    rm -rf "$root"
}
trap clean_up EXIT

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# Prints the argument of the last instruction of this name in the Dockerfile.
instruction() { sed -n "s/^$1 //p" "$repository/Dockerfile" | tail -n 1; }

# Prints the words of an instruction's list, with absolute paths moved into the folder.
words_of() { instruction "$1" | sed -e 's/.*\[//' -e 's/[]",]//g' -e "s|^/|$root/|"; }

packaging/image/lay-out.sh "$program" "$root"
mkdir "$root/tmp"
touch "$log"

# `cargo fetch` checks the manifests as a build does, and compiles nothing.
mkdir "$root/context"
sed -n 's/^!//p' .dockerignore | xargs cp --archive --parents --target-directory "$root/context"
cargo fetch --quiet --locked --target host-tuple --manifest-path "$root/context/Cargo.toml" ||
    fail "cargo cannot read the workspace from the files that .dockerignore admits"

read -ra entrypoint < <(words_of ENTRYPOINT)
read -ra default_command < <(words_of CMD)
read -ra health_check < <(words_of HEALTHCHECK)
read -r proxy admin status closed < <(python3 -c '
import socket
sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(4)]
print(*("%s:%d" % each.getsockname() for each in sockets))')
# IMAGE_ROOT tells the entrypoint where /data is.
image=(
    "PATH=$root/usr/local/bin:/usr/bin:/bin" "IMAGE_ROOT=$root" "HOME=$root/home/kong" "TMPDIR=$root/tmp"
    "$(instruction ENV | sed "s|=/|=$root/|")"
    "KONG_PROXY_LISTEN=$proxy" "KONG_ADMIN_LISTEN=$admin" "KONG_STATUS_LISTEN=$status" KONG_NGINX_WORKER_PROCESSES=1
)
# Variables of the current container.
variables=()
cd "$root$(instruction WORKDIR)"

# Like `docker exec`: runs a command without the entrypoint.
inside() { env -i "${image[@]}" "${variables[@]}" timeout 120 "$@" >>"$log" 2>&1; }

# wait_until COMMAND...: repeats a command until it succeeds.
wait_until() {
    local deadline=$((SECONDS + 120))
    until "$@"; do
        kill -0 "$container" 2>/dev/null || fail "the container ended before this succeeded: $*"
        [ "$SECONDS" -lt "$deadline" ] || fail "this did not succeed in 120 s: $*"
        sleep 0.1
    done
}

# start COMMAND...: starts a container and waits until it is healthy.
start() {
    env -i "${image[@]}" "${variables[@]}" "$@" >>"$log" 2>&1 &
    container=$!
    wait_until responds 200 "$status/status"
    wait_until inside "${health_check[@]}"
}

# Waits for the container, which must end with the status 0.
await_end() {
    wait "$container" || fail "the container ended with the status $?"
    container=
}

stop() {
    kill -s "$(instruction STOPSIGNAL)" "$container"
    await_end
}

# responds STATUS ARGUMENTS...: whether a request of curl gets this status.
responds() { [ "$(curl -q -s --noproxy '*' -m 60 -o /dev/null -w '%{http_code}' "${@:2}")" = "$1" ]; }

# refused TEXT COMMAND...: the command must fail with a message that contains the text.
refused() {
    : >"$log"
    ! inside "${@:2}" || fail "this succeeded: ${*:2}"
    grep -qF -- "$1" "$log" || fail "no message with '$1' from: ${*:2}"
}

scenario() {
    echo "image: $1"
    variables=("${@:2}")
    : >"$log"
}

scenario "the chart's containers use its prefix, and stop by its hook" "KONG_PREFIX=$root/tmp/chart/" \
    KONG_DATABASE=off KONG_KIC=on KONG_CLUSTER_LISTEN=off KONG_STREAM_LISTEN=off KONG_ROUTER_FLAVOR=traditional \
    "KONG_PORT_MAPS=80:${proxy#*:}" KONG_NGINX_DAEMON=off "KONG_PROXY_STREAM_ACCESS_LOG=/dev/stdout basic"
for step in bootstrap up finish; do inside "${entrypoint[@]}" kong migrations "$step"; done
start "${entrypoint[@]}" "${default_command[@]}"
[ "$(<"$root/tmp/chart/pids/tidegate.pid")" = "$container" ] || fail "the node is not the container's main process"
[ -z "$(ls -A "$root/data")" ] || fail "the node wrote outside of KONG_PREFIX"
inside kong-health
inside kong quit --wait=1
await_end
refused "not running" kong health

scenario "the chart's init container starts a node in the background and stops it" KONG_NGINX_DAEMON=off
# shellcheck disable=SC2016 # The shell in the container expands it.
inside "${entrypoint[@]}" bash -ec 'export KONG_NGINX_DAEMON=on KONG_PREFIX=$(mktemp -d); kong start; kong stop'
! responds 200 "$status/status" || fail "the node still runs"
inside kong start --help
variables=()
inside kong -p "$root/tmp/background" start
responds 200 "$status/status/ready" || fail "'kong start' returned before the node was ready"
refused "already running" kong start --prefix="$root/tmp/background"
inside kong stop -p "$root/tmp/background"
refused "log_level" env KONG_LOG_LEVEL=loud kong start -p "$root/tmp/background"
refused "PostgreSQL" env KONG_DATABASE=postgres "KONG_PG_PORT=${closed#*:}" KONG_PG_HOST=127.0.0.1 \
    kong start --run-migrations -p "$root/tmp/background"

scenario "a script writes a declarative file and calls the entrypoint" KONG_DATABASE=off \
    "KONG_PREFIX=$root/usr/local/kong" "KONG_DECLARATIVE_CONFIG=$root/home/kong/kong.yml" \
    KONG_PROXY_ACCESS_LOG=logs/access.log "KONG_ADMIN_TOKEN_FILE=$root/token"
echo secret-of-the-test >"$root/token"
cat >"$root/template.yml" <<'END'
_format_version: "3.0"
routes:
  - paths: [/teapot]
    plugins: [{ name: request-termination, config: { status_code: 418 } }]
END
start sh -c "cp '$root/template.yml' ~/kong.yml && exec '$root/entrypoint.sh' kong docker-start"
responds 418 "$proxy/teapot" || fail "the declarative file is not in effect"
responds 401 "$admin/routes" || fail "the token from the file is not required"
responds 200 "$admin/routes" -H 'Kong-Admin-Token: secret-of-the-test' || fail "the token from the file is refused"
stop
grep -q teapot "$root/usr/local/kong/logs/access.log" || fail "the access log is not in Kong's prefix"
refused "both KONG_ADMIN_TOKEN and KONG_ADMIN_TOKEN_FILE" env KONG_ADMIN_TOKEN=other "${entrypoint[@]}" kong docker-start

scenario "the volume /data keeps the configuration"
start "${entrypoint[@]}" tidegate start
responds 201 "$admin/consumers" -d username=ann || fail "a consumer cannot be created"
stop
# With KONG_PREFIX, too, and in the foreground although the command is `kong start`.
variables=("KONG_PREFIX=$root/usr/local/kong")
start "${entrypoint[@]}" kong start
responds 200 "$admin/consumers/ann" || fail "the consumer is gone"
grep -q "KONG_PREFIX is ignored" "$log" || fail "no warning about KONG_PREFIX"
variables=("KONG_PREFIX=$root/tmp/unused")
inside kong health
inside kong quit
await_end

scenario "the release command of fly.toml" "TIDEGATE_PREFIX=$root/data"
release=$(sed -n 's/^ *release_command = "\(.*\)"$/\1/p' "$repository/fly.toml")
inside sh -c "${entrypoint[*]} $release"
[ "$(grep -c "Nothing to migrate" "$log")" = 1 ] || fail "the release command did not run the migrations"

# Only root can take other ids.
if [ "$(id -u)" = 0 ]; then
    scenario "the image's user, and any other user in the group 0, can write"
    chmod 755 "$root"
    "$repository/packaging/image/lay-out.sh" /bin/true "$root/fresh"
    for ids in "$(instruction USER):1000" 1001:0; do
        setpriv --reuid "${ids%:*}" --regid "${ids#*:}" --clear-groups \
            touch "$root"/fresh/{data,home/kong,usr/local/kong,usr/local/kong/logs}/"file-$ids"
    done
fi
echo "image: passed"
