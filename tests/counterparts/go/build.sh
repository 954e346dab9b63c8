#!/usr/bin/env bash
# build.sh FOLDER: builds decK's engine and the tests of go-kong into FOLDER, an absolute path.
# build.sh FOLDER grpc: builds the interoperability cases of grpc-go instead.
# Exit status 3: Go or the modules are not available.
set -euo pipefail
folder=$1
suite=github.com/kong/go-kong/kong
cd "$(dirname "$0")"

# tests/run.sh installs a toolchain there if the Go of this machine is too old.
PATH=$folder/../go-toolchain/bin:$PATH
mkdir -p "$folder"
# A test waits here for the build that tests/run.sh has started.
exec 9>"$folder/lock"
flock 9

# Many tests run this script, each while others run the programs.
sources=$(cat build.sh go.mod go.sum ./*.go | sha256sum)
[ $# != 1 ] || [ "$sources" != "$(cat "$folder/sources" 2>/dev/null)" ] || exit 0

go mod download || exit 3
if [ "${2:-}" = grpc ]; then
    exec go build -buildvcs=false -o "$folder/grpc" ./grpc
fi
go build -buildvcs=false -o "$folder/deck" .
go test -c -o "$folder/go-kong" "$suite"
go list -f '{{.Dir}}' "$suite" >"$folder/go-kong.source"
echo "$sources" >"$folder/sources"
