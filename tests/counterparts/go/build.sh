#!/usr/bin/env bash
# build.sh FOLDER: builds decK's engine and the tests of go-kong into FOLDER, an absolute path.
# build.sh FOLDER grpc: builds the interoperability cases of grpc-go instead.
# build.sh FOLDER vet: runs `go vet`, which reuses the compiled packages.
# Exit status 3: Go or the modules are not available.
set -euo pipefail
folder=$1
suite=github.com/kong/go-kong/kong
# The programs run for seconds. Without optimization and debug information they compile a third faster.
flags=(-buildvcs=false '-gcflags=all=-N -l -dwarf=false')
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
case ${2:-} in
    grpc) exec go build "${flags[@]}" -o "$folder/grpc" ./grpc ;;
    vet) exec go vet "${flags[@]}" ./... ;;
esac
go build "${flags[@]}" -o "$folder/deck" .
go test "${flags[@]}" -vet=off -c -o "$folder/go-kong" "$suite"
go list -f '{{.Dir}}' "$suite" >"$folder/go-kong.source"
echo "$sources" >"$folder/sources"
