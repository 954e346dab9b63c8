//! Signals from the operating system. None that nginx survives ends a node.

use std::io;
use std::time::{Duration, Instant};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that a node survives, although they end a process by default.
const SURVIVED: [SignalKind; 5] = [
    SignalKind::hangup(),
    SignalKind::user_defined1(),
    SignalKind::user_defined2(),
    SignalKind::alarm(),
    SignalKind::io(),
];

/// Time within which a signal that a stand-in forwards follows the same signal to all processes of the node.
const ECHO_TIME: Duration = Duration::from_millis(500);

/// The signals that end a node or a command.
pub struct Signals {
    hangup: Signal,
    terminate: Signal,
    interrupt: Signal,
    quit: Signal,
    /// Whether a stand-in forwards signals to this process.
    pub has_echoes: bool,
    last_stop: Option<Instant>,
}

impl Signals {
    /// Installs the handlers, so that these signals no longer end the process.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            hangup: signal(SignalKind::hangup())?,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            quit: signal(SignalKind::quit())?,
            has_echoes: false,
            last_stop: None,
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
        loop {
            tokio::select! {
                _ = self.terminate.recv() => {}
                _ = self.interrupt.recv() => {}
                _ = self.quit.recv() => {}
            }
            if !self.has_echoes || self.last_stop.is_none_or(|last| last.elapsed() > ECHO_TIME) {
                self.last_stop = Some(Instant::now());
                return;
            }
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
