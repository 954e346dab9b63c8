//! Sends requests with curl, a client that this project did not write.

use std::process::{Command, Stdio};

use crate::harness::tools;
use crate::scenario::client::{Response, add_header};

/// Returns a command that runs curl without the settings and proxies of the environment.
pub fn command() -> Command {
    let mut command = Command::new(tools::program("curl"));
    command.args(["--disable", "--silent", "--show-error", "--insecure", "--noproxy", "*", "--max-time", "120"]);
    command.stdin(Stdio::null());
    command
}

/// Runs curl, which must succeed, and returns the final response.
pub fn fetch(url: &str, arguments: &[&str]) -> Response {
    let mut command = command();
    let output = command.arg("--include").args(arguments).arg(url).output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    let mut rest = &output.stdout[..];
    loop {
        let end = rest.windows(4).position(|bytes| bytes == b"\r\n\r\n").expect("a head");
        let head = String::from_utf8_lossy(&rest[..end]);
        rest = &rest[end + 4..];
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        let mut headers = Vec::new();
        for (name, value) in head.lines().skip(1).filter_map(|line| line.split_once(':')) {
            add_header(&mut headers, name, value.trim());
        }
        if status >= 200 {
            return Response { status, headers, body: rest.to_vec(), end: None };
        }
    }
}
