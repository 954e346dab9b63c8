#!/bin/sh
# Creates the files of the image below the folder ROOT. The Dockerfile and tests/packages/image.sh both use it.
#
#     packaging/image/lay-out.sh PROGRAM ROOT
#
# Links are relative, so they work in every ROOT. Owners are set only if root runs the script.
set -eu

[ $# = 2 ] || { echo "usage: packaging/image/lay-out.sh PROGRAM ROOT" >&2 && exit 2; }
program=$1
root=${2%/}
here=$(dirname "$0")

install -D "$program" "$root/usr/local/bin/tidegate"
install -D -m 644 "$here/../../LICENSE" "$root/usr/share/doc/tidegate/LICENSE"
install "$here/kong.sh" "$root/usr/local/bin/kong"
ln -s kong "$root/usr/local/bin/kong-health"
install "$here/entrypoint.sh" "$root/docker-entrypoint.sh"
ln -s docker-entrypoint.sh "$root/entrypoint.sh"
install -d "$root/etc/kong" "$root/etc/tidegate"

# The prefix, and the folders in which scripts for Kong's image create files. The group 0 can write to them, because
# that is the group of a container that runs with any other user id.
for folder in data home/kong usr/local/kong usr/local/kong/logs; do
    install -d -m 775 "$root/$folder"
    [ "$(id -u)" != 0 ] || chown 1000:0 "$root/$folder"
done
# The users kong and tidegate have different homes, and both find the profiles of aws-lambda in the volume.
ln -s ../../data/.aws "$root/home/kong/.aws"
