//! Finds the programs that tests run beside tidegate. A test whose program is missing fails, and names it.

use std::path::PathBuf;

/// Returns the path of a program, or fails the running test.
pub fn program(name: &str) -> PathBuf {
    find(name).unwrap_or_else(|| missing(&format!("the program {name}")))
}

/// Fails the running test unless all these programs are installed. For those that a script runs.
pub fn require(names: &[&str]) {
    for name in names {
        program(name);
    }
}

/// Fails the running test because a tool is not installed.
pub fn missing(tool: &str) -> ! {
    panic!("this test needs {tool}: run it through tests/run.sh, which installs what a suite needs")
}

/// Searches `PATH`, and the folder of daemons, which is not in the `PATH` of ordinary users.
pub fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    folders.map(|folder| folder.join(name)).find(|program| program.is_file())
}
