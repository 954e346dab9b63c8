//! Records tests that cannot run on this machine, so that `tests/run.sh` can list them at its end.

use std::path::{Path, PathBuf};

/// Skips the running test because a tool is missing. Under `CI` the test fails instead.
pub fn without_tool(reason: &str) {
    let is_ci = std::env::var_os("CI").is_some_and(|value| !value.is_empty());
    assert!(!is_ci, "{reason}, and no test may be skipped under CI");
    record(reason);
}

/// Skips the running test because data that is not in the repository is missing.
pub fn without_outside_data(reason: &str) {
    record(&format!("{reason} (data outside the repository)"));
}

/// Skips the running test because it needs the rights of root.
pub fn without_root() {
    record("it needs root");
}

/// Skips the running test because the machine has no IPv6 address.
pub fn without_ipv6() {
    record("it needs IPv6");
}

/// Returns the path of a program, or skips the running test. Also searches the folders of daemons, which are not in
/// the `PATH` of ordinary users.
pub fn program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    let found = folders.map(|folder| folder.join(name)).find(|program| program.is_file());
    if found.is_none() {
        without_tool(&format!("the program {name} is not installed"));
    }
    found
}

/// Writes the reason into a file that has the name of the running test.
fn record(reason: &str) {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("skipped");
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join(std::thread::current().name().unwrap_or("unnamed")), reason).unwrap();
    println!("skipped: {reason}");
}
