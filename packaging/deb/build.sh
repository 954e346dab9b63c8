#!/usr/bin/env bash
# Makes the Debian package of a built program. Further options, such as --maintainer, go to cargo-deb.
#
#     packaging/deb/build.sh target/dist/tidegate target/debian
#
# Needs cargo-deb, and dpkg-dev to find the libraries that the program depends on.
set -euo pipefail

if [ $# -lt 2 ] || [ ! -x "$1" ]; then
    echo "usage: packaging/deb/build.sh PROGRAM OUTPUT-FOLDER [OPTIONS OF CARGO-DEB]" >&2
    exit 2
fi
program=$(realpath "$1")
output=$(realpath -m "$2")
shift 2
cd "$(dirname "$0")/../.."

# Without dpkg-shlibdeps, cargo-deb only warns, and the package would install on systems where it cannot run.
type -P dpkg-shlibdeps >/dev/null || { echo "dpkg-shlibdeps not found: install the package dpkg-dev" >&2 && exit 1; }
type -P cargo-deb >/dev/null || { echo "cargo-deb not found: run 'cargo install --locked cargo-deb'" >&2 && exit 1; }

# cargo-deb takes the assets named target/release from the folder "release" of its target folder.
target=$(mktemp -d)
trap 'rm -rf "$target"' EXIT
install -D "$program" "$target/release/tidegate"
"$program" man | gzip -9n >"$target/release/tidegate.1.gz"
for shell in bash zsh fish; do
    "$program" completion "$shell" >"$target/release/completion.$shell"
done

mkdir -p "$output"
# The program keeps its function names, so that profiles and backtraces are readable.
CARGO_TARGET_DIR=$target cargo-deb --package tidegate --locked --no-build --no-strip --output "$output/" "$@"
