//! How an HTTP/1 connection goes on before and after an exchange.

use crate::exchange::ReceivedRequest;

/// Outcome of waiting for the next request.
pub enum NextRequest {
    Received(ReceivedRequest),
    /// The client has closed the connection, or the worker is shutting down.
    Close,
    /// Timeout, connection failure, or end of stream within a head.
    Abort,
}

/// Whether a connection stays open after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterResponse {
    KeepAlive,
    /// Keep the connection after the rest of a refused body was read and discarded.
    DiscardBody,
    /// Close the connection in a way that lets the client read the whole response.
    Close,
    /// Drop the connection without a lingering close: the response is incomplete, the client is gone, or a tunnel has
    /// ended.
    Abort,
}
