//! The state of an HTTP/2 connection to an upstream that its task, the pool and its streams share.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;
use std::time::Instant;

use bytes::Bytes;
use h2::client::SendRequest;
use tokio::sync::Notify;

use crate::io::receive_window::ReceiveWindow;
use crate::upstream::connect::ConnectError;
use crate::upstream::keepalive::recipe::SpareRecipe;
use crate::upstream::keepalive::strain::AnswerSummary;

/// Initial flow-control window in bytes for the response of one stream; the memory that a slow client occupies.
pub(super) const STREAM_WINDOW_BYTES: u32 = 256 * 1024;

/// One connection, from the start of its opening.
pub(super) struct SharedConnection {
    state: RefCell<State>,
    /// Notified when the state changes.
    opened: Notify,
    /// Number of leases.
    streams: Cell<usize>,
    /// Number of leases so far, including those that have ended.
    pub(super) leases: Cell<u64>,
    /// Number of requests that were sent.
    sent: Cell<u64>,
    /// Number of leases that the connection accepts now. An assumption until it is open.
    pub(super) streams_max: Cell<usize>,
    /// Number of further requests that the connection accepts. At 0 it closes after its last stream.
    requests_left: Cell<u64>,
    /// Whether a request was sent since the connection's task last looked.
    pub(super) has_request: Cell<bool>,
    /// The same for a received part of a response.
    pub(super) has_response: Cell<bool>,
    pub(super) window: Rc<ReceiveWindow>,
    pub(super) task: OnceCell<Waker>,
    /// The recipe for a successor, and the time of the last request; `None` before the first request.
    pub(super) succession: RefCell<Option<(SpareRecipe, Instant)>>,
    /// The answers on this connection, which decide about a successor.
    pub(super) answers: Cell<Option<AnswerSummary>>,
    /// Counts the connection among the spares of the node, until its first request.
    pub(super) spare_token: Cell<Option<Arc<()>>>,
}

enum State {
    Opening,
    /// The upstream's settings have not arrived, so its limit of streams is unknown. One request may be sent.
    Early(SendRequest<Bytes>),
    Open(SendRequest<Bytes>),
    /// With the reason if the connection was never open.
    Closed(Option<ConnectError>),
}

/// A place for one stream on a connection, until the value is dropped.
pub(in crate::upstream) struct StreamLease(pub(super) Rc<SharedConnection>);

impl SharedConnection {
    pub(super) fn new(streams_max: usize, requests_max: u64) -> Rc<Self> {
        Rc::new(Self {
            state: RefCell::new(State::Opening),
            opened: Notify::new(),
            streams: Cell::new(0),
            leases: Cell::new(0),
            sent: Cell::new(0),
            streams_max: Cell::new(streams_max),
            requests_left: Cell::new(requests_max),
            has_request: Cell::new(false),
            has_response: Cell::new(false),
            window: ReceiveWindow::new(STREAM_WINDOW_BYTES),
            task: OnceCell::new(),
            succession: RefCell::default(),
            answers: Cell::new(None),
            spare_token: Cell::new(None),
        })
    }

    pub(super) fn streams(&self) -> usize {
        self.streams.get()
    }

    pub(super) fn has_room(&self) -> bool {
        self.streams() < self.streams_max.get() && !self.is_retired()
    }

    pub(super) fn lease(self: &Rc<Self>) -> StreamLease {
        self.streams.set(self.streams() + 1);
        self.requests_left.set(self.requests_left.get().saturating_sub(1));
        self.leases.set(self.leases.get() + 1);
        StreamLease(Rc::clone(self))
    }

    /// Returns a handle that opens one stream; `None` unless the connection is open.
    pub(super) fn sender(&self) -> Option<SendRequest<Bytes>> {
        match &*self.state.borrow() {
            State::Early(sender) | State::Open(sender) => Some(sender.clone()),
            State::Opening | State::Closed(_) => None,
        }
    }

    pub(super) fn is_opening(&self) -> bool {
        matches!(*self.state.borrow(), State::Opening | State::Early(_))
    }

    /// Whether a request was sent.
    pub(super) fn has_sent(&self) -> bool {
        self.sent.get() > 0
    }

    pub(super) fn set_early(&self, sender: SendRequest<Bytes>) {
        self.state.replace(State::Early(sender));
        self.opened.notify_waiters();
    }

    pub(super) fn set_open(&self, sender: SendRequest<Bytes>) {
        self.state.replace(State::Open(sender));
        self.opened.notify_waiters();
    }

    /// Only the first call has an effect. `error`: why the connection could not be opened.
    pub(super) fn set_closed(&self, error: Option<ConnectError>) {
        if !matches!(*self.state.borrow(), State::Closed(_)) {
            self.state.replace(State::Closed(error));
            self.requests_left.set(0);
            self.opened.notify_waiters();
        }
    }

    pub(super) fn is_retired(&self) -> bool {
        self.requests_left.get() == 0
    }

    /// Accepts no further streams, and closes the connection after the last one.
    pub(super) fn retire(&self) {
        if self.requests_left.replace(0) > 0 {
            self.wake_task();
        }
    }

    fn wake_task(&self) {
        self.task.get().into_iter().for_each(Waker::wake_by_ref);
    }
}

impl StreamLease {
    /// Counts the request as sent, and returns the number of those before it.
    pub(in crate::upstream) fn take_position(&self) -> u64 {
        self.0.sent.replace(self.0.sent.get() + 1)
    }

    pub(in crate::upstream) fn is_opening(&self) -> bool {
        self.0.is_opening()
    }

    /// Waits until the connection is open. Returns `None` if the upstream allows too few streams for this one. The caller
    /// must call `take_position` before it next waits.
    pub(in crate::upstream) async fn opened(self) -> Result<Option<Self>, ConnectError> {
        let connection = &self.0;
        while connection.is_opening() {
            if matches!(*connection.state.borrow(), State::Early(_)) && !connection.has_sent() {
                return Ok(Some(self));
            }
            connection.opened.notified().await;
        }
        if let State::Closed(error) = &*connection.state.borrow() {
            // The connection has ended after its early request.
            if error.is_none() && connection.has_sent() {
                return Ok(None);
            }
            let closed = || ConnectError { reason: "connection closed".to_owned(), timeout: false };
            return Err(error.clone().unwrap_or_else(closed));
        }
        let has_room = connection.streams() <= connection.streams_max.get();
        Ok(has_room.then_some(self))
    }
}

impl Drop for StreamLease {
    fn drop(&mut self) {
        self.0.streams.set(self.0.streams() - 1);
        if self.0.streams() == 0 {
            self.0.wake_task();
        }
    }
}
