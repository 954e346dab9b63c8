//! State that all streams of one HTTP/2 connection share.

use std::rc::Rc;

use crate::client::http2::activity::ConnectionActivity;
use crate::client::http2::memory::ConnectionMemory;
use crate::client::http2::trailer_watch::TrailerCounts;
use crate::exchange::connection::ClientConnection;

/// A client connection that uses HTTP/2.
pub(super) struct Http2Connection {
    pub(super) connection: Rc<ClientConnection>,
    pub(super) activity: Rc<ConnectionActivity>,
    pub(super) memory: Rc<ConnectionMemory>,
    pub(super) trailer_counts: Rc<TrailerCounts>,
}
