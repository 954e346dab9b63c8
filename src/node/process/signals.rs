//! Signals from the operating system.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that a node handles.
pub struct Signals {
    hangup: Signal,
    terminate: Signal,
    interrupt: Signal,
    quit: Signal,
}

/// What the node does when it receives a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignalAction {
    /// SIGHUP: reload certificates and reopen log files.
    Reload,
    /// SIGTERM, SIGINT or SIGQUIT: drain and stop. A second one skips the rest of the drain. In Kong, SIGTERM stops at
    /// once.
    Stop,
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

    /// Waits for the next signal.
    pub async fn next(&mut self) -> SignalAction {
        tokio::select! {
            _ = self.hangup.recv() => SignalAction::Reload,
            _ = self.terminate.recv() => SignalAction::Stop,
            _ = self.interrupt.recv() => SignalAction::Stop,
            _ = self.quit.recv() => SignalAction::Stop,
        }
    }
}
