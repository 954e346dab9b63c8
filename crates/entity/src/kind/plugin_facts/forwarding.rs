//! What a plugin changes about the request that the service receives: its path, and the headers that name the client.

use crate::kind::plugin_facts::config_view::ConfigView;

#[derive(Clone, Copy, Debug)]
pub struct Forwarding {
    pub path: fn(ConfigView<'_>) -> ForwardedPath,
    /// Returns the request headers in which an instance tells the service who the client is.
    pub identity_headers: fn(ConfigView<'_>) -> Vec<&str>,
    /// Returns further headers whose values from the client do not reach the service.
    pub removed_headers: fn(ConfigView<'_>) -> Vec<&str>,
}

/// The path with which a request reaches the service, from the least to the most changed.
#[derive(Clone, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub enum ForwardedPath {
    /// The route and the service decide.
    Unchanged,
    /// All requests get this path.
    Fixed(String),
    /// A template or code decides the path, the method or the server.
    Unknown,
    /// The plugin responds itself, and calls no server.
    Answered,
    /// The plugin sends the request to a server of its own.
    Diverted,
}

impl ForwardedPath {
    pub fn reaches_service(&self) -> bool {
        *self < Self::Answered
    }
}

impl Forwarding {
    /// The base for a plugin that changes only one of the three.
    pub const UNCHANGED: Self =
        Self { path: |_| ForwardedPath::Unchanged, identity_headers: |_| Vec::new(), removed_headers: |_| Vec::new() };

    /// The facts of a plugin that takes the place of the service.
    pub const REPLACES_SERVICE: Self = Self { path: |_| ForwardedPath::Diverted, ..Self::UNCHANGED };
}
