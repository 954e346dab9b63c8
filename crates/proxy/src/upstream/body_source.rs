//! The interface through which a request body is read from the client connection, for all HTTP versions.

use std::task::{Context, Poll};

use http::HeaderMap;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::response::ResponseHead;
use tokio::time::Instant;

/// The body of one request, read while it arrives.
pub trait BodySource {
    /// Reads until decoded data is ready or the body has ended.
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ClientFault>>;

    /// Returns the number of bytes of decoded data.
    fn ready(&self) -> usize;

    /// Appends the decoded data to `into`.
    fn slices<'a>(&'a self, into: &mut Slices<'a>);

    /// Whether neither data nor trailers follow the data that is ready.
    fn is_last(&self) -> bool;

    /// Removes `length` bytes of decoded data.
    fn consume(&mut self, length: usize);

    /// Returns the trailer fields after the end of the body; a second call returns `None`.
    fn take_trailers(&mut self) -> Option<HeaderMap>;

    /// Counts the upstream connection's read buffer, of this size in bytes, towards the memory of the client
    /// connection. Called while the request's body is in transfer, and while an unusually long response head is being
    /// received. The default implementation counts nothing.
    fn report_upstream_buffer(&mut self, _bytes: usize) {}

    /// Offers the client an interim response (1xx) of the upstream, without waiting. The default implementation drops it.
    fn pass_interim(&mut self, _cx: &mut Context<'_>, _head: &ResponseHead) {}

    /// Returns the time at which waiting for more of the body times out. The timeout starts with the first call, unless
    /// it is running.
    fn fails_at(&mut self) -> Instant;

    /// Whether the client gets a stored response if the request fails. No further try then follows one that was sent.
    fn has_fallback(&self) -> bool {
        false
    }

    /// Ready when the client has disconnected. Must be called only after the whole body was read.
    fn poll_disconnect(&mut self, cx: &mut Context<'_>) -> Poll<()>;
}

/// Why the body of a request could not be read completely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientFault {
    /// The body is longer than `client_max_body_size`.
    TooLarge,
    /// The body is longer than a plugin allows for this request.
    OverPluginLimit,
    /// The client sent no data for longer than the body timeout.
    Timeout,
    /// The connection was closed, or the framing is invalid. The text is the reason, for logs.
    Broken(String),
    /// The client disconnected, so no response can be sent.
    Disconnected,
}
