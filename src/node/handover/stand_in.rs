//! The first process of a node after it has started a successor: it forwards signals, and ends with the last successor.
//!
//! So a shell, a container and any supervisor keep seeing one process. Not systemd's `MAINPID`, which the others lack.

use std::io;
use std::path::{Path, PathBuf};

use futures_util::future::select_all;
use rustix::io::retry_on_intr;
use rustix::process::{Signal, WaitOptions, getpid, kill_process, set_child_subreaper, wait};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};

use crate::node::process::other_process::{self, OtherProcess};
use crate::node::process::pid_file;

const STOPS: [Signal; 3] = [Signal::TERM, Signal::INT, Signal::QUIT];
const FORWARDED: [Signal; 5] = [Signal::TERM, Signal::INT, Signal::QUIT, Signal::HUP, Signal::USR1];
/// A shell reports the end by a signal as this plus its number.
const SIGNAL_STATUS: i32 = 128;

/// Adopts later successors whose parent ends, and forwards signals for as long as the current runtime runs.
pub(in crate::node) fn begin(prefix: PathBuf) -> io::Result<()> {
    set_child_subreaper(Some(getpid()))?;

    let streams = FORWARDED.iter().map(|forwarded| signal(SignalKind::from_raw(forwarded.as_raw())));
    let mut streams = streams.collect::<io::Result<Vec<_>>>()?;
    tokio::spawn(async move {
        loop {
            let (_, number, _) = select_all(streams.iter_mut().map(|stream| Box::pin(stream.recv()))).await;
            forward(&prefix, FORWARDED[number]);
        }
    });
    Ok(())
}

/// Like `begin`, on a runtime of its own, so that the node's can end. Not in a new image of the program, which a signal
/// would kill until it has its handlers.
pub(in crate::node) fn move_to_own_runtime(prefix: PathBuf) -> io::Result<Runtime> {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_io().build()?;
    runtime.block_on(async { begin(prefix) })?;
    Ok(runtime)
}

/// Stops this process when its stand-in was killed, because the supervisor then starts another node.
pub(in crate::node) async fn follow(stand_in: u32) {
    if let Ok(process) = OtherProcess::open(stand_in) {
        process.ended().await;
    }
    tracing::warn!(process = stand_in, "stopping, because the first process of the node has ended");
    let _ = kill_process(getpid(), Signal::TERM);
}

/// Blocks until the node has ended, and returns its exit status; 0 if it has passed to a process outside this family.
pub(in crate::node) fn reap(prefix: &Path) -> u8 {
    let mut worst_status = 0;
    while let Ok(Some((child, status))) = retry_on_intr(|| wait(WaitOptions::empty())) {
        let status = status.exit_status().or(status.terminating_signal().map(|number| SIGNAL_STATUS + number));
        let status = status.and_then(|status| u8::try_from(status).ok()).unwrap_or(1);
        match pid_file::recorded(prefix) {
            Some(node) if node == child.as_raw_pid().unsigned_abs() && pid_file::is_free(prefix) => return status,
            Some(_) => {}
            // Without the file, any child may have been the node.
            None => worst_status = worst_status.max(status),
        }
    }
    worst_status
}

/// Sends a signal to the process that has the node. If the prefix does not name that process, for example because it was
/// deleted, a stop goes to all processes that descend from this one, as it does from systemd.
fn forward(prefix: &Path, signal: Signal) {
    let mut receivers = Vec::from_iter(pid_file::running(prefix));
    if STOPS.contains(&signal) {
        let descendants = other_process::descendants();
        if !receivers.iter().any(|node| descendants.contains(node)) {
            receivers.extend(descendants);
        }
    }

    for process in receivers.into_iter().filter_map(|id| OtherProcess::open(id).ok()) {
        process.signal(signal);
    }
}
