//! Warnings about two valid entities of which one refers to the other, but that cannot work together.

use crate::entity::declare::rules::value_at;
use crate::entity::doc::Doc;
use crate::entity::kinds::service_tags;

/// A warning about a child and the parent that its foreign key refers to.
pub(in crate::entity) struct LinkNotice {
    /// Name of the child's kind.
    pub child: &'static str,
    /// The child's foreign key.
    pub field: &'static str,
    /// Name of the parent's kind.
    pub parent: &'static str,
    /// Text that the JSON of each affected child contains. Other children need not be unpacked.
    pub marker: &'static str,
    /// Whether the warning applies to a child and its parent.
    pub applies: fn(&Doc, &Doc) -> bool,
    pub text: &'static str,
}

pub(in crate::entity) static LINK_NOTICES: [LinkNotice; 1] = [LinkNotice {
    child: "routes",
    field: "service",
    parent: "services",
    marker: "\"grpc",
    applies: |route, service| {
        matches!(value_at(route, "protocols")[0].as_str(), Some("grpc" | "grpcs"))
            && matches!(value_at(service, "protocol").as_str(), Some("http" | "https"))
            && !service_tags::selects_http2(service)
    },
    text: "a grpc route with an http or https service forwards calls by HTTP/1.1, which gRPC servers refuse: give the service the protocol grpc or grpcs",
}];
