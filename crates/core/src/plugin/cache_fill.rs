//! The interface through which the proxy fetches a response for the cache.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use crate::http1::response::ResponseHead;
use crate::plugin::exchange::request_edits::RequestEdits;
use crate::plugin::{Exchange, PluginResponse, Resume};

/// A request for a missing response. As a `Box<dyn CacheFill>` in `Exchange::extensions` after `access`, it lets the
/// proxy complete the request without its client.
///
/// The phases `header_filter` and `body_filter` of the selected plugins then run on a second exchange, which has the
/// request and its edits, but no consumer and no extensions. It is neither logged nor counted.
pub trait CacheFill {
    fn edit_request(&self, edits: &mut RequestEdits);

    /// Whether other requests may wait for the response.
    fn is_shared(&self) -> bool;

    /// Whether a stored response can replace an error, so that the service need not get the request twice.
    fn has_fallback(&self) -> bool;

    /// Returns a stale response that the client may get at once. The request must then run without it.
    fn serve_stale(&mut self, exchange: &mut Exchange<'_>) -> Option<PluginResponse>;

    /// Declares that the client has left before the head of the response.
    fn lose_client(&mut self);

    /// Returns how much longer the head of the response is worth waiting for, once no client waits for it.
    fn wait_without_client(&self) -> Duration {
        Duration::MAX
    }

    /// Receives the head of the service's response; `None` if there is none. Returns the response that replaces it.
    fn conclude(
        self: Box<Self>,
        exchange: &mut Exchange<'_>,
        head: Option<&mut ResponseHead>,
    ) -> Option<PluginResponse>;
}

/// Accompanies a `CacheFill` that repeats an overdue one, and completes if that ends first. The `Resume` then responds
/// with what it has stored, or continues.
pub struct EarlierFill(pub LocalBoxFuture<'static, Resume>);
