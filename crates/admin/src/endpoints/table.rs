//! The endpoints with fixed paths: one row for each, with its path, right, operations and handler. The dispatch, the header
//! `Allow`, `GET /endpoints` and the OpenAPI description all follow from this table. The paths of entities follow from
//! their kinds (`paths`).

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Method, StatusCode};
use serde_json::json;
use tidegate_access::reach;
use tidegate_access::right::Right;
use tidegate_admin_http::body::MediaType;
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply, ReplyResult};
use tidegate_core::plugin::endpoint::PluginEndpoint;
use tidegate_plugins::bundled;

use crate::caller::Caller;
use crate::contract::operation::{PathOperations, allowed_methods};
use crate::contract::{
    acme as of_acme, cluster as of_cluster, configuration, history as of_history, node, overview as of_overview,
    requests, rollouts as of_rollouts, tokens as of_tokens, usage as of_usage, usage_report,
};
use crate::endpoints::config::{self, ConfigLoader};
use crate::endpoints::info::{self, NodeInfo};
use crate::endpoints::of_plugins::cache_purges;
use crate::endpoints::usage::{self, ConsumptionAction};
use crate::endpoints::{
    acme, api_keys, audit, batch, cluster, explain, key_lookup, kind_endpoints, limits, log_level, metrics, models,
    of_plugins, overview, route_table, schemas, shadow, strict, tags, tail, traffic,
};
use crate::entities::{AdminRequest, EntityApi};
use crate::handles::AdminHandles;
use crate::history::arguments::WayBack;
use crate::history::going_back;
use crate::history::list as history;
use crate::openapi;
use crate::paths::{self, PathKey};
use crate::rollouts::header::RolloutUse;
use crate::rollouts::operations::{self as rollouts, RolloutPath};
use crate::tokens;

