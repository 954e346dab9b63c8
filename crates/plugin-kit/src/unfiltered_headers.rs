//! The headers that `proxy-cache` stores for the answer of a language model.

use http::HeaderMap;

/// In `Exchange::extensions`: a copy of the headers of a diverted response from before any `header_filter`.
///
/// The plugin that has diverted the request makes its changes here too, because it converts no stored response. All
/// other plugins filter a stored response again, so their changes must not be stored.
pub struct UnfilteredHeaders(pub HeaderMap);
