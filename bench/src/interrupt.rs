//! Ends the program in order after SIGINT or SIGTERM, so that it stops all nodes and deletes their files.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use crate::BenchResult;

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Longest part of a pause without a check for signals.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Starts a thread that waits for the signals.
pub fn listen() -> BenchResult<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (mut interrupt, mut terminate) = {
        let _context = runtime.enter();
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?)
    };
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        });
        INTERRUPTED.store(true, Ordering::Relaxed);
    });
    Ok(())
}

/// Waits for `pause`. Returns an error if a signal has arrived.
pub fn sleep(pause: Duration) -> BenchResult<()> {
    let mut remaining = pause;
    while !remaining.is_zero() && !INTERRUPTED.load(Ordering::Relaxed) {
        let part = remaining.min(CHECK_INTERVAL);
        std::thread::sleep(part);
        remaining -= part;
    }
    if INTERRUPTED.load(Ordering::Relaxed) { Err("interrupted".into()) } else { Ok(()) }
}