/// If the paths of several rows match, the first one counts.
static TABLE: &[FixedEndpoint] = &[
    direct("/", Right::ANY, node::ROOT, root),
    awaited("/acme", Right::CLUSTER, of_acme::ACT, |call| acme::act(call.handles, call.request).boxed()),
    awaited("/acme/certificates", Right::CLUSTER, of_acme::CERTIFICATES, |call| {
        async move { acme::certificates(call.handles, &call.request.query, call.entities.now_s).await }.boxed()
    }),
    awaited("/acme/certificates/{certificates}", Right::CLUSTER, of_acme::CERTIFICATE, |call| {
        async move { acme::certificate(call.handles, &call.keys[0], call.entities.now_s).await }.boxed()
    }),
    awaited("/acme/names", Right::CLUSTER, of_acme::NAMES, |call| acme::names(call.handles).boxed()),
    awaited("/admin_tokens", Right::ADMIN, of_tokens::TOKENS, |call| {
        tokens::collection(call.entities, call.request, call.is_open).boxed()
    })
    .with(BodyUse::Parsed, WriteEffect::ChangesUnlessDryRun),
    awaited("/admin_tokens/{token}", Right::ADMIN, of_tokens::SINGLE, |call| {
        tokens::single(call.entities, &call.keys[0], call.request, call.is_open).boxed()
    })
    .with(BodyUse::Parsed, WriteEffect::ChangesUnlessDryRun),
    awaited("/api-keys/hash", Right::USAGE, configuration::HASH_KEYS, |call| {
        api_keys::hash_all(call.handles, call.entities, call.request.query.is_on("dry_run")).boxed()
    })
    .with(BodyUse::Parsed, WriteEffect::ChangesUnlessDryRun),
    direct("/api-keys/lookup", Right::ANY, configuration::LOOK_UP_KEY, |call| {
        key_lookup::respond(call.entities, &call.request.body.into_doc())
    })
    .with(BodyUse::Parsed, WriteEffect::ChangesNothing),
    report("/audit", Right::CLUSTER, configuration::AUDIT, |handles, query| audit::show(handles, query).boxed()),
    awaited("/batch", Right::ANY, configuration::BATCH, write_batch)
        .with(BodyUse::Raw, WriteEffect::ChangesUnlessDryRun),
    direct("/cache", Right::CLUSTER, node::CACHE, cache),
    direct("/cache/{key}", Right::CLUSTER, node::CACHE_ENTRY, cache),
    direct("/cluster", Right::CLUSTER, &[of_cluster::SHOW], |call| cluster::show(call.handles)),
    awaited("/cluster/check", Right::CLUSTER, &[of_cluster::CHECK], |call| cluster::check(call.handles).boxed()),
    awaited("/cluster/conflicts", Right::CLUSTER, of_cluster::CONFLICTS, |call| {
        cluster::conflicts(call.handles).boxed()
    }),
    scoped_report("/cluster/failures", Right::TRAFFIC, requests::FAILURES, |handles, caller, query| {
        overview::failures::list(handles, caller, query).boxed()
    }),
    direct("/cluster/leave", Right::CLUSTER, of_cluster::LEAVE, |call| {
        cluster::leave(call.handles, call.headers, &call.request.body.into_doc())
    }),
    awaited("/cluster/limits", Right::USAGE, &[of_cluster::LIMITS], |call| {
        async move { limits::list(call.handles, &call.request.query, true).await }.boxed()
    }),
    report("/cluster/limits/fullest", Right::USAGE, of_overview::FULLEST, |handles, query| {
        overview::counters::list(handles, query).boxed()
    }),
    report("/cluster/limits/shadow", Right::USAGE, of_cluster::SHADOW, |handles, query| {
        shadow::list(handles, query).boxed()
    }),
    report("/cluster/models", Right::CLUSTER, of_cluster::MODELS, |handles, query| {
        models::show(handles, query).boxed()
    }),
    awaited("/cluster/nodes/{node_id}", Right::CLUSTER, of_cluster::REMOVE, |call| {
        cluster::remove(call.handles, &call.keys[0]).boxed()
    }),
    awaited("/cluster/strict", Right::CLUSTER, of_cluster::BEGIN_STRICT, |call| {
        strict::begin(call.handles, call.entities.now_s).boxed()
    }),
    awaited("/cluster/strict/reclaim", Right::CLUSTER, of_cluster::RECLAIM, |call| {
        strict::reclaim(call.handles).boxed()
    }),
    direct("/cluster/tail", Right::TRAFFIC, requests::TAIL, |call| {
        tail::follow(call.handles, call.entities.caller, &call.request.query)
    }),
    scoped_report("/cluster/traffic", Right::TRAFFIC, of_cluster::TRAFFIC, |handles, caller, query| {
        traffic::show(handles, caller, query).boxed()
    }),
    scoped_report("/cluster/traffic/timeline", Right::TRAFFIC, of_overview::TIMELINE, |handles, caller, query| {
        overview::timeline::show(handles, caller, query).boxed()
    }),
    report("/cluster/upstreams", Right::CLUSTER, of_overview::UPSTREAMS, |handles, query| {
        overview::upstreams::list(handles, query).boxed()
    }),
    direct("/clustering/data-planes", Right::CLUSTER, of_cluster::DATA_PLANES, |call| {
        cluster::data_planes(call.handles, &call.request, call.entities.now_s)
    }),
    direct("/clustering/status", Right::CLUSTER, of_cluster::DATA_PLANES_BY_ID, |call| {
        cluster::status(call.handles, call.entities.now_s)
    }),
    awaited("/config", Right::ADMIN, configuration::CONFIG, declarative)
        .with(BodyUse::Configuration, WriteEffect::ChangesUnlessDryRun),
    awaited("/consumers/{consumers}/usage", Right::ANY, of_usage::SHOW_OF_CONSUMER, |call| {
        usage_of(call, ConsumptionAction::Show)
    }),
    awaited("/consumers/{consumers}/usage/credit", Right::ANY, of_usage::CREDIT_OF_CONSUMER, |call| {
        usage_of(call, ConsumptionAction::Credit)
    }),
    awaited("/consumers/{consumers}/usage/credits", Right::USAGE, of_usage::CREDITS_OF_CONSUMER, credits),
    awaited("/consumers/{consumers}/usage/reset", Right::USAGE, of_usage::RESET_OF_CONSUMER, |call| {
        usage_of(call, ConsumptionAction::Reset)
    }),
    direct("/debug/cluster/log-level/{log_level}", Right::CLUSTER, node::SET_CLUSTER_LOG_LEVEL, set_log_level),
    awaited("/debug/match", Right::TRAFFIC, node::EXPLAIN, explanation).with(BodyUse::Raw, WriteEffect::ChangesNothing),
    direct("/debug/node/log-level", Right::CLUSTER, node::LOG_LEVEL, |call| log_level::show(call.handles)),
    direct("/debug/node/log-level/{log_level}", Right::CLUSTER, node::SET_LOG_LEVEL, set_log_level),
    scoped_report("/debug/routes", Right::TRAFFIC, of_overview::ROUTE_TABLE, |handles, caller, query| {
        route_table::list(handles, caller, query).boxed()
    }),
    direct("/default/kong", Right::ANY, node::ROOT_OF_WORKSPACE, root),
    direct("/default/workspaces/default", Right::ANY, node::WORKSPACE, |_| reply::ok(&json!({ "name": "default" }))),
    direct("/endpoints", Right::ANY, node::ENDPOINTS, endpoints),
    awaited("/erasures", Right::ADMIN, of_usage::ERASE, |call| {
        usage::erasure::respond(call.handles, call.entities.caller, call.request).boxed()
    })
    .with(BodyUse::Parsed, WriteEffect::ChangesUnlessDryRun),
    awaited("/history", Right::ANY, of_history::LIST, |call| {
        async move {
            history::entries(&call.handles.ledger, call.entities, &call.request.query)
                .await
                .unwrap_or_else(reply::rejected)
        }
        .boxed()
    }),
    awaited("/history/restore", Right::ROUTING, of_history::RESTORE_TIME, |call| {
        going_back::respond(call.entities, WayBack::RestoreTime, call.request).boxed()
    })
    .with(BodyUse::Parsed, WriteEffect::ChangesUnlessDryRun),
    awaited("/history/{id}", Right::ANY, of_history::SHOW, |call| {
        let entities = call.entities;
        let id = &call.keys[0];
        let query = call.request.query;
        async move { history::entry(&call.handles.ledger, entities, id, &query).await.unwrap_or_else(reply::rejected) }
            .boxed()
    }),
    awaited("/history/{id}/restore", Right::ROUTING, of_history::RESTORE, |call| {
        going_back::respond(call.entities, WayBack::Restore(&call.keys[0]), call.request).boxed()
    })
    .with(BodyUse::Parsed, WriteEffect::ChangesUnlessDryRun),
    awaited("/history/{id}/revert", Right::ANY, of_history::REVERT, |call| {
        going_back::respond(call.entities, WayBack::Revert(&call.keys[0]), call.request).boxed()
    })
    .with(BodyUse::Parsed, WriteEffect::ChangesUnlessDryRun),
    awaited("/proxy-cache", Right::ROUTING, node::PURGE_CACHE, |call| {
        let EndpointCall { handles, entities, request, raw_body: (_, body), .. } = call;
        async move { cache_purges::respond(handles, entities.caller, &request.query, &body, entities.now_s).await }
            .boxed()
    })
    .with(BodyUse::Raw, WriteEffect::Changes),
    awaited("/metrics", Right::CLUSTER, &[node::METRICS], |call| {
        metrics::reply(call.node_info, call.handles, call.headers).boxed()
    }),
    direct("/openapi.json", Right::ANY, node::OPENAPI, description),
    direct("/robots.txt", Right::ANY, node::ROBOTS, |_| reply::text("User-agent: *\nDisallow: /")),
    awaited("/rollouts", Right::ANY, of_rollouts::COLLECTION, |call| rollout(call, RolloutPath::Collection)),
    awaited("/rollouts/{name}", Right::ANY, of_rollouts::SINGLE, |call| rollout(call, RolloutPath::Single)),
    awaited("/rollouts/{name}/abort", Right::ANY, of_rollouts::ABORT, |call| rollout(call, RolloutPath::Abort))
        .with(BodyUse::Raw, WriteEffect::Changes),
    awaited("/rollouts/{name}/commit", Right::ANY, of_rollouts::COMMIT, |call| rollout(call, RolloutPath::Commit))
        .with(BodyUse::Raw, WriteEffect::Changes),
    awaited("/rollouts/{name}/start", Right::ANY, of_rollouts::START, |call| rollout(call, RolloutPath::Start)),
    direct("/schemas/{name}", Right::ANY, configuration::KIND_SCHEMA, |call| {
        schemas::of_kind(call.key(), &call.handles.plugins)
    }),
    direct("/schemas/plugins/validate", Right::ANY, configuration::VALIDATE_PLUGIN, validate)
        .with(BodyUse::Parsed, WriteEffect::ChangesNothing),
    direct("/schemas/{db_entity_name}/validate", Right::ANY, configuration::VALIDATE, validate)
        .with(BodyUse::Parsed, WriteEffect::ChangesNothing),
    direct("/schemas/filters/{name}", Right::ANY, configuration::FILTER_SCHEMA, |call| {
        reply::message(StatusCode::NOT_FOUND, &format!("Filter '{}' not found", call.key()))
    }),
    direct("/schemas/plugins/{name}", Right::ANY, configuration::PLUGIN_SCHEMA, |call| {
        schemas::of_plugin(call.key(), &call.handles.plugins)
    }),
    direct("/schemas/vaults/{name}", Right::ANY, configuration::VAULT_SCHEMA, |call| schemas::of_vault(call.key())),
    awaited("/status", Right::ANY, &[node::STATUS], |call| {
        async move { info::status(call.handles, call.loader, &call.request.query).await }.boxed()
    }),
    direct("/status/dns", Right::ANY, &[node::DNS_STATUS], |_| info::status_dns()),
    direct("/tags", Right::CLUSTER, configuration::TAGS, all_tags),
    direct("/tags/{tags}", Right::CLUSTER, configuration::TAG, |call| {
        tags::list(&call.entities, Some(call.key()), &call.request)
    }),
    direct("/timers", Right::ANY, node::TIMERS, |_| reply::ok(&info::timers())),
    awaited("/usage", Right::ANY, of_usage::SHOW, |call| usage_of(call, ConsumptionAction::Show)),
    awaited("/usage/credit", Right::ANY, of_usage::CREDIT, |call| usage_of(call, ConsumptionAction::Credit)),
    awaited("/usage/credits", Right::USAGE, of_usage::CREDITS, credits),
    awaited("/usage/credits/{id}", Right::USAGE, of_usage::REVOKE, |call| {
        usage::credits::revoke(call.handles, call.entities.caller, &call.keys[0]).boxed()
    }),
    awaited("/usage/diagnosis", Right::ANY, of_usage::DIAGNOSE, |call| {
        usage::diagnosis::respond(call.handles, call.entities.caller, call.request).boxed()
    }),
    scoped_report("/usage/report", Right::ANY, usage_report::REPORT, |handles, caller, query| {
        usage::report::respond(handles, caller, query).boxed()
    }),
    awaited("/usage/reset", Right::USAGE, of_usage::RESET, |call| usage_of(call, ConsumptionAction::Reset)),
    scoped_report("/usage/statements", Right::ANY, usage_report::STATEMENTS, |handles, caller, query| {
        usage::report::statements::respond(handles, caller, query).boxed()
    }),
];

