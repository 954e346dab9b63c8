#!/usr/bin/env bash
# Builds the Dockerfile with buildah, as root, without Docker and without a registry. The base images are made from
# Debian's packages, and their cargo only copies PROGRAM. Writes the files of the image to FOLDER/root, and its
# configuration to FOLDER/image.json. FOLDER/debian stays for the next run.
#
#     tests/image/build.sh PROGRAM FOLDER
set -euo pipefail

[ $# = 2 ] || { echo "usage: tests/image/build.sh PROGRAM FOLDER" >&2 && exit 2; }
program=$(realpath "$1")
folder=$(realpath -m "$2")
cd "$(dirname "$0")/../.."
PATH=$PATH:/usr/sbin
{ read -r rust_image && read -r debian_image; } < <(awk '$1 == "FROM" { print $2 }' Dockerfile)
suite=${debian_image#debian:}

mkdir -p "$folder"
if [ ! -d "$folder/debian" ]; then
    rm -rf "$folder/debian.new"
    unshare --mount debootstrap --variant=minbase "${suite%-slim}" "$folder/debian.new" >"$folder/debootstrap.log" ||
        { tail "$folder/debootstrap.log" >&2 && exit 1; }
    rm -f "$folder"/debian.new/var/cache/apt/archives/*.deb
    mv "$folder/debian.new" "$folder/debian"
fi

# buildah keeps the cache mounts in TMPDIR.
TMPDIR=$(mktemp -d -p "$folder")
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT
# The driver vfs works on every file system.
buildah() { command buildah --root "$TMPDIR/storage" --runroot "$TMPDIR/run" --storage-driver vfs "$@"; }

cat >"$TMPDIR/cargo" <<'END'
#!/bin/sh -eu
[ "$1 $2" = "build --profile" ] && grep -qF "[profile.$3]" Cargo.toml && install -D /program "target/$3/tidegate"
END
base=$(buildah from scratch)
buildah add --quiet "$base" "$folder/debian" /
buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$base"
buildah commit --quiet "$base" "docker.io/library/$debian_image" >/dev/null
buildah copy --quiet "$base" "$program" /program
buildah copy --quiet --chmod 755 "$base" "$TMPDIR/cargo" /usr/local/bin/cargo
buildah commit --quiet --rm "$base" "docker.io/library/$rust_image" >/dev/null

# The format of Docker keeps the health check.
buildah build --isolation chroot --pull-never --format docker --tag tidegate . >"$folder/build.log" 2>&1 ||
    { tail -n 30 "$folder/build.log" >&2 && exit 1; }
buildah inspect --type image tidegate >"$folder/image.json"
files=$(buildah mount "$(buildah from --pull-never tidegate)")
rm -rf "$folder/root"
mv "$files" "$folder/root"
