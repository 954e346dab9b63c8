//! Opens pages in Chromium.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::harness::process::Running;
use crate::harness::tools;

/// The installed browser.
pub struct Chromium(PathBuf);

/// A running browser with a new profile. It ends when this is dropped.
pub struct OpenPage {
    _browser: Running,
    _profile: TempDir,
}

impl Chromium {
    /// Finds the browser, or fails the running test.
    pub fn installed() -> Self {
        Self(tools::program("chromium"))
    }

    /// Opens a page. The browser resolves all names in `.test` to 127.0.0.1 and no others, and accepts all certificates.
    pub fn open(&self, url: &str) -> OpenPage {
        let profile = tempfile::tempdir().unwrap();
        let mut command = Command::new(&self.0);
        command.args(["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--no-proxy-server"]);
        command.args(["--disable-background-networking", "--disable-component-update", "--disable-sync"]);
        command.arg("--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1");
        command.arg("--ignore-certificate-errors");
        command.arg(format!("--user-data-dir={}", profile.path().display())).arg(url);
        if std::fs::metadata("/proc/self").unwrap().uid() == 0 {
            command.arg("--no-sandbox");
        }
        let browser = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        OpenPage { _browser: Running(browser), _profile: profile }
    }
}