static OF_PLUGINS: LazyLock<Vec<FixedEndpoint>> = LazyLock::new(|| {
    let right = |path: &str| if path.starts_with("/proxy-cache") { Right::WHOLE } else { Right::ADMIN };
    let of =
        |&endpoint: &&'static PluginEndpoint| row(endpoint.path, right(endpoint.path), &[], Handler::Plugin(endpoint));
    bundled::ENDPOINTS.iter().map(of).collect()
});

/// An endpoint with a fixed path.
pub(crate) struct FixedEndpoint {
    /// A segment in braces matches any key.
    path: &'static str,
    pub right: Right,
    /// Empty for the endpoint of a plugin, which declares its methods itself.
    operations: PathOperations,
    handler: Handler,
    pub body: BodyUse,
    pub effect: WriteEffect,
}

/// What an endpoint needs of the body of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyUse {
    /// The arguments in JSON or a form.
    Parsed,
    /// The bytes, which it parses itself.
    Raw,
    /// The bytes of a declarative configuration, which may be YAML. The endpoint limits the memory that they take.
    Configuration,
}

/// What a request with another method than GET does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteEffect {
    Changes,
    /// It changes something, unless the request has `dry_run`.
    ChangesUnlessDryRun,
    ChangesNothing,
}

/// A request to an endpoint, and the parts of the node that handlers use.
pub(crate) struct EndpointCall<'a> {
    pub node_info: &'a Arc<NodeInfo>,
    pub handles: &'a AdminHandles,
    pub loader: &'a Arc<ConfigLoader>,
    pub entities: EntityApi<'a>,
    /// The keys in the path, one for each segment in braces.
    pub keys: &'a [PathKey<'a>],
    pub headers: &'a HeaderMap,
    /// Its body is empty unless the endpoint has `BodyUse::Parsed`.
    pub request: AdminRequest<'a>,
    pub raw_body: (MediaType, Bytes),
    /// Whether the node requires no token.
    pub is_open: bool,
}

