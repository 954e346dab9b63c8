//! The status listener: health, readiness and metrics for orchestrators, on a separate address.
//!
//! A node is ready as soon as it has a snapshot to serve requests with. Kong is not ready while its database is
//! unreachable. Tidegate serves requests without the database, so removing such nodes from a load balancer would turn a
//! database outage into an outage of the gateway. Reading requires no token, except for the identifiers in
//! `/cluster/limits` if other machines can connect. Starting and ending a drain require the token of the Admin API, if
//! there is one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::request::Parts;
use http::{HeaderMap, Method, Request, StatusCode};
use tidegate_access::right::Right;
use tidegate_admin_http::body::{MediaType, ParsedBody};
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::server::service::{self, AdminHeaderOptions, AdminService};
use tidegate_base::clock;
use tidegate_base::lock::Lock;

use crate::access::token_auth::TokenAuth;
use crate::console::service::Console;
use crate::contract;
use crate::contract::operation::{ApiOperation, allowed_methods};
use crate::endpoints::cluster;
use crate::endpoints::config::ConfigLoader;
use crate::endpoints::info;
use crate::endpoints::info::NodeInfo;
use crate::endpoints::limits;
use crate::endpoints::metrics;
use crate::handles::AdminHandles;
use crate::readiness::Readiness;

/// One row for each method of each path. The dispatch, the header `Allow` and the reference page follow from it.
pub(super) static TABLE: &[StatusRow] = &[
    awaited("/status", contract::node::STATUS, |api, query, _| info::status(&api.handles, &api.loader, query).boxed()),
    read("/status/ready", contract::node::READINESS, |api, _, _| api.readiness()),
    StatusRow {
        path: "/status/ready",
        operation: contract::node::DRAIN,
        handler: StatusHandler::Write(Right::ADMIN, |api, headers, body| api.set_draining(headers, body).boxed()),
    },
    read("/status/dns", contract::node::DNS_STATUS, |_, _, _| info::status_dns()),
    awaited("/metrics", contract::node::METRICS, |api, _, headers| {
        metrics::reply(&api.node_info, &api.handles, headers).boxed()
    }),
    read("/cluster", contract::cluster::SHOW, |api, _, _| cluster::show(&api.handles)),
    awaited("/cluster/check", contract::cluster::CHECK, |api, _, _| cluster::check(&api.handles).boxed()),
    awaited("/cluster/limits", contract::cluster::LIMITS, |api, query, headers| api.limits(query, headers).boxed()),
];

/// One method of one path of the status listener.
pub(super) struct StatusRow {
    pub path: &'static str,
    pub operation: ApiOperation<'static>,
    handler: StatusHandler,
}

enum StatusHandler {
    Read(ReadHandler),
    Awaited(AwaitedHandler),
    Write(Right, for<'a> fn(&'a StatusApi, &'a HeaderMap, Bytes) -> BoxFuture<'a, Reply>),
}

type ReadHandler = fn(&StatusApi, &QueryArguments, &HeaderMap) -> Reply;
type AwaitedHandler = for<'a> fn(&'a StatusApi, &'a QueryArguments, &'a HeaderMap) -> BoxFuture<'a, Reply>;

const fn read(path: &'static str, operation: ApiOperation<'static>, show: ReadHandler) -> StatusRow {
    StatusRow { path, operation, handler: StatusHandler::Read(show) }
}

const fn awaited(path: &'static str, operation: ApiOperation<'static>, show: AwaitedHandler) -> StatusRow {
    StatusRow { path, operation, handler: StatusHandler::Awaited(show) }
}

/// The service behind the status listener.
pub(crate) struct StatusApi {
    pub node_info: Arc<NodeInfo>,
    pub handles: AdminHandles,
    pub readiness: Arc<Readiness>,
    pub loader: Arc<ConfigLoader>,
    pub header_options: AdminHeaderOptions,
    /// Shows `/cluster` to browsers.
    pub console: Arc<Console>,
    /// The tokens of the Admin API. They authorize `POST /status/ready`, and reading identifiers.
    pub admin_auth: TokenAuth,
    /// Whether only this machine can connect, because all listeners have loopback addresses.
    pub is_private: bool,
}

/// Why a node without a database is not ready while it has no entities.
pub const EMPTY_CONFIGURATION: &str = "no configuration available (empty configuration present)";

impl AdminService for StatusApi {
    fn header_options(&self) -> &AdminHeaderOptions {
        &self.header_options
    }

