//! Says where a plugin can have no condition, because TCP, TLS and UDP streams would ignore it.

use crate::declare::violations::Violations;
use crate::doc::Doc;
use crate::kinds::plugin::CONDITION;
use crate::kinds::streams::{has_stream_protocol, is_for_streams};

/// A kind of entity that can confine its plugins to streams.
pub(crate) struct StreamParent {
    /// The field of the plugin that refers to the entity.
    pub field: &'static str,
    pub kind: &'static str,
    pub is_for_streams: fn(&Doc) -> bool,
}

pub(crate) static STREAM_PARENTS: [StreamParent; 2] = [
    StreamParent { field: "route", kind: "routes", is_for_streams: has_stream_protocol },
    StreamParent { field: "service", kind: "services", is_for_streams },
];

pub(crate) fn stream_refusal(cause: &str) -> Violations {
    let way_out = "remove the condition, and select streams by the sources, destinations or snis of a route";
    Violations::field(CONDITION, format!("conditions apply only to HTTP requests, and {cause}: {way_out}"))
}
