//! Runs a node: assembles its parts, handles events until it has to stop, and drains.
//!
//! The configuration on the local disk is loaded first, and the database is contacted in the background. The proxy
//! ports open once the node has caught up (`catch_up`), that configuration is live and the counts of its limits have
//! arrived. They close last. The Admin API listens from the beginning.

mod assembly;
mod running;

use std::time::Duration;

use tidegate_core::listen::access_log::LogTarget;
use tidegate_core::listen::socket_budget::SOCKETS;
use tokio_util::sync::CancellationToken;

use crate::node::process::process_limits::ConnectionShares;
use crate::node::process::signals::Signals;
use crate::node::process::{ownership, private_files};
use crate::node::reload::ReloadTasks;
use crate::node::start::running::{Node, disk_timeout};
use crate::node::tasks::failing_files;
use crate::node::telemetry::{self, Telemetry};
use crate::settings::Settings;

/// Runs a node until a signal arrives or `leave` is cancelled. The error is the reason why it could not start, as a
/// message for the user.
pub fn run(settings: Settings, leave: CancellationToken) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(settings.node.workers.clamp(1, 4))
        .thread_name("node")
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the runtime: {error}"))?;
    std::fs::create_dir_all(&settings.node.prefix)
        .map_err(|error| format!("cannot create the prefix {}: {error}", settings.node.prefix.display()))?;
    let telemetry = telemetry::install(&settings.logs, runtime.handle().clone())?;
    if let Some(warning) = ownership::warning(&settings.node.prefix) {
        tracing::warn!("{warning}");
    }
    let logs = Vec::from_iter(settings.log_files().map(|(_, path)| path));
    if let Err(problem) = private_files::restrict_existing_files(&settings.node.prefix, &logs) {
        tracing::warn!("{problem}");
    }
    // The caller prints the error to stderr. Log it as well if the log goes elsewhere.
    let log_elsewhere = settings.logs.error != LogTarget::Stderr;
    let ended = runtime.block_on(run_node(settings, leave, &telemetry));
    if let (Err(error), true) = (&ended, log_elsewhere) {
        tracing::error!("{error}");
    }
    runtime.shutdown_timeout(disk_timeout());
    telemetry.flush(disk_timeout());
    ended
}

async fn run_node(settings: Settings, leave: CancellationToken, telemetry: &Telemetry) -> Result<(), String> {
    let mut signals = Signals::listen().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    let start_watch = failing_files::log_during_start(&settings.node.prefix);
    let reload = ReloadTasks::prepare(&settings)?;
    SOCKETS.set_max(ConnectionShares::of_process().upstreams);
    settings.load_plugins().map_err(|problems| problems.join("\n"))?;
    settings.log_warnings();
    let mut node = Node::assemble(settings, leave, telemetry).await?;
    start_watch.stop();
    failing_files::start(&node.settings.node.prefix, node.ledger.problems(), &node.supervisor);
    reload.start(node.reload_targets(telemetry), &node.supervisor);
    let ended = node.serve(&mut signals).await;
    // A node that failed to start never received traffic, so load balancers need no time to remove it.
    let delay = if ended.is_ok() { node.settings.node.drain.delay } else { Duration::ZERO };
    node.stop(&mut signals, delay).await;
    ended
}
