//! Settings of services that Kong does not have. They are tags, because Kong's tools remove unknown fields.

use serde_json::Value;

use crate::entity::doc::Doc;

/// Names of the tags of services that are settings.
pub(in crate::entity) const OF_SERVICES: &[&str] = &["http-version", "proxy-protocol"];

/// Whether a service has the tag `http-version:2`.
pub fn selects_http2(service: &Doc) -> bool {
    http_versions(service).any(|version| version == "2")
}

/// Returns the warning about a tag with an invalid value, which has no effect.
pub(in crate::entity) fn warning(service: &Doc) -> Option<&'static str> {
    let is_invalid = http_versions(service).any(|version| !matches!(version, "1.1" | "2"));
    is_invalid.then_some("the tag http-version must have the value 1.1 or 2")
}

fn http_versions(service: &Doc) -> impl Iterator<Item = &str> {
    let tags = service.get("tags").and_then(Value::as_array).into_iter().flatten();
    tags.filter_map(|tag| tag.as_str()?.strip_prefix("http-version:"))
}
