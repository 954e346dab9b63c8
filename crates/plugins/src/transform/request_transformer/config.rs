//! The config of `request-transformer`.

use serde::Deserialize;

/// The config as it is stored.
#[derive(Deserialize)]
pub(super) struct RequestTransformerConfig {
    pub(super) http_method: Option<String>,
    pub(super) remove: RequestParts,
    pub(super) rename: RequestParts,
    pub(super) replace: RequestParts,
    pub(super) add: RequestParts,
    pub(super) append: RequestParts,
}

/// Names to remove, or `NAME:VALUE` pairs.
#[derive(Deserialize)]
pub(super) struct RequestParts {
    pub(super) body: Vec<String>,
    pub(super) headers: Vec<String>,
    pub(super) querystring: Vec<String>,
    /// Template of the upstream path; only `replace` has it.
    pub(super) uri: Option<String>,
}
