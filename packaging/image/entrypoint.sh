#!/bin/sh
# Entrypoint of the image: runs its arguments as a command. The program itself reads the variables that end in _FILE.
set -eu

# `kong start` must stay in the foreground, or the container would end.
export KONG_NGINX_DAEMON="${KONG_NGINX_DAEMON:-off}"

# A volume with the files of a node wins over KONG_PREFIX. The node would otherwise start without its configuration.
data=${IMAGE_ROOT:-}/data
prefix=${KONG_PREFIX:-$data}
if [ -z "${TIDEGATE_PREFIX+set}" ] && [ "${prefix%/}" != "$data" ] && [ -d "$data/pids" ]; then
    echo "warning: KONG_PREFIX is ignored, because $data has the files of a node: set TIDEGATE_PREFIX to choose" >&2
    export TIDEGATE_PREFIX="$data"
fi

[ $# != 0 ] || set -- kong docker-start
exec "$@"
