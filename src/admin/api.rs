//! The Admin API as a function from a request to a response.
//!
//! Checks have the same order as in Kong: media type (415, even for unknown paths), path (404), method (405), query
//! arguments and body (400). After them the endpoint is executed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use serde_json::json;
use tidegate_core::clock::{unix_ms, unix_s};
use tokio::sync::Semaphore;

use crate::admin::endpoints::audit;
use crate::admin::endpoints::batch;
use crate::admin::endpoints::cluster;
use crate::admin::endpoints::config::ConfigLoader;
use crate::admin::endpoints::explain;
use crate::admin::endpoints::info;
use crate::admin::endpoints::info::NodeInfo;
use crate::admin::endpoints::kind_endpoints::{self, EndpointContext};
use crate::admin::endpoints::limits;
use crate::admin::endpoints::metrics;
use crate::admin::endpoints::proxy_cache;
use crate::admin::endpoints::schemas;
use crate::admin::endpoints::tags;
use crate::admin::endpoints::tail;
use crate::admin::endpoints::traffic;
use crate::admin::endpoints::wait_for_all::WaitForAll;
use crate::admin::entities::conditional::{self, RequestConditions};
use crate::admin::entities::planned_write::PlannedWrite;
use crate::admin::entities::{AdminRequest, EntityApi};
use crate::admin::handles::AdminHandles;
use crate::admin::message::body::{MediaType, ParsedBody};
use crate::admin::message::query::{self, QueryArguments};
use crate::admin::message::reply::{self, Reply};
use crate::admin::paths::{self, AdminEndpoint};
use crate::admin::server::service::{self, AdminHeaderOptions, AdminService, ClientIp};
use crate::admin::server::token::TokenAuth;
use crate::entity::catalog::draft::Draft;
use crate::pace;

/// The log levels of Kong, from the most to the least detailed.
const LOG_LEVELS: [&str; 8] = ["debug", "info", "notice", "warn", "error", "crit", "alert", "emerg"];

/// Default time in seconds after which a changed log level is reset, as in Kong.
const LOG_LEVEL_HOLD_S: f64 = 60.0;

/// Maximum time in seconds for which a changed log level is kept: one year. Longer times would overflow the timer.
const LOG_LEVEL_HOLD_MAX_S: f64 = 31_536_000.0;

/// Size in bytes above which bodies are parsed one at a time. Parsed JSON can take 30 times the memory of its text.
const LARGE_BODY_BYTES: usize = 256 * 1024;

/// The service behind the listeners of the Admin API.
pub(crate) struct AdminApi {
    pub node_info: Arc<NodeInfo>,
    pub handles: AdminHandles,
    pub auth: TokenAuth,
    pub header_options: AdminHeaderOptions,
    pub loader: Arc<ConfigLoader>,
    /// Has one permit, so that only one request with more than `LARGE_BODY_BYTES` is processed at a time.
    pub large_bodies: Semaphore,
}

impl AdminService for AdminApi {
    fn header_options(&self) -> &AdminHeaderOptions {
        &self.header_options
    }

    fn auth(&self) -> &TokenAuth {
        &self.auth
    }

