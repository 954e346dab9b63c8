//! Removes stored responses of `proxy-cache` on all nodes.
//!
//! The peers get a call, so a purge needs no database. One that has not confirmed it fetches it later from any node. The
//! purge is also stored if possible, for nodes that reach only the database or are of an earlier release.

use std::collections::BTreeSet;

use http::{StatusCode, Uri};
use serde_json::{Value, json};
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_core::plugin::tools::response_cache::purge_entity;
use tidegate_core::plugin::tools::response_cache::url::CachedUrl;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kinds::cache_purge;
use tidegate_entity::syntax::excerpt::shorten;
use tidegate_entity::syntax::path_readings::request_path;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{CachePurge, OfRoutes, PurgeRecord, UrlPattern, UrlRange};
use tidegate_proto::call::topics::PURGE;
use uuid::Uuid;

use crate::caller::Caller;
use crate::endpoints::of_plugins::storing::announce;
use crate::handles::AdminHandles;
use crate::team::TeamView;

/// Maximum length of a URL in bytes, as that of a request line by default.
const URL_BYTES_MAX: usize = 8 << 10;
/// The arguments of every write, and the default ones of `key-auth`, `jwt`, `oauth2` and `openid-connect`.
const IGNORED: [&str; 5] = ["wait", "timeout_ms", "apikey", "jwt", "access_token"];
/// The options with which plugins name other arguments for credentials.
const CREDENTIAL_OPTIONS: [&str; 2] = ["config.key_names", "config.uri_param_names"];

/// `DELETE /proxy-cache`.
pub(crate) async fn respond(
    handles: &AdminHandles,
    caller: &Caller,
    query: &QueryArguments,
    body: &[u8],
    now_s: i64,
) -> Reply {
    // Kong's clients send an empty document with any method.
    if !matches!(body.trim_ascii(), b"" | b"{}" | b"null") {
        return refuse("a purge has no body: put url or prefix into the query, as curl -G does");
    }
    match (parse(&own_arguments(handles, query)), TeamView::of(caller, &handles.ledger)) {
        (Ok(selected), None) => purge(handles, selected, now_s).await,
        (Ok(selected), Some(team)) => purge(handles, of_routes(selected, team.routes()), now_s).await,
        (Err(reason), _) => refuse(&reason),
    }
}

pub(super) fn refuse(reason: &str) -> Reply {
    reply::bad_request(&format!("nothing was purged: {}", shorten(reason)))
}

/// Returns the arguments without those that every write accepts, and those by which a route in front of the Admin API
/// has authenticated the caller.
pub(super) fn own_arguments<'q>(handles: &AdminHandles, query: &'q QueryArguments) -> Vec<&'q (String, String)> {
    let names_credential = |name: &str| {
        let is_read_by = |plugin: &Entity| {
            let members = plugin.members(&["config"]);
            let mut lists = CREDENTIAL_OPTIONS.into_iter().filter_map(|path| value_at(&members, path).as_array());
            lists.any(|names| names.iter().any(|other| other == name))
        };
        handles.ledger.read(|catalog| catalog.all(Kind::PLUGINS).any(|it| it.contains(name) && is_read_by(it)))
    };
    let is_own = |name: &str| ["url", "prefix"].contains(&name) || !(IGNORED.contains(&name) || names_credential(name));
    query.pairs().iter().filter(|(name, _)| is_own(name)).collect()
}

pub(super) async fn purge(handles: &AdminHandles, purge: CachePurge, now_s: i64) -> Reply {
    let cache = &handles.response_cache;
    let is_missing_here = !cache.purge_here(&purge) && matches!(purge, CachePurge::Key(_));
    let record = cache.publish(purge, now_s.unsigned_abs());
    let answers = handles.cluster.call_all(PURGE, &record).await;

    let ledger = &handles.ledger;
    let has_older_peer = answers.iter().any(|(_, answer)| *answer == Err(CallError::Unknown));
    // An earlier release would remove the responses of all routes.
    let may_store = !(has_older_peer && matches!(record.purge, CachePurge::OfRoutes(_)));
    let has_store = may_store && ledger.store().writable();
    let warnings: Vec<_> = answers.iter().filter_map(|(peer, answer)| warning(peer, answer, has_store)).collect();
    let needs_store = has_older_peer || !handles.cluster.view().has_mesh();
    if may_store && (needs_store || ledger.reachable()) {
        let stored = announce(handles, Kind::CACHE_PURGES, entity(&record, has_older_peer), now_s).await;
        if let Some(error) = stored.err().filter(|_| needs_store) {
            return reply::with_notices(
                reply::write_failed(error),
                &["this node has purged, but others may not: repeat the call"],
            );
        }
    }

    if is_missing_here && answers.iter().all(|(_, answer)| *answer == Ok(false)) {
        return reply::nginx_not_found();
    }
    reply::with_notices(reply::empty(StatusCode::NO_CONTENT), &warnings)
}