    /// Asks for no token, because health checks send none.
    fn rejection(&self, head: &Parts, is_loopback: bool) -> Option<Reply> {
        self.header_options.sites.rejection(head, is_loopback)
    }

    async fn answer(&self, request: Request<Bytes>) -> Reply {
        let (head, body) = request.into_parts();
        let path = head.uri.path();
        let path = if path.len() > 1 { path.strip_suffix('/').unwrap_or(path) } else { path };
        if let Some(page) = self.console.status_page(path, &head).await {
            return page;
        }
        let rows = || TABLE.iter().filter(|row| row.path == path);
        if rows().next().is_none() {
            return reply::not_found();
        }
        if head.method == Method::OPTIONS {
            return service::options(&allowed_methods(rows().map(|row| &row.operation)), &head.headers);
        }
        let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() };
        let Some(row) = rows().find(|row| row.operation.method == method) else { return reply::method_not_allowed() };
        match (&row.handler, QueryArguments::parse(head.uri.query())) {
            (StatusHandler::Read(show), Ok(query)) => show(self, &query, &head.headers),
            (StatusHandler::Awaited(show), Ok(query)) => show(self, &query, &head.headers).await,
            (StatusHandler::Read(_) | StatusHandler::Awaited(_), Err(_)) => reply::bad_request("Too many arguments"),
            (&StatusHandler::Write(right, change), _) => {
                match self.admin_auth.identify(&head.headers).and_then(|identity| identity.require(right, true)) {
                    Ok(()) => change(self, &head.headers, body).await,
                    Err(refusal) => refusal,
                }
            }
        }
    }
}

impl StatusApi {
    /// Clients on other machines see the consumers and addresses of counters only if they send a token.
    async fn limits(&self, query: &QueryArguments, headers: &HeaderMap) -> Reply {
        limits::list(&self.handles, query, self.is_private || self.admin_auth.accepts_token(headers, Right::USAGE))
            .await
    }

    fn readiness(&self) -> Reply {
        match self.not_ready_reason() {
            Some(why) => reply::message(StatusCode::SERVICE_UNAVAILABLE, &why),
            None => reply::message(StatusCode::OK, "ready"),
        }
    }

    /// Returns the reason why the node is not ready, in Kong's words if Kong has the reason; `None` if it is ready.
    fn not_ready_reason(&self) -> Option<String> {
        let declarative = !self.handles.ledger.store().writable();
        if self.handles.draining.is_cancelled() || self.readiness.is_drain_requested.load(Ordering::Relaxed) {
            return Some("draining".to_owned());
        }
        if self.handles.live.wake_gate.is_closed(clock::now()) {
            return Some("catching up after a suspension".to_owned());
        }
        // Read first: the obstacle is set before the proxy opens.
        let is_proxy_open = self.handles.is_proxy_open.load(Ordering::Acquire);
        if let Some(obstacle) = self.readiness.join_obstacle.locked().clone() {
            return Some(obstacle);
        }
        let reason = match is_proxy_open {
            _ if declarative && self.loader.is_empty(&self.handles.ledger) => EMPTY_CONFIGURATION,
            true => return None,
            false if declarative => "no configuration available (configuration hash is not initialized)",
            false => "router builds not yet complete",
        };
        Some(reason.to_owned())
    }

    /// `POST /status/ready` with `{"status":"draining"}`: the node reports that it is not ready, so that load balancers
    /// stop sending requests. It continues to serve. `{"status":"ready"}` ends that, unless the node stops.
    async fn set_draining(&self, headers: &HeaderMap, body: Bytes) -> Reply {
        let Some(media) = MediaType::of(headers, &body) else { return reply::unsupported_media_type() };
        let requested = match ParsedBody::read(media, headers, body).await {
            Ok(input) => input.into_doc(),
            Err(error) => return error.reply(),
        };
        let is_requested = match requested.get("status").and_then(|status| status.as_str()) {
            Some("draining") => true,
            Some("ready") => false,
            _ => return reply::bad_request("status must be \"draining\" or \"ready\""),
        };
        if !is_requested && (self.handles.draining.is_cancelled() || self.handles.leave.is_cancelled()) {
            return reply::message(StatusCode::CONFLICT, "cannot end the drain: the node is stopping; start it again");
        }
        let event = if is_requested { "draining" } else { "the drain has ended" };
        tracing::info!("{event}: requested by POST /status/ready");
        self.readiness.is_drain_requested.store(is_requested, Ordering::Relaxed);
        self.handles.cluster.set_drain_requested(is_requested);
        reply::empty(StatusCode::NO_CONTENT)
    }
}
