//! Settings of services that Kong does not have. They are tags, because Kong's tools remove unknown fields.

use std::time::Duration;

use crate::declare::rules::value_at;
use crate::doc::Doc;
use crate::kinds::upstream_tags::{LocalityTag, UpstreamTags, tags};
use crate::syntax::fly_names::app_of;

/// Names of the tags of services that are settings.
pub(crate) const OF_SERVICES: &[&str] = &[
    "http-version",
    "proxy-protocol",
    "locality",
    "fly-replay",
    "fly-replay-cache",
    "server-keepalive",
    "warm-connections",
];

/// The tags that decide in which region a request is handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RegionTags {
    /// Applies if the host is an app on Fly.io.
    pub locality: Option<LocalityTag>,
    /// `fly-replay:follow`: the gateway repeats a request where the service says.
    pub follows_replays: bool,
    /// `fly-replay:pass`: the proxy of Fly.io gets the service's replays.
    pub passes_replays: bool,
    /// `fly-replay-cache:pass`: that proxy may apply a replay to later requests.
    pub passes_replay_caching: bool,
}

impl RegionTags {
    pub fn of(service: &Doc) -> Self {
        let has = |name, value| values(service, name).any(|other| other == value);
        Self {
            locality: UpstreamTags::parse(tags(service)).locality,
            follows_replays: has("fly-replay:", "follow"),
            passes_replays: has("fly-replay:", "pass"),
            passes_replay_caching: has("fly-replay-cache:", "pass"),
        }
    }
}

/// The tags about the idle connections to a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeepaliveTags {
    /// From a tag such as `server-keepalive:5s`: the time after which the server closes an idle connection.
    pub server_idle_time: Option<Duration>,
    /// From `warm-connections:on` or `off`: whether the server bears connections that are opened in advance. `None`:
    /// its responses decide.
    pub bears_spares: Option<bool>,
}

impl KeepaliveTags {
    pub fn of(service: &Doc) -> Self {
        Self {
            server_idle_time: values(service, "server-keepalive:").filter_map(idle_time).min(),
            bears_spares: values(service, "warm-connections:").filter_map(switch).min(),
        }
    }
}

/// Whether a service has the tag `http-version:2`.
pub fn selects_http2(service: &Doc) -> bool {
    values(service, "http-version:").any(|version| version == "2")
}

/// Returns the warnings about tags that have no effect.
pub(crate) fn warnings(service: &Doc) -> impl Iterator<Item = &'static str> {
    let is_invalid = |name, valid: &[&str]| values(service, name).any(|value| !valid.contains(&value));
    let tags = RegionTags::of(service);
    let host = value_at(service, "host").as_str().unwrap_or_default().to_ascii_lowercase();
    let has_regions = app_of(&host).is_some() && *value_at(service, "protocol") != "udp";
    let warnings = [
        (is_invalid("http-version:", &["1.1", "2"]), "the tag http-version must have the value 1.1 or 2"),
        (is_invalid("locality:", &["nearest", "region"]), "the tag locality must have the value nearest or region"),
        (is_invalid("fly-replay:", &["follow", "pass"]), "the tag fly-replay must have the value follow or pass"),
        (is_invalid("fly-replay-cache:", &["pass"]), "the tag fly-replay-cache must have the value pass"),
        (is_invalid("warm-connections:", &["on", "off"]), "the tag warm-connections must have the value on or off"),
        (
            values(service, "server-keepalive:").any(|value| idle_time(value).is_none()),
            "the tag server-keepalive must have a whole number above 0 with s or ms as value, such as 5s or 500ms",
        ),
        (
            tags.locality.is_some() && !has_regions,
            "the tag locality has no effect on a service, unless its host is an app on Fly.io such as my-app.internal \
             and its protocol is not udp: put the tag on an upstream whose targets have regions",
        ),
        (
            tags.follows_replays && (tags.passes_replays || tags.passes_replay_caching),
            "the tags fly-replay:pass and fly-replay-cache:pass have no effect beside fly-replay:follow: remove them",
        ),
    ];
    warnings.into_iter().filter_map(|(applies, text)| applies.then_some(text))
}

fn switch(text: &str) -> Option<bool> {
    (text == "on" || text == "off").then_some(text == "on")
}

/// Parses a time above 0, such as `5s` or `500ms`.
fn idle_time(text: &str) -> Option<Duration> {
    let (number, unit_ms) = text.strip_suffix("ms").map(|ms| (ms, 1)).or(text.strip_suffix('s').map(|s| (s, 1_000)))?;
    number.parse::<u32>().ok().filter(|number| *number > 0).map(|number| Duration::from_millis(unit_ms) * number)
}

/// Returns the values of the tags that begin with `prefix`.
fn values<'a>(service: &'a Doc, prefix: &'static str) -> impl Iterator<Item = &'a str> {
    tags(service).filter_map(move |tag| tag.strip_prefix(prefix))
}