    async fn answer(&self, request: Request<Bytes>) -> Reply {
        let (mut head, body) = request.into_parts();
        let client = head.extensions.get::<ClientIp>().map(|client| client.0);
        let path = head.uri.path().to_owned();
        let endpoint = paths::find(&path, &self.handles.plugins);
        let has_body = matches!(head.method, Method::POST | Method::PUT | Method::PATCH);
        let media = if has_body { MediaType::of(&head.headers, &body) } else { Some(MediaType::Nothing) };
        let media = match media {
            Some(MediaType::Yaml) if endpoint != Some(AdminEndpoint::Config) => return reply::unsupported_media_type(),
            Some(media) => media,
            None => return reply::unsupported_media_type(),
        };
        let Some(endpoint) = endpoint else { return reply::not_found() };
        if head.method == Method::OPTIONS {
            return service::options(endpoint.methods(), &head.headers);
        }
        if !endpoint.allows(&head.method) {
            return reply::method_not_allowed();
        }
        if head.method == Method::HEAD {
            head.method = Method::GET;
        }
        let is_write = head.method != Method::GET;
        if head.method == Method::PUT && !query::is_utf8(&path) {
            return reply::bad_request(&format!("the path {path} is not UTF-8: percent-encode the name as UTF-8"));
        }
        let Ok(query) = QueryArguments::parse(head.uri.query()) else {
            return reply::bad_request("Too many arguments");
        };
        let wait = match WaitForAll::parse(&query) {
            Ok(wait) => wait.filter(|_| is_write),
            Err(text) if is_write => return reply::bad_request(&text),
            Err(_) => None,
        };
        let is_dry_run = is_write && query.is_on("dry_run");
        if is_dry_run && !can_be_tried_out(&endpoint) {
            return reply::bad_request("dry_run is not available for this path: nothing was done");
        }
        let conditions = RequestConditions::parse(&head.headers);
        let is_audited = is_write && !is_dry_run && !matches!(endpoint, AdminEndpoint::Validate(_));
        let (method, mut fields) = (head.method.clone(), Vec::new());
        let is_large = body.len() > LARGE_BODY_BYTES && endpoint != AdminEndpoint::Config;
        let permit = if is_large { self.large_bodies.acquire().await.ok() } else { None };
        let reply = match &endpoint {
            AdminEndpoint::Metrics => metrics::reply(&self.node_info, &self.handles, &head.headers),
            AdminEndpoint::Config => self.config(&head, media, &query, body).await,
            AdminEndpoint::Batch => match batch::plan(self.entities(), &body) {
                Ok(write) => self.execute(write, is_dry_run).await,
                Err(reply) => reply,
            },
            endpoint => match ParsedBody::read(media, &head.headers, body).await {
                Ok(body) => {
                    if is_audited {
                        fields = body.field_names();
                    }
                    let request = AdminRequest { method: head.method, path: &path, query, body };
                    if is_write && kind_endpoints::writes_entities(endpoint) {
                        self.write(endpoint, request, &conditions, is_dry_run).await
                    } else if *endpoint == AdminEndpoint::LeaveCluster {
                        cluster::leave(&self.handles, &head.headers, &request.body.into_doc())
                    } else {
                        self.read(endpoint, request, &conditions).await
                    }
                }
                Err(error) => error.reply(),
            },
        };
        drop(permit);
        if is_audited {
            let queries = &self.handles.queries;
            let received = (queries.node_id.as_str(), client, unix_ms());
            if let Some(entry) = audit::entry(received, (&method, &path), &endpoint, fields, &reply) {
                queries.audit.add(entry);
            }
        }
        match wait {
            Some(wait) => wait.hold(reply, &self.handles).await,
            None => reply,
        }
    }
}

