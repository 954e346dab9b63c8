# shellcheck shell=bash disable=SC2034
# The folders that the scripts of the suites share. They source this file in the root of the repository.

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
logs=$target/suites
# The tests know this folder as CARGO_TARGET_TMPDIR.
tmp=$target/tmp
python=$tmp/python/bin/python
go_module=tests/counterparts/go
last_release=$(<tests/releases/latest)
released_program=${RELEASED_PROGRAM:-$tmp/tidegate-$last_release}
PATH=$tmp/go-toolchain/bin:$tmp/interpreters:$PATH:/usr/sbin:$tmp/tools/bin

step() { printf '\n== %s\n' "$*"; }
