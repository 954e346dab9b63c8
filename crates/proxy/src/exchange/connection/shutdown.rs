//! The shutdown signal for the tasks of one worker.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

use tokio::sync::Notify;

#[derive(Default)]
pub struct WorkerShutdown {
    is_near: Cell<bool>,
    is_requested: Cell<bool>,
    has_successor: Cell<bool>,
    /// Each exchange that waits for a plugin has a clone.
    plugin_waits: Rc<()>,
    notify: Notify,
}

impl WorkerShutdown {
    /// Whether the shutdown is requested or announced, so that connections close after their response.
    pub fn is_near(&self) -> bool {
        self.is_near.get()
    }

    pub fn is_requested(&self) -> bool {
        self.is_requested.get()
    }

    /// Whether the listening sockets stay open for another process.
    pub fn has_successor(&self) -> bool {
        self.has_successor.get()
    }

    /// Returns once the shutdown is requested.
    pub async fn requested(&self) {
        let mut notified = pin!(self.notify.notified());
        // Registers for the notification before the flag is read, so that a request in between is not missed.
        notified.as_mut().enable();
        if !self.is_requested() {
            notified.await;
        }
    }

    /// Returns once connections close that have not had a request. With a successor they stay: their first request may be
    /// on its way, and clients do not repeat that one.
    pub async fn closes_new_connections(&self) {
        self.requested().await;
        if self.has_successor() {
            std::future::pending::<()>().await;
        }
    }

    pub fn announce_successor(&self) {
        self.is_near.set(true);
        self.has_successor.set(true);
    }

    /// Requests the shutdown.
    pub fn request(&self) {
        self.is_near.set(true);
        self.is_requested.set(true);
        self.notify.notify_waiters();
    }

    /// Counts an exchange in `has_plugin_waits`, until the result is dropped.
    pub fn begin_plugin_wait(&self) -> Rc<()> {
        Rc::clone(&self.plugin_waits)
    }

    pub fn has_plugin_waits(&self) -> bool {
        Rc::strong_count(&self.plugin_waits) > 1
    }
}
