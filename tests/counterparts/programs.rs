//! Runs programs of others in a folder of their own.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::harness::process::Running;
use crate::harness::time_limits::{PAUSE_MAX, WAIT_MAX, becomes_true};
use crate::harness::tools;

/// A folder in which programs run. The servers among them are killed when it is dropped.
pub(super) struct Programs {
    servers: Vec<Running>,
    folder: TempDir,
}

impl Programs {
    /// Creates the folder. Fails the running test if one of these programs is missing.
    pub(super) fn with(names: &[&str]) -> Self {
        tools::require(names);
        Self { folder: tempfile::tempdir().unwrap(), servers: Vec::new() }
    }

    fn command(&self, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let mut command = Command::new(tools::program(words.next().unwrap()));
        command.args(words).current_dir(&self.folder);
        command
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Starts a server and waits until it accepts TCP connections.
    pub(super) fn serve(&mut self, address: SocketAddr, line: &str) {
        self.serve_within(address, line, WAIT_MAX);
    }

    /// As `serve`, with another time limit.
    pub(super) fn serve_within(&mut self, address: SocketAddr, line: &str, limit: Duration) {
        let log = File::create(self.folder.path().join("log")).unwrap();
        let server = self.command(line).stdin(Stdio::piped()).stdout(log.try_clone().unwrap()).stderr(log).spawn();
        self.servers.push(Running(server.unwrap()));
        assert!(becomes_true(limit, PAUSE_MAX, || TcpStream::connect(address).is_ok()), "{line}: {}", self.read("log"));
    }

    /// Ends the servers with SIGTERM. A script that starts a server passes that signal on, which it cannot do with SIGKILL.
    pub(super) fn terminate(&mut self) {
        for Running(server) in &mut self.servers {
            let _ = Command::new("sh").args(["-c", &format!("kill {}", server.id())]).status();
            let _ = server.wait();
        }
    }

    /// Runs a program with this input. Returns its output, or that of errors if it fails.
    pub(super) fn run(&self, line: &str, input: &str) -> Result<String, String> {
        self.write("input", input);
        let output = self.command(line).stdin(File::open(self.folder.path().join("input")).unwrap()).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Creates `NAME.pem` and `NAME.key`, a self-signed certificate for the name `NAME.test`.
    pub(super) fn create_certificate(&self, name: &str) {
        let key = format!("-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key");
        let names = format!("-subj /CN={name}.test -addext subjectAltName=DNS:{name}.test");
        self.run(&format!("openssl req -x509 {key} {names} -out {name}.pem"), "").unwrap();
    }
}
