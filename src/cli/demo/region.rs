//! Starts and stops the two processes of one demo region: a gateway node, and the app to which it forwards requests.
//!
//! They run in process groups of their own, so that Ctrl-C in the terminal only reaches the demo, which then stops the
//! regions. Each process also stops when its stdin is closed, which the kernel does if the demo is killed.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::cli::demo::ports::RegionPorts;

/// Name of the settings file in the folder of a region.
pub const SETTINGS: &str = "tidegate.conf";
/// Name of the log file in the folder of a region.
const LOG: &str = "log";
/// Maximum number of bytes read from the end of a log, and of lines shown.
const LOG_BYTES_MAX: u64 = 16 << 10;
const LOG_LINES_MAX: usize = 12;
/// Environment variables with these prefixes are not passed to the region, because they would change its settings.
const REMOVED_VARIABLES: [&str; 3] = ["TIDEGATE_", "KONG_", "FLY_"];

/// One region of the demo and its processes. A process is `None` if it is not running.
pub struct DemoRegion {
    pub ports: RegionPorts,
    folder: PathBuf,
    node: Option<Child>,
    app: Option<Child>,
}

impl DemoRegion {
    /// Creates a region that is not running. Its files will be in a subfolder of `folder`.
    pub fn new(ports: RegionPorts, folder: &Path) -> Self {
        Self { ports, folder: folder.join(ports.name), node: None, app: None }
    }

    /// Starts both processes, without waiting until they serve requests.
    pub fn start(&mut self, seeds: &[SocketAddr], secret: &str) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("cannot start {}: {error}", self.ports.name);
        fs::create_dir(&self.folder).map_err(failed)?;
        fs::write(self.folder.join(SETTINGS), settings(&self.ports, seeds, secret)).map_err(failed)?;
        let log = File::create(self.folder.join(LOG)).map_err(failed)?;
        let app = format!("{}@{}", self.ports.name, self.ports.app);
        self.app = Some(spawn("--app", app.as_ref(), &log).map_err(failed)?);
        self.node = Some(spawn("--node", self.folder.as_os_str(), &log).map_err(failed)?);
        Ok(())
    }

    /// Whether the gateway node runs.
    pub fn is_running(&self) -> bool {
        self.node.is_some()
    }

    /// Returns the process ids of the gateway node and of the app.
    pub fn pids(&self) -> Option<(u32, u32)> {
        Some((self.node.as_ref()?.id(), self.app.as_ref()?.id()))
    }

    /// Returns a message if a process has ended since the last call, with the last log lines if it was the node.
    pub fn take_exit_report(&mut self) -> Option<String> {
        if let Some(status) = take_exit_status(&mut self.node) {
            return Some(format!("{} has ended ({status}). Its last lines:\n{}", self.ports.name, self.last_lines()));
        }
        let status = take_exit_status(&mut self.app)?;
        Some(format!("the app in {} has ended ({status})", self.ports.name))
    }

    /// Returns the last lines of the region's log, indented.
    pub fn last_lines(&self) -> String {
        let text = end_of(&self.folder.join(LOG)).unwrap_or_else(|error| error.to_string());
        let lines: Vec<&str> = text.lines().collect();
        let shown = &lines[lines.len().saturating_sub(LOG_LINES_MAX)..];
        shown.iter().map(|line| format!("  | {line}\n")).collect()
    }

    /// Makes the node drain and stop, and the app stop. Call `await_end` afterwards.
    pub fn request_stop(&mut self) {
        for child in [&mut self.node, &mut self.app].into_iter().flatten() {
            drop(child.stdin.take());
        }
    }

    /// Waits until the processes have ended, and kills them at the `deadline`.
    pub fn await_end(&mut self, deadline: Instant) {
        for mut child in [self.node.take(), self.app.take()].into_iter().flatten() {
            while matches!(child.try_wait(), Ok(None)) && Instant::now() < deadline {
                sleep(Duration::from_millis(10));
            }
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Starts this program as `tidegate demo OPTION VALUE`, with its output in `log`.
fn spawn(option: &str, value: &OsStr, log: &File) -> std::io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["demo", option]).arg(value).process_group(0);
    for (name, _) in std::env::vars_os() {
        if REMOVED_VARIABLES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log.try_clone()?).spawn()
}

/// Returns the exit status of a process that has ended, and sets it to `None`.
fn take_exit_status(child: &mut Option<Child>) -> Option<ExitStatus> {
    let status = child.as_mut()?.try_wait().ok()??;
    *child = None;
    Some(status)
}

/// Returns the settings file of a region. All relevant settings are given, so that other configuration files of the
/// machine have no influence.
fn settings(ports: &RegionPorts, seeds: &[SocketAddr], secret: &str) -> String {
    let RegionPorts { name, proxy, admin, cluster, .. } = ports;
    let seeds: Vec<String> = seeds.iter().map(ToString::to_string).collect();
    format!(
        "node_id = {name}\nregion = {name}\ndatabase = embedded\nproxy_listen = {proxy}\nadmin_listen = {admin}\n\
         status_listen = off\ncluster_listen = {cluster}\ncluster_advertise = {cluster}\ncluster_seeds = {}\n\
         cluster_secret = {secret}\nnginx_worker_processes = 1\nproxy_access_log = off\nadmin_access_log = off\n\
         drain_delay = 0\ndrain_timeout = 1\n",
        seeds.join(", ")
    )
}

/// Returns the last `LOG_BYTES_MAX` bytes of a file as text.
fn end_of(path: &Path) -> std::io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_BYTES_MAX)))?;
    let mut bytes = Vec::new();
    file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::cli::demo::ports;

    #[test]
    fn the_end_of_a_log_is_shown() {
        let folder = tempfile::tempdir().unwrap();
        let [fra, ..] = ports::pick().unwrap();
        let region = DemoRegion::new(fra, folder.path());
        assert!(region.last_lines().contains("No such file"), "{}", region.last_lines());
        fs::create_dir(&region.folder).unwrap();
        let lines: String = (0..20_000).map(|number| format!("line {number}\n")).collect();
        fs::write(region.folder.join(LOG), lines).unwrap();
        let shown = region.last_lines();
        assert_eq!(shown.lines().count(), LOG_LINES_MAX);
        assert!(shown.starts_with("  | line 19988\n") && shown.ends_with("  | line 19999\n"), "{shown}");
    }
}
