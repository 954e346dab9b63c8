//! Endpoints that a plugin adds to the Admin API. A handler only decides; the Admin API checks the method and the token
//! before it, and writes and responds after it.

use std::borrow::Cow;

use http::Method;
use serde_json::Value;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::{Doc, Kind};

use crate::plugin::tools::response_cache::ResponseCache;

/// An endpoint of a plugin.
pub struct PluginEndpoint {
    /// A segment in braces matches any key.
    pub path: &'static str,
    /// In alphabetical order, as in the header `Allow`.
    pub methods: &'static str,
    /// One sentence for the description of the Admin API.
    pub summary: &'static str,
    pub handler: fn(&PluginCall<'_>) -> EndpointOutcome,
}

/// A request to an endpoint of a plugin, and what its handler can use of the node.
pub struct PluginCall<'a> {
    /// One of the methods of the endpoint. `HEAD` arrives as `GET`.
    pub method: &'a Method,
    /// The percent-decoded keys in the path, one for each segment in braces.
    pub keys: &'a [Cow<'a, str>],
    /// The arguments in the body, from JSON or a form.
    pub body: &'a Doc,
    /// Current Unix time in seconds.
    pub now_s: i64,
    /// All entities. Writes wait while the handler runs, so it must not block.
    pub catalog: &'a Catalog,
    pub response_cache: &'a ResponseCache,
}

/// What the Admin API does for a request to an endpoint of a plugin.
#[derive(Debug)]
pub enum EndpointOutcome {
    /// Responds with 200 and this document.
    Show(Value),
    NotFound,
    /// Stores a new entity, which tells the other nodes what this one has done, and responds with 204. With a read-only
    /// store nothing is stored, because no other node shares the configuration. A purge of the cache is instead applied
    /// on all nodes, this one included.
    Announce(Kind, Doc),
}
