#!/usr/bin/env bash
# Installs tidegate outside the checkout, and runs the demo and the commands of the manual, which include the
# tutorial, with each installed program.
#
#     tests/packages/install.sh [--profile PROFILE] [crates] [git] [deb]
#
# crates: from the packages of `cargo package`. git: from the last commit, by a URL. deb: from the unpacked Debian
# package of the program that was installed last. The default is all three, with the profile release.
#
# All builds share the folder INSTALL_TARGET_DIR, by default "install" in the target folder, so that the dependencies
# are compiled once. NODE_TESTS can name a built program of tests/node. cargo-deb is installed if it is missing.
set -euo pipefail
cd "$(dirname "$0")/../.."
repository=$PWD

usage() {
    echo "usage: tests/packages/install.sh [--profile PROFILE] [crates] [git] [deb]" >&2
    exit 2
}

profile=release
sources=()
while [ $# != 0 ]; do
    case $1 in
        --profile)
            [ $# -ge 2 ] || usage
            profile=$2 && shift
            ;;
        crates | git | deb) sources+=("$1") ;;
        *) usage ;;
    esac
    shift
done
[ ${#sources[@]} != 0 ] || sources=(crates git deb)
[ "$profile" != debug ] || profile=dev

target=$(realpath -m "${INSTALL_TARGET_DIR:-${CARGO_TARGET_DIR:-target}/install}")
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

# documented_commands NUMBER: prints this block of commands of the manual's section on crate packages.
documented_commands() {
    awk -v wanted="$1" '
        /^##/ { in_section = $0 == "### Crate packages" }
        /^```/ { in_block = in_section && $0 == "```sh" && ++number == wanted; next }
        in_block' docs/start/install.md | grep . || fail "docs/start/install.md lacks block $1 on crate packages"
}

# run_with_options COMMANDS OPTION...: runs shell commands, and appends the options to each call of cargo.
run_with_options() {
    bash -euc 'options=("$@"); cargo() { command cargo "$@" "${options[@]}"; }; '"$1" commands "${@:2}"
}

# install_by NAME COMMANDS: runs commands that end with `cargo install`, which installs into a folder of that name.
install_by() {
    # Cargo would take the build of another commit in the shared folder for current.
    rm -rf "$target"/*/.fingerprint/tidegate*
    (cd "$work" && CARGO_INCREMENTAL=0 run_with_options "$2" --profile "$profile" --target-dir "$target" --root "$work/$1")
    program=$work/$1/bin/tidegate
    [ "$(ls "$work/$1/bin")" = tidegate ] || fail "other programs than tidegate were installed"
}

install_crates() {
    local commands crate
    rm -rf "$target/package"
    commands=$(documented_commands 1)
    run_with_options "$commands" --allow-dirty --quiet --target-dir "$target"
    cp "$target"/package/*.crate "$work"

    commands=$(documented_commands 2)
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
    install_by git "${command/URL/"'file://$repository' --rev $(git rev-parse HEAD)"}"
}

install_deb() {
    local root=$work/deb file
    [ -n "$program" ] || install_git
    PATH=$PATH:$target/tools/bin
    type -P cargo-deb >/dev/null ||
        env -u CARGO_TARGET_DIR cargo install --locked --debug --version 3.8.0 --root "$target/tools" cargo-deb
    packaging/deb/build.sh "$program" "$work/debian" --fast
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
    local tests=(cargo test --locked --test node --)
    [ -z "${NODE_TESTS:-}" ] || tests=("$NODE_TESTS")
    "$program" version | grep -F "$version"
    ! grep -q jent_entropy_init "$program" || fail "the program seeds its random numbers from CPU jitter"
    NODE_PROGRAM=$program "${tests[@]}" --exact commands::demo::the_printed_commands_work \
        commands::documentation::documented_commands_work | tee "$work/tests.log"
    grep -q '^test result: ok. 2 passed' "$work/tests.log" || fail "the two tests were not found"
}

for source in "${sources[@]}"; do
    step "$source"
    "install_$source"
    try_program
done
step "passed: ${sources[*]}"
