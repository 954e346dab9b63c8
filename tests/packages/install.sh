#!/usr/bin/env bash
# Installs tidegate outside the checkout, and runs the demo and the commands of the manual, which include the
# tutorial, with each installed program.
#
#     tests/packages/install.sh PROGRAM [archive] [deb] [crates] [git]
#
# archive, deb: packs PROGRAM and unpacks it. crates: compiles the packages of `cargo package`. git: compiles the last
# commit by a URL, without Lua and jemalloc. The default is all four.
#
# The builds share the folder "install" in the target folder, so that the dependencies are compiled once. cargo-deb is
# installed if it is missing.
set -euo pipefail

usage() {
    echo "usage: tests/packages/install.sh PROGRAM [archive] [deb] [crates] [git]" >&2
    exit 2
}

[ -x "${1:-}" ] || usage
built=$(realpath "$1")
sources=("${@:2}")
[ ${#sources[@]} != 0 ] || sources=(archive deb crates git)
for source in "${sources[@]}"; do
    [[ $source =~ ^(archive|deb|crates|git)$ ]] || usage
done

cd "$(dirname "$0")/../.."
repository=$PWD
target=$(realpath -m "${CARGO_TARGET_DIR:-target}/install")
# Outside the checkout, so that cargo finds neither its workspace nor its .cargo/config.toml.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
version=$(cargo pkgid --package tidegate)
version=${version##*[#@]}
# The program that was installed last.
program=

step() { printf '\n== %4ds  install: %s\n' "$SECONDS" "$*"; }

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# documented_commands SECTION NUMBER: prints this block of commands of a section of the install page.
documented_commands() {
    awk -v section="$1" -v wanted="$2" '
        /^##/ { in_section = $0 ~ "# " section "$" }
        /^```/ { in_block = in_section && $0 != "```" && ++number == wanted; next }
        in_block' docs/start/install.md | grep . || fail "docs/start/install.md lacks block $2 under '$1'"
}

# run_with_options COMMANDS OPTION...: runs shell commands, and appends the options to each call of cargo.
run_with_options() {
    bash -euc 'options=("$@"); cargo() { command cargo "$@" "${options[@]}"; }; '"$1" commands "${@:2}"
}

# install_by NAME COMMANDS: runs commands that end with `cargo install`, which installs into a folder of that name.
install_by() {
    # Cargo would take the build of another commit in the shared folder for current.
    rm -rf "$target"/*/.fingerprint/tidegate*
    # What a package contains does not depend on the profile, so this takes the shortest build.
    (cd "$work" && run_with_options "$2" --profile demo --target-dir "$target" --root "$work/$1")
    program=$work/$1/bin/tidegate
    [ "$(ls "$work/$1/bin")" = tidegate ] || fail "other programs than tidegate were installed"
}

install_archive() {
    local commands
    packaging/archive/build.sh "$built" "$work/archive"
    commands=$(documented_commands Archive 2)
    (cd "$work/archive" && bash -euc "$commands")
    program=$work/archive/tidegate-$version-linux-$(uname -m)/tidegate
    [ -s "${program%/*}/LICENSE" ] || fail "the archive has no licence"
}

install_crates() {
    local commands crate
    rm -rf "$target/package"
    commands=$(documented_commands 'Crate packages' 1)
    run_with_options "$commands" --allow-dirty --quiet --target-dir "$target"
    cp "$target"/package/*.crate "$work"

    commands=$(documented_commands 'Crate packages' 2)
    install_by crates "$commands"
    for crate in "$work"/tidegate*-"$version"; do
        [ -s "$crate/LICENSE" ] || fail "${crate##*/} has no licence"
        [ -s "$crate/README.md" ] || fail "${crate##*/} has no README"
        [ ! -e "$crate/tests" ] || fail "${crate##*/} contains the folder tests"
    done
}

install_git() {
    local command
    command=$(grep -F -- '--git URL' docs/start/install.md) || fail "docs/start/install.md does not install by a URL"
    install_by git "${command/URL/"'file://$repository' --rev $(git rev-parse HEAD)"} --no-default-features"
}

install_deb() {
    local root=$work/deb file
    PATH=$PATH:$target/tools/bin
    type -P cargo-deb >/dev/null ||
        env -u CARGO_TARGET_DIR cargo install --locked --debug --version 3.8.0 --root "$target/tools" cargo-deb
    packaging/deb/build.sh "$built" "$work/debian" --fast
    dpkg-deb --raw-extract "$work/debian/tidegate_$version"-1_*.deb "$root"
    program=$root/usr/bin/tidegate

    for file in man/man1/tidegate.1.gz bash-completion/completions/tidegate zsh/vendor-completions/_tidegate \
        fish/vendor_completions.d/tidegate.fish doc/tidegate/copyright doc/tidegate/docs/reference/settings.md; do
        [ -s "$root/usr/share/$file" ] || fail "the package lacks /usr/share/$file"
    done
    grep -qx /etc/tidegate/tidegate.conf "$root/DEBIAN/conffiles" || fail "an upgrade would replace the settings"
    grep -q '^Depends:.*libc6 (>=' "$root/DEBIAN/control" || fail "the package does not depend on the C library"
    grep -q 'invoke reload tidegate.service' "$root/DEBIAN/postinst" || fail "an upgrade would not hand over"
    grep -q '= remove' "$root/DEBIAN/prerm" || fail "an upgrade would stop the service"
    "$program" check -c "$root/etc/tidegate/tidegate.conf" -p "$work/prefix"
    file=$(find "$root" -name tidegate.service)
    [ -n "$file" ] || fail "the package lacks the systemd unit"
    sed "s|=/usr/bin/|=$root/usr/bin/|" "$file" >"$work/tidegate.service"
    systemd-analyze verify --man=no "$work/tidegate.service"
}

try_program() {
    local tests=(commands::demo::the_printed_commands_work)
    # Some pages of the manual need Lua.
    [ "$source" = git ] || tests+=(commands::documentation::documented_commands_work)

    "$program" version | grep -F "$version"
    ! grep -q jent_entropy_init "$program" || fail "the program seeds its random numbers from CPU jitter"
    NODE_PROGRAM=$program cargo test --locked --test node -- --exact "${tests[@]}" | tee "$work/tests.log"
    grep -q "^test result: ok. ${#tests[@]} passed" "$work/tests.log" || fail "not all of these tests exist: ${tests[*]}"
}

for source in "${sources[@]}"; do
    step "$source"
    "install_$source"
    try_program
done
step "passed: ${sources[*]}"
