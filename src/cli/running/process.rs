//! `tidegate start`, `stop` and `prepare`.

use std::path::Path;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::cli::arguments::{GlobalOptions, StartOptions, StopOptions};
use crate::cli::failure::CommandFailure;
use crate::cli::migrations;
use crate::cli::terminal::print;
use crate::node;
use crate::node::handover::node_ownership::NodeOrigin;
use crate::node::process::listeners::LocalListeners;
use crate::node::process::pid_file::{self, PrefixLock};
use crate::node::process::{ownership, ports, systemd};
use crate::node::unfinished_files;
use crate::settings::Settings;

/// Runs a node in this process until it stops.
pub(crate) fn start(
    mut settings: Settings,
    global: &GlobalOptions,
    options: &StartOptions,
) -> Result<(), CommandFailure> {
    let sockets = systemd::take_sockets(|| ports::sockets(&settings))?;
    apply_options(&mut settings, global, options)?;
    let lock = occupy_prefix(&settings)?;
    exit_with(run_node(NodeOrigin::Vacancy { lock, sockets }, settings)?)
}

pub(super) fn apply_options(
    settings: &mut Settings,
    global: &GlobalOptions,
    options: &StartOptions,
) -> Result<(), CommandFailure> {
    if global.debug {
        settings.logs.level = "debug".to_owned();
    }
    settings.without_effect.extend(options.nginx.nginx_conf.as_ref().map(|file| format!("--nginx-conf {file}")));
    if options.run_migrations {
        migrations::bring_up(settings)?;
    }
    Ok(())
}

pub(super) fn exit_with(status: u8) -> Result<(), CommandFailure> {
    if status == 0 { Ok(()) } else { Err(CommandFailure { message: String::new(), status }) }
}

/// Returns the exit status.
pub(super) fn run_node(origin: NodeOrigin, settings: Settings) -> Result<u8, String> {
    let prefix = settings.node.prefix.clone();
    node::start::run_from(origin, settings, CancellationToken::new())
        .map_err(|error| ownership::explain(&prefix, error))
}

/// Locks the prefix for the node of this process, removes what a crash has left, and records its listeners there.
pub(crate) fn occupy_prefix(settings: &Settings) -> Result<PrefixLock, String> {
    let lock = pid_file::lock(&settings.node.prefix)?;
    unfinished_files::remove(&settings.node.prefix);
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
    pid_file::require_running(prefix, "tidegate is not running in")?;
    if !pid_file::becomes_free(prefix, Duration::from_secs(options.wait))
        && let Some(pid) = pid_file::running(prefix)
    {
        pid_file::signal(pid, "TERM").map_err(|error| error.to_string())?;
        await_end(prefix, options.timeout)?;
    }
    print("Tidegate stopped\n");
    Ok(())
}

/// Waits until the node has released the prefix, for at most `seconds`.
pub(crate) fn await_end(prefix: &Path, seconds: u64) -> Result<(), String> {
    let is_free = pid_file::becomes_free(prefix, Duration::from_secs(seconds));
    if is_free { Ok(()) } else { Err(format!("still draining after {seconds} s")) }
}
