//! Limits the number of open connections to upstreams: to what a worker has or can borrow, and to the room in the process's budget.

use std::cell::Cell;
use std::rc::Rc;

use tidegate_core::listen::socket_budget::{SOCKETS, SocketPermit, SocketUse};

use crate::shedding::borrowing::SocketAccount;

/// The connections of one worker.
#[derive(Debug)]
pub(super) struct UpstreamConnectionCount {
    pub(super) sockets: SocketAccount,
    /// Number of requests that wait for a connection to be closed.
    queued: Cell<usize>,
}

/// Counts a request as waiting for a permit until the value is dropped.
pub(super) struct QueuedForPermit<'a>(&'a UpstreamConnectionCount);

/// Permits one open connection. Dropping the value makes the permit available again.
#[derive(Debug)]
pub struct UpstreamPermit {
    count: Rc<UpstreamConnectionCount>,
    _socket: SocketPermit,
}

impl UpstreamConnectionCount {
    pub(super) fn new(sockets: SocketAccount) -> Rc<Self> {
        Rc::new(Self { sockets, queued: Cell::new(0) })
    }

    /// Returns a permit for one connection, or `None` if the maximum number is open.
    pub(super) fn permit(self: &Rc<Self>) -> Option<UpstreamPermit> {
        if self.sockets.room() == 0 {
            return None;
        }
        let socket = SOCKETS.take(SocketUse::Upstream)?;
        self.sockets.add();
        Some(UpstreamPermit { count: Rc::clone(self), _socket: socket })
    }

    /// As `permit`, but leaves the queued requests the room that was made for them.
    pub(super) fn permit_behind_queue(self: &Rc<Self>) -> Option<UpstreamPermit> {
        if self.queued.get() >= self.sockets.room() { None } else { self.permit() }
    }

    pub(super) fn queue(&self) -> QueuedForPermit<'_> {
        self.queued.update(|count| count + 1);
        QueuedForPermit(self)
    }

    /// Returns the number of connections that can be opened until half of the share is open. `None`: more are open.
    pub(super) fn left_of_half(&self) -> Option<usize> {
        (self.sockets.share() / 2).checked_sub(self.sockets.open())
    }
}

impl Drop for QueuedForPermit<'_> {
    fn drop(&mut self) {
        self.0.queued.update(|count| count - 1);
    }
}

impl Drop for UpstreamPermit {
    fn drop(&mut self) {
        self.count.sockets.remove();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_limited_and_returned() {
        let count = UpstreamConnectionCount::new(SocketAccount::new(std::sync::Arc::default(), 1, 2));
        let (first, second) = (count.permit().unwrap(), count.permit().unwrap());
        assert!(count.permit().is_none());
        drop(first);
        assert!(count.permit().is_some());
        drop(second);
    }
}
