#!/usr/bin/env bash
# Sends a mix of usual traffic through a node, for build.sh. The compiler optimizes code that this never runs for size, so
# a feature whose speed matters needs a route in kong.yaml and a load here.
#
#     packaging/guided/train.sh PROGRAM [REQUESTS]    REQUESTS: the size of the smallest load; at least 8
#     packaging/guided/train.sh --check               only checks that the tools are installed
#
# It uses the ports 18470 to 18479 of a random loopback address.
set -euo pipefail

[ $# = 1 ] || [ $# = 2 ] || { echo "usage: packaging/guided/train.sh PROGRAM [REQUESTS] | --check" >&2 && exit 2; }
PATH=$PATH:/usr/sbin
for tool in curl:curl h2load:nghttp2-client nginx:nginx-light; do
    type -P "${tool%:*}" >/dev/null || { echo "${tool%:*} not found: install the package ${tool#*:}" >&2 && exit 1; }
done
[ "$1" != --check ] || exit 0

program=$(realpath "$1")
unit=${2:-1000}
here=$(realpath "$(dirname "$0")")
ip=127.$((RANDOM % 256)).$((RANDOM % 256)).1
folder=$(mktemp -d)
backend=
node=
clean_up() {
    kill ${backend:+"$backend"} ${node:+"$node"} 2>/dev/null || true
    wait
    rm -rf "$folder"
}
trap clean_up EXIT
cd "$folder"

fail() {
    tail -n 20 node.log >&2
    echo "training failed: $1" >&2
    exit 1
}

# Writes a text of $2 bytes.
text() { printf "%$2s" '' | tr ' ' x >"$1"; }
text page 1500
text large 600000
text upload 30000
echo "{\"messages\": [{\"role\": \"user\", \"content\": \"$(<page)\"}]}" >prompt
{
    sed "s/127.0.0.1:/$ip:/g" "$here/kong.yaml"
    for ((number = 0; number < unit; number++)); do
        echo "  - { username: user-$number, keyauth_credentials: [{ key: key-$number }] }"
    done
} >kong.yaml

sed "s/127.0.0.1:/$ip:/g" "$here/backend.conf" >backend.conf
nginx -p "$folder" -e stderr -c backend.conf &
backend=$!
# An empty environment, so that the settings of the caller's own node do not apply.
env -i KONG_PREFIX="$folder/node" KONG_DATABASE=off KONG_DECLARATIVE_CONFIG="$folder/kong.yaml" \
    KONG_PROXY_LISTEN="$ip:18470, $ip:18471 http2 ssl, $ip:18472 http2" \
    KONG_STREAM_LISTEN="$ip:18473" KONG_ADMIN_LISTEN="$ip:18474" KONG_STATUS_LISTEN="$ip:18475" \
    KONG_ADMIN_GUI_LISTEN=off KONG_NGINX_WORKER_PROCESSES=1 KONG_TRACING_INSTRUMENTATIONS=all \
    KONG_PROXY_ACCESS_LOG="$folder/access.log" TIDEGATE_CLUSTER_LISTEN="$ip:18476" \
    TIDEGATE_CLUSTER_SECRET="$(od -An -N32 -tx1 /dev/urandom | tr -d ' \n')" \
    "$program" start >node.log 2>&1 &
node=$!
http=http://$ip:18470
https=https://$ip:18471
curl() { command curl --disable --noproxy '*' --silent --fail --output /dev/null --max-time 60 "$@"; }
curl --retry 60 --retry-delay 1 --retry-all-errors "$http/plain" || fail "the node does not serve requests"

# load UNITS STATUS OPTIONS-OF-H2LOAD...: all responses must have the class STATUS, such as 2xx.
load() {
    local requests=$(($1 * unit)) status=$2 report
    shift 2
    report=$(h2load --requests "$requests" --clients 8 --connection-inactivity-timeout 60 "$@")
    grep -qE "^status codes:.* $requests $status" <<<"$report" || fail "h2load ${*: -1}: $report"
}

browser=(
    -H 'accept: application/json, text/plain, */*' -H 'accept-language: en-GB,en;q=0.9' -H 'origin: https://web.test'
    -H 'referer: https://web.test/orders' -H 'cookie: theme=dark; session=4f1c0a9e7b2d48c6a35e90d1c7f86b24'
    -H 'x-forwarded-for: 203.0.113.7'
)
key=(-H 'apikey: key-1')
# Signed with the secret in kong.yaml.
token=eyJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJ0cmFpbmluZyJ9.fLoJdcl5qn21R2WSlcJtW5hwxugDP-Gbvhfb-3nSMHI

load 20 2xx --h1 "$http/plain/a"
load 5 2xx --h1 "${browser[@]}" "$http/plain/orders/17?page=2"
load 5 2xx --h1 "$https/plain/a"
load 10 2xx --max-concurrent-streams 4 "$https/plain/a"
load 5 2xx --h1 -H 'connection: close' "$http/plain/a"
load 1 2xx --h1 -H 'connection: close' "$https/plain/a"
load 10 2xx --h1 "${key[@]}" "$http/limited/a"
load 10 2xx --h1 "${key[@]}" "${browser[@]}" "$http/api/orders"
load 5 2xx --max-concurrent-streams 4 "${key[@]}" "${browser[@]}" "$https/api/orders"
load 3 2xx --h1 "${key[@]}" "$http/balanced/v2/orders"
load 3 2xx --h1 -H "authorization: Bearer $token" "$http/tokens/a"
load 2 2xx --h1 "$http/logged/a"
load 3 2xx --h1 "$http/traced/a"
load 2 2xx --h1 "$http/lua/a"
load 2 2xx --h1 "$http/cached/a"
load 2 2xx --h1 "$http/plain/chunks"
load 1 2xx --h1 "$http/plain/large"
load 2 2xx --h1 --data upload "$http/plain/a"
load 2 2xx --data prompt "$https/plain/a"
load 2 2xx --h1 --data prompt -H 'content-type: application/json' "$http/chat"
load 5 2xx --max-concurrent-streams 4 --data page -H 'content-type: application/grpc' -H 'te: trailers' \
    "http://$ip:18472/shop.Orders/Get"
load 2 2xx --h1 "http://$ip:18473/a"
load 1 4xx --h1 "$http/limited/a"
load 1 4xx --h1 "$http/unknown"
load 1 4xx --h1 "$http/exhausted"
for path in routes consumers config metrics status; do
    curl "http://$ip:18474/$path" || fail "no response to GET /$path of the Admin API"
done

# The program writes its counts when it exits.
kill "$node"
wait "$node" || fail "the node has not stopped in order"
node=
