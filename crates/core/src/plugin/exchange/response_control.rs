//! Values in `Exchange::extensions` with which plugins hold back or replace the response of an upstream.

use std::ops::Range;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};

use crate::http1::response::ResponseHead;
use crate::plugin::exchange::details::ResponseSource;
use crate::plugin::exchange::extensions::Extensions;

/// Maximum length in bytes of a response body that is buffered.
pub const BUFFERED_RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Makes the proxy receive the upstream's whole response before it runs the later phases. Has no effect on upgrades.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseBuffering {
    /// A body that is too long is streamed.
    IfPossible,
    /// `Plugin::response` runs. A body that is too long is an error, because it would bypass this phase.
    ForResponsePhase,
}

impl ResponseBuffering {
    /// Requests `IfPossible`, unless the response is buffered anyway.
    pub fn enable(extensions: &mut Extensions) {
        if !Self::is_enabled(extensions) {
            extensions.insert(Self::IfPossible);
        }
    }

    pub fn is_enabled(extensions: &Extensions) -> bool {
        extensions.find::<Self>().is_some()
    }
}

/// The response as the upstream sent it. The proxy inserts it after `ResponseBuffering` has succeeded.
#[derive(Clone, Debug)]
pub struct BufferedResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// The trailers of a `BufferedResponse` that has some.
#[derive(Clone, Debug)]
pub struct BufferedTrailers(pub HeaderMap);

/// Accompanies a `PluginResponse::Stored`: the origin that the response had when it was stored, which plugins get again.
#[derive(Clone, Copy, Debug)]
pub struct ReplayedResponse(pub ResponseSource);

/// The head of the response for the client during `Plugin::response`, which may change it.
pub struct ResponseInPhase(pub Box<ResponseHead>);

/// What `Plugin::header_filter` does to the response besides changing its head.
#[derive(Debug)]
pub enum ResponseOverride {
    /// The client gets this body, after the body filters. The proxy sets `Content-Length`.
    Body(Bytes),
    /// The exchange ends without a response.
    Abort,
}

/// Accompanies a `PluginResponse::Stored`: the part of the body that the client has asked for. Plugins get the whole
/// response, because the service may never send ranges. The client gets the part if they leave status and body unchanged.
pub struct StoredRange(pub Range<usize>);
