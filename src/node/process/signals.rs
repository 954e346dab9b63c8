//! Signals from the operating system. None that nginx survives ends a node.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that a node survives, although they end a process by default.
const SURVIVED: [SignalKind; 5] = [
    SignalKind::hangup(),
    SignalKind::user_defined1(),
    SignalKind::user_defined2(),
    SignalKind::alarm(),
    SignalKind::io(),
];

/// The signals that end a node or a command.
pub struct Signals {
    hangup: Signal,
    terminate: Signal,
    interrupt: Signal,
    quit: Signal,
}

impl Signals {
    /// Installs the handlers, so that these signals no longer end the process.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            hangup: signal(SignalKind::hangup())?,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            quit: signal(SignalKind::quit())?,
        })
    }

    /// Waits for a signal that ends a command in a terminal.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.hangup.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            _ = self.quit.recv() => {}
        }
    }

    /// Waits for a signal that makes a node drain and stop. In Kong, SIGTERM stops at once.
    pub async fn next_stop(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            _ = self.quit.recv() => {}
        }
    }
}

/// Keeps the signals for logs, reloads and upgrades from ending this process, also before its node runs.
pub(crate) fn survive() -> io::Result<()> {
    // A handler of tokio stays installed when its stream and its runtime are dropped.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _context = runtime.enter();
    SURVIVED.into_iter().try_for_each(|kind| signal(kind).map(drop))
}
