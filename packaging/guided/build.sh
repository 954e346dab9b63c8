#!/usr/bin/env bash
# Builds the profile `dist` with profile-guided optimization, into target/guided/tidegate: first a program that counts its
# branches, then, after train.sh has run that one, the program that is optimized for these counts.
#
#     rustup component add llvm-tools
#     apt-get install curl nghttp2-client nginx-light
#     packaging/guided/build.sh
set -euo pipefail
cd "$(dirname "$0")/../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}/guided")
host=$(rustc --print host-tuple)
# Only the tool of the compiler's own LLVM can read the counts.
profdata=$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata
[ -x "$profdata" ] || { echo "$profdata not found: run 'rustup component add llvm-tools'" >&2 && exit 1; }
packaging/guided/train.sh --check

# With --target, the flag does not apply to build scripts and macros.
build() {
    cargo build --profile dist --locked --bin tidegate --target "$host" --target-dir "$target" \
        --config "target.$host.rustflags = ['$1']"
}
if [ -n "${RUSTFLAGS+set}${CARGO_ENCODED_RUSTFLAGS+set}" ]; then
    echo "RUSTFLAGS would replace the flags of this build: move yours to target.$host.rustflags of a cargo config" >&2
    exit 1
fi

build "-Cprofile-generate=$target/counts"
rm -rf "$target/counts"
packaging/guided/train.sh "$target/$host/dist/tidegate"
"$profdata" merge --output "$target/counts.profdata" "$target/counts"
build "-Cprofile-use=$target/counts.profdata"
cp "$target/$host/dist/tidegate" "$target/tidegate"
echo "built $target/tidegate"
