#!/usr/bin/env bash
# The command `kong` of the image. It runs tidegate, except that `start` returns when the node is ready unless
# KONG_NGINX_DAEMON is off. The init container of Kong's Helm chart depends on that.
set -euo pipefail

# Seconds that a node in the background has to become ready.
start_limit=60

fail() {
    echo "Error: $*" >&2
    exit 1
}

# start_in_background OPTIONS...: succeeds when the node is ready, and fails if it ends or is not ready in time.
start_in_background() {
    local node status=0 word previous='' health=(tidegate health)
    for word in "$@"; do
        case $previous in -c | --conf | -p | --prefix) health+=("$previous" "$word") ;; esac
        case $word in
            --conf=* | --prefix=* | -[cp]?*) health+=("$word") ;;
            -h | --help) exec tidegate start "$@" ;;
        esac
        previous=$word
    done
    # The health of a node that runs already must not count as that of the new one.
    ! "${health[@]}" >/dev/null 2>&1 || fail "tidegate is already running in this prefix"

    tidegate start "$@" </dev/null &
    node=$!
    while sleep 0.2 && kill -0 "$node" 2>/dev/null; do
        if "${health[@]}" >/dev/null 2>&1; then
            echo "Tidegate started"
            return
        fi
        if [ "$SECONDS" -ge "$start_limit" ]; then
            "${health[@]}" >&2 || true
            kill "$node"
            wait "$node" || true
            fail "tidegate was not ready after $start_limit s, and was stopped"
        fi
    done
    wait "$node" || status=$?
    return "$status"
}

[ "${0##*/}" != kong-health ] || set -- health "$@"
# Moves options that stand before the command behind it.
leading=()
while [[ ${1:-} =~ ^(-c|--conf|-p|--prefix)$ ]] && [ $# -gt 2 ]; do
    leading+=("$1" "$2")
    shift 2
done
set -- "${@:1:1}" "${leading[@]}" "${@:2}"

# Probes and hooks run without the entrypoint, which may have chosen /data in place of KONG_PREFIX.
data=${IMAGE_ROOT:-}/data
if [[ ${1:-} =~ ^(health|quit|stop|reload|drain)$ ]] && [ ! -d "${KONG_PREFIX:-$data}/pids" ] && [ -d "$data/pids" ]; then
    export KONG_PREFIX=$data
fi

daemon=${KONG_NGINX_DAEMON:-on}
case ${1:-}:${daemon,,} in
    start:on | start:true) start_in_background "${@:2}" ;;
    *) exec -a kong tidegate "$@" ;;
esac
