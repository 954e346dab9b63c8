//! The commands that start a node, and those that instruct the running one.

pub(super) mod control;

use std::path::Path;
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

use crate::cli::arguments::{GlobalOptions, StartOptions, StopOptions};
use crate::cli::failure::CommandFailure;
use crate::cli::listeners::LocalListeners;
use crate::cli::ports::{self, NodeSocket};
use crate::cli::terminal::print;
use crate::cli::{check, migrations};
use crate::node;
use crate::node::process::ownership;
use crate::node::process::pid_file::{self, PrefixLock};
use crate::settings::Settings;

/// Runs a node in this process until it stops.
pub(crate) fn start(
    mut settings: Settings,
    global: &GlobalOptions,
    options: &StartOptions,
) -> Result<(), CommandFailure> {
    if global.debug {
        settings.logs.level = "debug".to_owned();
    }
    settings.without_effect.extend(options.nginx.nginx_conf.as_ref().map(|file| format!("--nginx-conf {file}")));
    if options.run_migrations {
        migrations::bring_up(&settings)?;
    }
    // The lock lasts until the process ends, because other threads may keep the store's file open until then.
    std::mem::forget(occupy_prefix(&settings)?);
    let prefix = settings.node.prefix.clone();
    Ok(node::start::run(settings, CancellationToken::new()).map_err(|error| ownership::explain(&prefix, error))?)
}

/// Stops the node in the prefix and runs a new one, unless that could not start.
pub(crate) fn restart(
    settings: Settings,
    global: &GlobalOptions,
    start_options: &StartOptions,
    stop_options: &StopOptions,
) -> Result<(), CommandFailure> {
    let prefix = &settings.node.prefix;
    if let Some(pid) = pid_file::running(prefix) {
        if start_options.run_migrations {
            migrations::bring_up(&settings)?;
        }
        check::files(&settings)?;
        let problems = ports::problems(&NodeSocket::all(&settings), LocalListeners::sockets(prefix, pid).as_deref());
        if !problems.is_empty() {
            return Err(format!("{}; the node keeps running", problems.join("; ")).into());
        }
        stop(prefix, stop_options)?;
    }
    start(settings, global, start_options)
}

/// Locks the prefix for the node of this process, and records its listeners there.
pub(crate) fn occupy_prefix(settings: &Settings) -> Result<PrefixLock, String> {
    let lock = pid_file::lock(&settings.node.prefix)?;
    // Without the record, commands use the settings. The node reports a prefix that it cannot write.
    let _ = LocalListeners::record(settings);
    Ok(lock)
}

pub(crate) fn prepare(prefix: &Path) -> Result<(), String> {
    std::fs::create_dir_all(prefix)
        .map_err(|error| ownership::explain(prefix, format!("cannot create {}: {error}", prefix.display())))
}

/// Sends SIGTERM after `--wait` seconds, and waits until the node has stopped, for at most `--timeout` seconds.
pub(crate) fn stop(prefix: &Path, options: &StopOptions) -> Result<(), String> {
    let pid = pid_file::require_running(prefix, format!("tidegate is not running in {}", prefix.display()))?;
    if !ends_within(prefix, pid, options.wait) {
        pid_file::signal(pid, "TERM").map_err(|error| error.to_string())?;
        await_end(prefix, pid, options.timeout)?;
    }
    print("Tidegate stopped\n");
    Ok(())
}

/// Waits until the process `pid` has released the prefix, for at most `seconds`.
pub(crate) fn await_end(prefix: &Path, pid: u32, seconds: u64) -> Result<(), String> {
    if ends_within(prefix, pid, seconds) { Ok(()) } else { Err(format!("still draining after {seconds} s")) }
}

fn ends_within(prefix: &Path, pid: u32, seconds: u64) -> bool {
    let start = Instant::now();
    while pid_file::running(prefix) == Some(pid) {
        if start.elapsed() >= Duration::from_secs(seconds) {
            return false;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    true
}
