//! What the event loop needs of a connection from the load to a gateway.

use std::time::Instant;

use mio::event::Event;

use crate::load::Load;

/// A connection from the load to a gateway.
pub trait LoadClient: Send {
    /// Returns the number of requests that [`LoadClient::start`] sends.
    fn batch_len(&self) -> usize;

    /// Sends requests that were due at `due`, on an idle connection. An error is reported by a later event.
    fn start(&mut self, load: &Load, request: usize, due: Instant);

    fn handle(&mut self, event: &Event, load: &Load, buffer: &mut [u8]) -> EventResult;
}

/// Result of handling an event on a connection of the load.
pub enum EventResult {
    Unchanged,
    Answered {
        due: Instant,
        reusable: bool,
    },
    /// The response has this status instead of 200.
    Refused(u16),
    Failed,
    /// The gateway has closed an idle connection, or sent data on it.
    Closed,
}
