#!/usr/bin/env bash
# Packs a binary that runs on this machine into tidegate-VERSION-linux-ARCHITECTURE.tar.gz, with a checksum beside it.
#
#     packaging/archive/build.sh target/dist/tidegate target/packages
set -euo pipefail

[ $# = 2 ] || { echo "usage: packaging/archive/build.sh PROGRAM OUTPUT-FOLDER" >&2 && exit 2; }
[[ -f $1 && -x $1 ]] || { echo "'$1' is no program: name a built tidegate, such as target/dist/tidegate" >&2 && exit 2; }
program=$(realpath "$1")
output=$(realpath -m "$2")
cd "$(dirname "$0")/../.."

version=$("$program" version --all | sed -n 's/^Tidegate: //p') || true
[ -n "$version" ] || { echo "'$1' is no tidegate that runs here: build it on this machine" >&2 && exit 2; }
name=tidegate-$version-linux-$(uname -m)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
install -D "$program" "$work/$name/tidegate"
install -m 644 LICENSE "$work/$name"

mkdir -p "$output"
cd "$output"
# If root unpacks the archive, the binary must not belong to whoever has the id of the user who built it.
tar --create --gzip --owner 0 --group 0 --numeric-owner --file "$name.tar.gz" --directory "$work" "$name"
sha256sum "$name.tar.gz" >"$name.tar.gz.sha256"
echo "$output/$name.tar.gz"
