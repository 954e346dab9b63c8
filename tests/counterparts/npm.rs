//! Finds the installed packages of `package.json`.

use std::path::{Path, PathBuf};

use crate::harness::tools;

/// Returns the folder of a package, or fails the running test.
pub fn package(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("npm/node_modules").join(name);
    if !folder.is_dir() {
        tools::missing(&format!("the npm package {name}"));
    }
    folder
}
