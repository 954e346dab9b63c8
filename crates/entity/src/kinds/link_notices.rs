//! Warnings about two valid entities of which one refers to the other, but that cannot work together.

use serde_json::Value;

use crate::declare::rules::value_at;
use crate::doc::Doc;
use crate::kinds::plugin::CONDITION;
use crate::kinds::service_tags;
use crate::kinds::setting_tags::{REGION, tags};
use crate::kinds::streams::{STREAM_MARKERS, STREAM_PROTOCOLS, has_stream_protocol, is_for_streams};
use crate::kinds::upstream_tags::UpstreamTags;
use crate::syntax::fly_names::app_of;

/// A warning about a child and the parent that its foreign key refers to.
pub(crate) struct LinkNotice {
    /// Name of the child's kind.
    pub child: &'static str,
    /// The child's foreign key.
    pub field: &'static str,
    /// Name of the parent's kind.
    pub parent: &'static str,
    /// Texts of which the JSON of each affected child contains one. Other children need not be unpacked.
    pub markers: &'static [&'static str],
    /// Whether the warning applies to a child and its parent.
    pub applies: fn(&Doc, &Doc) -> bool,
    pub text: &'static str,
}

pub(crate) static LINK_NOTICES: [LinkNotice; 10] = [
    GRPC_BY_HTTP1,
    TARGET_WITHOUT_REGION,
    LinkNotice {
        child: "routes",
        field: "service",
        parent: "services",
        markers: STREAM_MARKERS,
        applies: |route, service| has_stream_protocol(route) && !is_for_streams(service),
        text: "the streams of this route are closed, because its service does not have the protocol tcp, tls or udp",
    },
    LinkNotice {
        child: "routes",
        field: "service",
        parent: "services",
        markers: &[""],
        applies: |route, service| is_for_streams(service) && !has_stream_protocol(route),
        text: "the requests of this route fail, because its service is for streams: give the route the protocol tcp, tls or udp",
    },
    LinkNotice {
        child: "plugins",
        field: "route",
        parent: "routes",
        markers: &[""],
        applies: |plugin, route| has_stream_protocol(route) && !has_stream_protocol(plugin),
        text: "the plugin does not run for this route, because its protocols include none of tcp, tls and udp",
    },
    LinkNotice {
        child: "plugins",
        field: "service",
        parent: "services",
        markers: &[""],
        applies: |plugin, service| is_for_streams(service) && !has_stream_protocol(plugin),
        text: "the plugin does not run for streams, because its protocols include none of tcp, tls and udp",
    },
    LinkNotice {
        child: "plugins",
        field: "route",
        parent: "routes",
        markers: STREAM_MARKERS,
        applies: |plugin, route| is_only_for_streams(plugin) && !has_stream_protocol(route),
        text: "the plugin runs only for streams, so it has no effect on this route, which has none of the protocols tcp, tls and udp",
    },
    LinkNotice {
        child: "plugins",
        field: "service",
        parent: "services",
        markers: STREAM_MARKERS,
        applies: |plugin, service| is_only_for_streams(plugin) && !is_for_streams(service),
        text: "the plugin runs only for streams, so it has no effect on this service, which has none of the protocols tcp, tls and udp",
    },
    LinkNotice {
        child: "plugins",
        field: "route",
        parent: "routes",
        markers: STREAM_MARKERS,
        applies: |plugin, route| value_at(plugin, CONDITION).is_string() && has_stream_protocol(route),
        text: "a plugin with a condition runs for all streams of this route, because conditions apply only to HTTP requests: remove the condition",
    },
    LinkNotice {
        child: "plugins",
        field: "service",
        parent: "services",
        markers: STREAM_MARKERS,
        applies: |plugin, service| value_at(plugin, CONDITION).is_string() && is_for_streams(service),
        text: "a plugin with a condition runs for all streams of this service, because conditions apply only to HTTP requests: remove the condition",
    },
];

const GRPC_BY_HTTP1: LinkNotice = LinkNotice {
    child: "routes",
    field: "service",
    parent: "services",
    markers: &["\"grpc"],
    applies: |route, service| {
        matches!(value_at(route, "protocols")[0].as_str(), Some("grpc" | "grpcs"))
            && matches!(value_at(service, "protocol").as_str(), Some("http" | "https"))
            && !service_tags::selects_http2(service)
    },
    text: "a grpc route with an http or https service forwards calls by HTTP/1.1, which gRPC servers refuse: give the service the protocol grpc or grpcs",
};

const TARGET_WITHOUT_REGION: LinkNotice = LinkNotice {
    child: "targets",
    field: "upstream",
    parent: "upstreams",
    markers: &[""],
    applies: |target, upstream| {
        let (host, _) = value_at(target, "target").as_str().and_then(|it| it.rsplit_once(':')).unwrap_or_default();
        UpstreamTags::parse(tags(upstream)).locality.is_some()
            && REGION.values(target).all(str::is_empty)
            && app_of(&host.to_ascii_lowercase()).is_none()
    },
    text: REGION.warning,
};

fn is_only_for_streams(plugin: &Doc) -> bool {
    let is_of_streams = |protocol: &Value| protocol.as_str().is_some_and(|name| STREAM_PROTOCOLS.contains(&name));
    value_at(plugin, "protocols").as_array().is_some_and(|all| !all.is_empty() && all.iter().all(is_of_streams))
}
