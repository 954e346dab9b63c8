//! Compares the public Rust items with the source of the last release: paths, signatures, fields, variants and traits.
//!
//! It reads the parsed sources, because `cargo-semver-checks` does not compare types, and `cargo-public-api` needs a nightly
//! toolchain. So it does not see the items that macros generate, or whether a type is `Send` and `Sync`.

#![allow(clippy::unwrap_used)]

mod comparison;
mod examples;
mod promises;
mod signature;
mod workspace;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::workspace::{PROGRAM, Workspace};

/// With `ALL_CRATES`, the test also compares the items of the crates `tidegate-*`, which are not stable.
#[test]
#[ignore = "suite upgrade: needs the history of the repository"]
fn the_public_items_of_the_last_release_are_unchanged() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let released = read(&unpack_last_release(&root));
    let current = read(&root);

    let crates = if std::env::var_os("ALL_CRATES").is_some() { released.crates() } else { vec![PROGRAM] };
    let outcome = comparison::compare(&released, &current, &crates);
    assert!(outcome.compared > 1_000, "only {} items of the release were found", outcome.compared);
    assert!(outcome.breaks.is_empty(), "programs that use the last release break:\n{}", outcome.breaks.join("\n"));
}

/// Returns a folder with the sources of the last release.
fn unpack_last_release(root: &Path) -> PathBuf {
    let commit = fs::read_to_string(root.join("tests/releases/latest")).unwrap().trim().to_owned();
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("sources-{commit}"));
    let archive = folder.join("sources.tar");
    fs::create_dir_all(&folder).unwrap();

    let mut git = Command::new("git");
    git.current_dir(root).args(["archive", "--output"]).arg(&archive).args([&commit, "src", "proto", "crates"]);
    assert!(
        git.status().unwrap().success(),
        "this clone lacks the last release, {commit}: run 'git fetch --unshallow'"
    );
    assert!(Command::new("tar").current_dir(&folder).arg("-xf").arg(&archive).status().unwrap().success());
    folder
}

fn read(root: &Path) -> Workspace {
    let mut workspace = Workspace::default();
    workspace.add_crate(PROGRAM, &root.join("src"));

    let libraries = fs::read_dir(root.join("crates")).unwrap().map(|entry| entry.unwrap().path());
    for folder in libraries.chain([root.join("proto")]) {
        let name = folder.file_name().unwrap().to_str().unwrap().replace('-', "_");
        workspace.add_crate(&format!("{PROGRAM}_{name}"), &folder.join("src"));
    }
    workspace
}