enum Handler {
    Direct(DirectHandler),
    Awaited(AwaitedHandler),
    Report(ReportHandler),
    ScopedReport(ScopedHandler),
    Plugin(&'static PluginEndpoint),
}

type DirectHandler = fn(EndpointCall<'_>) -> Reply;
type AwaitedHandler = fn(EndpointCall<'_>) -> BoxFuture<'_, Reply>;
/// The handler of a report over all nodes.
type ReportHandler = for<'a> fn(&'a AdminHandles, &'a QueryArguments) -> BoxFuture<'a, ReplyResult>;
/// The handler of a report that shows a token with a scope only its part.
type ScopedHandler = for<'a> fn(&'a AdminHandles, &'a Caller, &'a QueryArguments) -> BoxFuture<'a, ReplyResult>;

impl FixedEndpoint {
    /// Returns the methods in alphabetical order, as in the header `Allow`.
    pub(crate) fn methods(&self) -> String {
        match self.handler {
            Handler::Direct(_) | Handler::Awaited(_) | Handler::Report(_) | Handler::ScopedReport(_) => {
                allowed_methods(self.operations)
            }
            Handler::Plugin(endpoint) => endpoint.methods.to_owned(),
        }
    }

    /// Whether the operation with this method needs only the right to read, although it is no GET.
    pub(crate) fn only_reads(&self, method: &Method) -> bool {
        self.operations.iter().any(|operation| operation.only_reads && operation.method == method.as_str())
    }

    pub(crate) async fn respond(&self, call: EndpointCall<'_>) -> Reply {
        match self.handler {
            Handler::Direct(handler) => handler(call),
            Handler::Awaited(handler) => handler(call).await,
            Handler::Report(handler) => {
                handler(call.handles, &call.request.query).await.unwrap_or_else(reply::rejected)
            }
            Handler::ScopedReport(handler) => {
                handler(call.handles, call.entities.caller, &call.request.query).await.unwrap_or_else(reply::rejected)
            }
            Handler::Plugin(endpoint) => {
                of_plugins::respond(endpoint, call.handles, call.keys, call.request, call.entities.now_s).await
            }
        }
    }

    /// Returns what the header `Tidegate-Rollout` means here. A new endpoint refuses it.
    pub(crate) fn rollout_use(&self) -> RolloutUse {
        match self.path.split('/').nth(1).unwrap_or_default() {
            "rollouts" => RolloutUse::Ignored,
            "" | "batch" | "default" | "endpoints" | "openapi.json" | "schemas" | "status" | "tags" => {
                RolloutUse::Honoured
            }
            _ if self.path == "/debug/match" => RolloutUse::Honoured,
            _ => RolloutUse::Refused,
        }
    }

    const fn with(mut self, body: BodyUse, effect: WriteEffect) -> Self {
        self.body = body;
        self.effect = effect;
        self
    }
}

impl EndpointCall<'_> {
    /// Returns the last key in the path.
    fn key(&self) -> &str {
        self.keys.last().map_or("", |key| key)
    }
}

/// Returns the rows of the table and the endpoints of plugins.
fn all() -> impl Iterator<Item = &'static FixedEndpoint> {
    TABLE.iter().chain(&*OF_PLUGINS)
}

