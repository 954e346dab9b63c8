//! Parses the tags of services that are settings.

use std::time::Duration;

use crate::declare::rules::value_at;
use crate::doc::Doc;
use crate::kinds::setting_tags::{
    FLY_REPLAY, FLY_REPLAY_CACHE, HTTP_VERSION, INTERIM_RESPONSES, LOCALITY, SERVER_KEEPALIVE, WARM_CONNECTIONS,
    duration, tags,
};
use crate::kinds::upstream_tags::{LocalityTag, UpstreamTags};
use crate::syntax::fly_names::app_of;

/// Number of spares that `warm-connections:on` allows.
const SPARES_IF_ON: u8 = 32;
/// The largest number in the tag `warm-connections`.
const SPARES_MAX: u8 = 128;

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
        Self {
            locality: UpstreamTags::parse(tags(service)).locality,
            follows_replays: FLY_REPLAY.is_set_to(service, "follow"),
            passes_replays: FLY_REPLAY.is_set_to(service, "pass"),
            passes_replay_caching: FLY_REPLAY_CACHE.is_set_to(service, "pass"),
        }
    }
}

/// The tags about the idle connections to a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeepaliveTags {
    /// From a tag such as `server-keepalive:5s`: the time after which the server closes an idle connection.
    pub server_idle_time: Option<Duration>,
    /// From the tag `warm-connections`: whether the server bears connections that are opened in advance. `None`:
    /// its responses decide.
    pub bears_spares: Option<bool>,
    /// From the same tag: the maximum number of such connections that a node keeps ready; 0 for `off`.
    pub spares_max: Option<u8>,
}

impl KeepaliveTags {
    pub fn of(service: &Doc) -> Self {
        let spares_max = WARM_CONNECTIONS.values(service).filter_map(spare_count).min();
        Self {
            server_idle_time: SERVER_KEEPALIVE.values(service).filter_map(duration).min(),
            bears_spares: spares_max.map(|max| max > 0),
            spares_max,
        }
    }
}

/// Whether a service has the tag `http-version:2`.
pub fn selects_http2(service: &Doc) -> bool {
    HTTP_VERSION.is_set_to(service, "2")
}

/// Returns whether the tag `interim-responses` is `on` or `off`; `None` without it.
pub fn passes_interim_responses(service: &Doc) -> Option<bool> {
    INTERIM_RESPONSES.values(service).filter_map(switch).min()
}

/// Returns the warnings about tags that have no effect.
pub(crate) fn warnings(service: &Doc) -> impl Iterator<Item = &'static str> {
    let tags = RegionTags::of(service);
    let host = value_at(service, "host").as_str().unwrap_or_default().to_ascii_lowercase();
    let has_regions = app_of(&host).is_some() && *value_at(service, "protocol") != "udp";
    let warnings = [
        (HTTP_VERSION.has_unlisted_value(service), HTTP_VERSION.warning),
        (LOCALITY.has_unlisted_value(service), LOCALITY.warning),
        (FLY_REPLAY.has_unlisted_value(service), FLY_REPLAY.warning),
        (FLY_REPLAY_CACHE.has_unlisted_value(service), FLY_REPLAY_CACHE.warning),
        (WARM_CONNECTIONS.values(service).any(|value| spare_count(value).is_none()), WARM_CONNECTIONS.warning),
        (INTERIM_RESPONSES.has_unlisted_value(service), INTERIM_RESPONSES.warning),
        (SERVER_KEEPALIVE.values(service).any(|value| duration(value).is_none()), SERVER_KEEPALIVE.warning),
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

fn spare_count(text: &str) -> Option<u8> {
    match text {
        "on" => Some(SPARES_IF_ON),
        "off" => Some(0),
        number => number.parse().ok().filter(|count| (1..=SPARES_MAX).contains(count)),
    }
}
