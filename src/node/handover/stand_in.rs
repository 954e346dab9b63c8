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

use crate::node::process::other_process::OtherProcess;
use crate::node::process::pid_file;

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
            if let Some(node) = pid_file::running(&prefix).and_then(|id| OtherProcess::open(id).ok()) {
                node.signal(FORWARDED[number]);
            }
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
    while let Ok(Some((child, status))) = retry_on_intr(|| wait(WaitOptions::empty())) {
        let was_node = pid_file::recorded(prefix) == Some(child.as_raw_pid().unsigned_abs());
        if was_node && pid_file::is_free(prefix) {
            let status = status.exit_status().or(status.terminating_signal().map(|number| SIGNAL_STATUS + number));
            return status.and_then(|status| u8::try_from(status).ok()).unwrap_or(1);
        }
    }
    0
}