/// Returns the path, the right and the operations of each endpoint that does not follow from the fields of a kind.
pub(crate) fn declared() -> impl Iterator<Item = (&'static str, Right, PathOperations)> {
    all().map(|endpoint| (endpoint.path, endpoint.right, endpoint.operations)).chain(kind_endpoints::declared())
}

/// Returns the endpoint of a request's path, and the keys in the path.
pub(crate) fn find(path: &str) -> Option<(&'static FixedEndpoint, Vec<PathKey<'_>>)> {
    let matching = |segments: Vec<_>| {
        all().find_map(|endpoint| {
            let pattern: Vec<&str> = endpoint.path.split('/').skip(1).collect();
            Some((endpoint, paths::keys(&pattern, &segments)?))
        })
    };
    matching(paths::segments(path)?).or_else(|| matching(paths::segments_in_workspace(path)?))
}

const fn row(path: &'static str, right: Right, operations: PathOperations, handler: Handler) -> FixedEndpoint {
    FixedEndpoint { path, right, operations, handler, body: BodyUse::Parsed, effect: WriteEffect::Changes }
}

const fn direct(path: &'static str, right: Right, operations: PathOperations, handler: DirectHandler) -> FixedEndpoint {
    row(path, right, operations, Handler::Direct(handler))
}