impl AdminApi {
    /// Executes a request that writes entities, if its `If-Match` and `If-None-Match` conditions are met.
    async fn write(
        &self,
        endpoint: &AdminEndpoint<'_>,
        request: AdminRequest<'_>,
        conditions: &RequestConditions,
        is_dry_run: bool,
    ) -> Reply {
        let method = request.method.clone();
        let write = match kind_endpoints::plan_write(endpoint, self.entities(), request) {
            Ok(write) => write,
            Err(reply) => return with_request_id(endpoint, reply),
        };
        let guarded: PlannedWrite<'_> = Box::new(move |draft| match conditions.check(&method, endpoint, draft) {
            Some(refusal) => Ok(refusal),
            None => write(draft),
        });
        with_request_id(endpoint, self.execute(guarded, is_dry_run).await)
    }

    /// Commits a write, or executes it without storing anything for `?dry_run=1`.
    async fn execute(&self, write: PlannedWrite<'_>, is_dry_run: bool) -> Reply {
        let entities = self.entities();
        if is_dry_run { reply::with_dry_run(entities.try_out(write)) } else { entities.commit(write).await }
    }

    /// Responds to a request that does not write entities. Adds the `ETag` of the shown entity or collection.
    async fn read(
        &self,
        endpoint: &AdminEndpoint<'_>,
        request: AdminRequest<'_>,
        conditions: &RequestConditions,
    ) -> Reply {
        if request.method != Method::GET {
            return self.respond(endpoint, request).await;
        }
        // The tag is determined before the response, so it never belongs to a later state than the response shows.
        let (refusal, tag) = self.handles.ledger.read(|catalog| {
            let draft = Draft::new(catalog, unix_s());
            (conditions.check(&Method::GET, endpoint, &draft), conditional::current_tag(endpoint, &draft))
        });
        if let Some(refusal) = refusal {
            return refusal;
        }
        let reply = with_request_id(endpoint, self.respond(endpoint, request).await);
        match tag.filter(|_| reply.status() == StatusCode::OK) {
            Some(tag) => conditional::with_tag(reply, &tag),
            None => reply,
        }
    }

    async fn respond(&self, endpoint: &AdminEndpoint<'_>, request: AdminRequest<'_>) -> Reply {
        let entities = self.entities();
        match endpoint {
            AdminEndpoint::Collection(kind) => entities.collection(*kind, &request),
            AdminEndpoint::Single(kind, key) => entities.single(*kind, key),
            AdminEndpoint::Children(nested) => entities.children(nested, &request),
            AdminEndpoint::Child(nested, key) => entities.child(nested, key),
            AdminEndpoint::Parent { child, key, field, parent } => entities.parent(*child, key, field, *parent),
            AdminEndpoint::SetLogLevel(level) => self.set_log_level(level, &request.query),
            AdminEndpoint::Validate(kind) => {
                schemas::validate(kind, request.body.into_doc(), &self.handles.plugins, unix_s())
            }
            AdminEndpoint::Extra(endpoint, keys) => {
                let context = EndpointContext { node_id: self.node_info.node_uuid(), cluster: &*self.handles.cluster };
                kind_endpoints::respond(endpoint.name, keys, &entities, &context, request).await
            }
            AdminEndpoint::Traffic => traffic::show(&self.handles, &request.query).await,
            AdminEndpoint::Tail => tail::follow(&self.handles, &request.query),
            AdminEndpoint::Audit => audit::show(&self.handles, &request.query).await,
            AdminEndpoint::Explain => explain::explain(&self.handles, &request.query).await,
            AdminEndpoint::Conflicts => cluster::conflicts(&self.handles).await,
            AdminEndpoint::ResponseCache => proxy_cache::clear(&self.handles, unix_s()).await,
            AdminEndpoint::StoredResponse { plugin, key } => {
                proxy_cache::entry(&self.handles, (plugin.as_deref(), key), &request.method, unix_s()).await
            }
            AdminEndpoint::Tags if request.method == Method::POST => tags::refuse_write(),
            AdminEndpoint::Tags => tags::list(&self.handles.ledger, None, &request),
            AdminEndpoint::Tag(tag) => tags::list(&self.handles.ledger, Some(tag), &request),
            endpoint => self.show(endpoint, &request),
        }
    }

    /// Responds to requests for endpoints that only read, and to `DELETE /cache`.
    fn show(&self, endpoint: &AdminEndpoint<'_>, request: &AdminRequest<'_>) -> Reply {
        let plugins = &self.handles.plugins;
        match endpoint {
            AdminEndpoint::Root => reply::ok(&self.node_info.root(&self.handles)),
            AdminEndpoint::Robots => reply::text("User-agent: *\nDisallow: /"),
            AdminEndpoint::Status => self.status(&request.query),
            AdminEndpoint::StatusDns => info::status_dns(),
            AdminEndpoint::Endpoints => reply::ok(&info::endpoints(plugins)),
            AdminEndpoint::Timers => reply::ok(&info::timers()),
            AdminEndpoint::Schema(name) => schemas::of_kind(name, plugins),
            AdminEndpoint::PluginSchema(name) => schemas::of_plugin(name, plugins),
            AdminEndpoint::VaultSchema(name) => schemas::of_vault(name),
            AdminEndpoint::FilterSchema(name) => {
                reply::message(StatusCode::NOT_FOUND, &format!("Filter '{name}' not found"))
            }
            AdminEndpoint::DefaultWorkspace => reply::ok(&json!({ "name": "default" })),
            AdminEndpoint::LogLevel => {
                reply::message(StatusCode::OK, &format!("log level: {}", self.handles.log_level.current()))
            }
            // All entities are in memory, so there is no cache that could be emptied.
            AdminEndpoint::Cache | AdminEndpoint::CacheEntry if request.method == Method::DELETE => {
                reply::empty(StatusCode::NO_CONTENT)
            }
            AdminEndpoint::Cluster => cluster::show(&self.handles),
            AdminEndpoint::ClusterLimits => limits::list(&self.handles, &request.query, true),
            AdminEndpoint::ClusteringStatus => cluster::status(&self.handles, unix_s()),
            AdminEndpoint::DataPlanes => cluster::data_planes(&self.handles, request, unix_s()),
            _ => reply::not_found(),
        }
    }

    /// Returns the implementation of all endpoints for entities, with the current time.
    fn entities(&self) -> EntityApi<'_> {
        EntityApi {
            ledger: &self.handles.ledger,
            live: &self.handles.live,
            plugins: &self.handles.plugins,
            now_s: unix_s(),
        }
    }

    fn status(&self, query: &QueryArguments) -> Reply {
        info::status(&self.handles, &self.loader, query)
    }

    /// Handles `/config`, which exists only if the node has no database.
    async fn config(
        &self,
        head: &http::request::Parts,
        media: MediaType,
        query: &QueryArguments,
        body: Bytes,
    ) -> Reply {
        if self.handles.ledger.store().writable() {
            return reply::bad_request("this endpoint is only available when Kong is configured to not use a database");
        }
        if head.method == Method::GET {
            return self.loader.export(&self.handles);
        }
        let (loader, handles) = (self.loader.clone(), self.handles.clone());
        let (headers, query) = (head.headers.clone(), query.clone());
        let load = async move { loader.load(&handles, media, &headers, &query, body, unix_s()).await };
        pace::run_async_in_background(load).await.unwrap_or_else(|panic| reply::unexpected(&panic))
    }

    fn set_log_level(&self, level: &str, query: &QueryArguments) -> Reply {
        if !self.handles.ledger.store().writable() {
            let text = "cannot change log level when not using a database";
            return reply::message(StatusCode::METHOD_NOT_ALLOWED, text);
        }
        if !LOG_LEVELS.contains(&level) {
            return reply::bad_request(&format!("unknown log level: {level}"));
        }
        let hold_s = query.first("timeout").map_or(Some(LOG_LEVEL_HOLD_S), |text| text.parse::<f64>().ok());
        let Some(hold_s) = hold_s.filter(|hold_s| *hold_s >= 0.0) else {
            return reply::bad_request("timeout must be greater than or equal to 0");
        };
        if self.handles.log_level.current() == level {
            return reply::message(StatusCode::OK, &format!("log level is already {level}"));
        }
        self.handles.log_level.set(level, Duration::from_secs_f64(hold_s.min(LOG_LEVEL_HOLD_MAX_S)));
        reply::message(StatusCode::OK, "log level changed")
    }
}

/// Whether `?dry_run=1` has an effect on writes to an endpoint.
fn can_be_tried_out(endpoint: &AdminEndpoint<'_>) -> bool {
    let changes_nothing = matches!(endpoint, AdminEndpoint::Validate(_));
    let has_dry_run = matches!(endpoint, AdminEndpoint::Config | AdminEndpoint::Batch);
    changes_nothing || has_dry_run || kind_endpoints::writes_entities(endpoint)
}

/// Adds a request id to a 404 for `/consumers/{consumer}/acls/{group}`. Kong's endpoint for ACLs reports this error in
/// the format that its proxy uses.
fn with_request_id(endpoint: &AdminEndpoint<'_>, reply: Reply) -> Reply {
    match endpoint {
        AdminEndpoint::Child(nested, _)
            if reply.status() == StatusCode::NOT_FOUND
                && nested.child.nested_key.is_some()
                && nested.child.path.is_some() =>
        {
            reply::not_found_with_request_id()
        }
        _ => reply,
    }
}
