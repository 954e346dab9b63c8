//! Runs the Python scripts in this folder.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::harness::tools;

/// Returns a command that runs a script with the packages of `requirements.txt`.
pub fn script(name: &str) -> Command {
    let python = Path::new(env!("CARGO_TARGET_TMPDIR")).join("python/bin/python");
    if !python.is_file() {
        tools::missing("the Python packages of tests/counterparts/requirements.txt");
    }
    let mut command = Command::new(python);
    command.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/counterparts").join(name));
    command.stdin(Stdio::null());
    command
}

/// Runs a command that must succeed, and returns the JSON that it printed.
pub fn json_output(command: &mut Command) -> Value {
    let output = command.output().unwrap();
    let (text, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{command:?} failed:\n{text}\n{errors}");
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{command:?} printed no JSON: {error}\n{text}\n{errors}"))
}