const fn awaited(
    path: &'static str,
    right: Right,
    operations: PathOperations,
    handler: AwaitedHandler,
) -> FixedEndpoint {
    row(path, right, operations, Handler::Awaited(handler))
}

const fn report(path: &'static str, right: Right, operations: PathOperations, handler: ReportHandler) -> FixedEndpoint {
    assert!(!right.admits_scopes, "a handler without the caller cannot apply a scope");
    row(path, right, operations, Handler::Report(handler))
}

const fn scoped_report(
    path: &'static str,
    right: Right,
    operations: PathOperations,
    handler: ScopedHandler,
) -> FixedEndpoint {
    row(path, right, operations, Handler::ScopedReport(handler))
}

fn root(call: EndpointCall<'_>) -> Reply {
    reply::ok(&call.node_info.root(call.handles))
}

fn endpoints(call: EndpointCall<'_>) -> Reply {
    let paths = declared().map(|(path, ..)| path).filter(|path| !path.starts_with(paths::WORKSPACE));
    reply::ok(&info::endpoints(paths, &call.handles.plugins))
}

fn description(call: EndpointCall<'_>) -> Reply {
    let generate = || Bytes::from(openapi::document(declared(), bundled::ENDPOINTS, &call.handles.plugins).to_string());
    reply::serialised(call.node_info.openapi.get_or_init(generate).clone())
}

fn validate(call: EndpointCall<'_>) -> Reply {
    let kind = call.keys.first().map_or("plugins", |kind| kind);
    let doc = call.request.body.into_doc();
    let identity = &call.entities.caller.identity;
    // The validation of such a plugin reads files and runs code, too.
    if let Some(reach) = reach::of_plugin(&doc).filter(|_| kind == "plugins" && !identity.has(Right::ADMIN, true)) {
        return reply::message(StatusCode::FORBIDDEN, &format!("the plugin {reach}, which needs the role admin"));
    }
    schemas::validate(kind, doc, &call.handles.plugins, call.entities.now_s)
}

fn explanation(call: EndpointCall<'_>) -> BoxFuture<'_, Reply> {
    let EndpointCall { handles, entities, request, raw_body: (_, body), .. } = call;
    Box::pin(async move {
        match request.method {
            Method::POST => explain::match_all(handles, entities.caller, &request.query, body).await,
            _ => explain::explain(handles, entities.caller, &request.query).await,
        }
    })
}

fn all_tags(call: EndpointCall<'_>) -> Reply {
    match call.request.method {
        Method::POST => tags::refuse_write(),
        _ => tags::list(&call.entities, None, &call.request),
    }
}

/// All entities are in memory, so there is no cache that could have an entry or be emptied.
fn cache(call: EndpointCall<'_>) -> Reply {
    if call.request.method == Method::DELETE { reply::empty(StatusCode::NO_CONTENT) } else { reply::not_found() }
}

fn set_log_level(call: EndpointCall<'_>) -> Reply {
    log_level::set(call.handles, call.key(), &call.request.query)
}

fn declarative(call: EndpointCall<'_>) -> BoxFuture<'_, Reply> {
    config::respond(call.loader, call.handles, call.entities.caller.author(), call.headers, call.request, call.raw_body)
        .boxed()
}

fn usage_of(call: EndpointCall<'_>, action: ConsumptionAction) -> BoxFuture<'_, Reply> {
    let consumer = call.keys.first().map(|key| &**key);
    usage::respond(call.handles, call.entities.caller, action, consumer, call.headers, call.request).boxed()
}

fn rollout(call: EndpointCall<'_>, path: RolloutPath) -> BoxFuture<'_, Reply> {
    let name = call.keys.first().map_or("", |key| &**key);
    rollouts::respond(call.handles, call.entities.caller, (path, name), call.request).boxed()
}

fn credits(call: EndpointCall<'_>) -> BoxFuture<'_, Reply> {
    usage::credit_list::respond(call.handles, call.keys.first().map(|key| &**key), call.request).boxed()
}

fn write_batch(call: EndpointCall<'_>) -> BoxFuture<'_, Reply> {
    let methods_of = |path: &str| find(path).map(|(endpoint, _)| endpoint.methods());
    Box::pin(async move {
        match batch::plan(call.entities, &call.raw_body.1, methods_of) {
            Ok(write) => call.entities.execute(write, call.request.query.is_on("dry_run")).await,
            Err(reply) => reply,
        }
    })
}