/// Limits a purge that `parse` has returned.
fn of_routes(purge: CachePurge, routes: BTreeSet<Uuid>) -> CachePurge {
    let query = match purge {
        CachePurge::Url(url) => UrlRange { url, is_prefix: false },
        CachePurge::Prefix(url) => UrlRange { url, is_prefix: true },
        _ => UrlRange { url: CachedUrl::default().pattern(), is_prefix: true },
    };
    CachePurge::OfRoutes(OfRoutes { routes, query })
}

fn warning(peer: &str, answer: &Result<bool, CallError>, has_store: bool) -> Option<String> {
    Some(match answer.as_ref().err()? {
        CallError::Unknown if !has_store => format!("node {peer} runs an earlier release: purge its cache there"),
        _ => format!("node {peer} has not confirmed the purge: it follows later"),
    })
}

/// Earlier releases know neither URLs nor the keys of this one, so they remove everything. Nodes that have the record
/// recognise it by the id, and skip the entity.
fn entity(record: &PurgeRecord, has_older_peer: bool) -> Doc {
    let id = Uuid::from_u64_pair(record.origin, record.number);
    let key = if has_older_peer { Value::Null } else { purge_entity::write(&record.purge) };
    let members = [("id", json!(id)), ("key", key), ("ttl", json!(cache_purge::TTL_S))];
    Doc::from_iter(members.map(|(name, value)| (name.into(), value)))
}

fn parse(arguments: &[&(String, String)]) -> Result<CachePurge, String> {
    let mut selected = None;
    for (name, value) in arguments {
        let invalid = |reason: &str| format!("{name} {reason}; it is '{value}'");
        let purge = match name.as_str() {
            "url" | "prefix" if value.ends_with('*') => {
                return Err(invalid(
                    "has no wildcards: give the part before * as prefix, or encode a literal * as %2A",
                ));
            }
            "prefix" if value.contains(['?', '#']) => return Err(invalid("must end before the query")),
            "url" => CachePurge::Url(pattern(value).map_err(invalid)?),
            "prefix" => CachePurge::Prefix(pattern(value).map_err(invalid)?),
            _ => return Err(format!("unknown argument '{name}': give url, prefix, or none to purge everything")),
        };
        if selected.replace(purge).is_some() {
            return Err("give only one url or prefix in each call".to_owned());
        }
    }
    Ok(selected.unwrap_or(CachePurge::All))
}

fn pattern(url: &str) -> Result<UrlPattern, &'static str> {
    const INVALID: &str = "must be like https://example.com/path, or /path for all hosts";
    if url.len() > URL_BYTES_MAX {
        return Err("must have at most 8,192 bytes");
    }
    if url.starts_with("//") || url.trim() != url {
        return Err(INVALID);
    }
    let url = url.split(['?', '#']).next().unwrap_or_default();
    if url.starts_with('/') {
        return Ok(CachedUrl::new("", &request_path(url.as_bytes())).pattern());
    }

    // The path may have characters that `Uri` refuses, because it was decoded with the argument.
    let (origin, path) = url.match_indices('/').nth(2).map_or((url, "/"), |(at, _)| url.split_at(at));
    let origin: Uri = origin.parse().map_err(|_| INVALID)?;
    let host = origin.host().filter(|host| origin.scheme().is_some() && !host.is_empty() && !host.contains('*'));
    Ok(CachedUrl::new(host.ok_or(INVALID)?, &request_path(path.as_bytes())).pattern())
}
