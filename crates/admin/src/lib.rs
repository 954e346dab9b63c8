//! The Admin API, the console and the status listener.
//!
//! A request passes three layers: `tidegate_admin_http` reads it and adds the headers that all responses have, `access`
//! checks its token, and `api` (Admin API) or `status` (status listener) computes the response. Only the first
//! layer uses sockets, so tests call the other layers directly. A web framework would add a second server stack for
//! a small table of fixed paths.

mod access;
pub mod answers;
mod api;
mod background;
mod caller;
mod compat;
mod condition_fields;
pub mod config_file;
mod console;
mod contract;
mod customer_name;
pub mod endpoints;
mod entities;
pub mod handles;
mod history;
mod kept_failures;
mod long_reply;
mod negotiation;
pub mod node_status;
mod openapi;
mod paths;
pub mod readiness;
mod request_feed;
pub mod rollouts;
pub mod status;
mod team;
mod tokens;

// Paths of earlier releases.
#[doc(hidden)]
pub use crate::handles::{audit_log, node_queries};

#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use rustls::server::danger::ClientCertVerifier;
use tidegate_admin_http::server::cross_site::SitePolicy;
pub use tidegate_admin_http::server::cross_site::web_origin;
use tidegate_admin_http::server::memory::MemoryBudget;
use tidegate_admin_http::server::service::AdminHeaderOptions;
use tidegate_admin_http::server::unsent_responses::UnsentResponses;
use tidegate_admin_http::server::{ConnectionLimits, ServerContext, ServerShutdown, listen};
use tidegate_core::listen::access_log::AccessLog;
use tidegate_core::listen::bind::ListenAddress;
use tidegate_core::listen::tls::Certificates;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tokio::sync::Semaphore;

use crate::access::identity::NamedTokens;
use crate::access::token_auth::TokenAuth;
use crate::api::AdminApi;
use crate::config_file::ConfigFileLoader;
use crate::console::listeners::{ApiListener, ConsoleListener};
use crate::console::service::Console;
use crate::endpoints::config::ConfigLoader;
use crate::endpoints::info::NodeInfo;
pub use crate::handles::{AdminHandles, LogLevel};
use crate::readiness::Readiness;
use crate::status::StatusApi;

/// Maximum size of a request body on the status listener, in bytes. Its longest body is `{"status":"draining"}`.
const STATUS_BODY_BYTES: usize = 4096;

/// Minimum memory for the heads and bodies of the requests to a listener in bytes, and for the responses that clients
/// have not read yet. The Admin API's budgets also have room for four request bodies of the maximum size.
const BUDGET_BYTES_MIN: usize = 32 << 20;

/// Configuration of the Admin API and of the status listener, derived from the settings.
pub struct AdminOptions {
    pub admin_listen: Vec<ListenAddress>,
    pub status_listen: Vec<ListenAddress>,
    pub admin_certificates: Option<Arc<Certificates>>,
    pub status_certificates: Option<Arc<Certificates>>,
    /// Verifies the certificates of clients on the TLS listeners of the Admin API. `None`: clients need no certificate.
    pub admin_clients: Option<Arc<dyn ClientCertVerifier>>,
    pub admin_access_log: AccessLog,
    pub status_access_log: AccessLog,
    /// Token that requests must send in `Kong-Admin-Token` or `Authorization: Bearer`. `None`: no token is required,
    /// unless `token_readonly` is set.
    pub token: Option<String>,
    /// Token that permits only GET, HEAD and OPTIONS.
    pub token_readonly: Option<String>,
    /// Whether responses have the header `Server`.
    pub server_header: bool,
    /// Whether responses have the header `X-Kong-Admin-Latency`.
    pub latency_header: bool,
    /// Maximum size of a request body in bytes; larger ones get status 413.
    pub max_body_size: usize,
    /// Origins in `admin_gui_url`, as returned by [`web_origin`]. Only their pages may use the Admin API in a browser.
    pub gui_origins: Vec<String>,
    /// Names that `Host` can have on loopback listeners, in addition to `localhost` and `hostname`.
    pub hosts: Vec<String>,
    /// All settings with secrets masked, for the JSON field `configuration` of `GET /`.
    pub configuration: serde_json::Value,
    pub node_id: String,
    pub hostname: String,
    /// Warnings about the settings, for the JSON field `warnings` of `GET /`.
    pub warnings: Vec<String>,
}

/// Configuration of the listeners that serve only the console.
pub struct ConsoleOptions {
    pub listen: Vec<ListenAddress>,
    pub certificates: Option<Arc<Certificates>>,
    pub access_log: AccessLog,
}

/// The running listeners of the Admin API, of the console and of the status API.
pub struct Admin {
    /// Bound addresses of the Admin API.
    admin: Vec<SocketAddr>,
    /// Bound addresses of the status listener.
    status: Vec<SocketAddr>,
    pub readiness: Arc<Readiness>,
    pub file_loader: ConfigFileLoader,
    stop: ServerShutdown,
}

impl Admin {
    /// Binds the listeners and serves them on the current tokio runtime.
    pub fn start_with(options: AdminOptions, gui: ConsoleOptions, handles: AdminHandles) -> io::Result<Self> {
        let stop = ServerShutdown::default();
        endpoints::of_custom_plugins::warn_of_taken_paths();
        let (console, status) = services(&options, handles);
        let file_loader = ConfigFileLoader::new(status.loader.clone(), status.handles.clone());
        let is_api_guarded = options.admin_listen.is_empty() || options.admin_clients.is_some();
        let admin = server(ApiListener(console.clone()), &options.admin_access_log, options.max_body_size);
        let console = server(ConsoleListener { console, is_api_guarded }, &gui.access_log, options.max_body_size);
        let status = server(status, &options.status_access_log, STATUS_BODY_BYTES);
        let on_admin = |address| {
            listen(address, options.admin_certificates.as_ref(), options.admin_clients.as_ref(), &admin, &stop)
        };
        let on_status = |address| listen(address, options.status_certificates.as_ref(), None, &status, &stop);
        let on_console =
            |address| listen(address, gui.certificates.as_ref(), options.admin_clients.as_ref(), &console, &stop);
        let bound = |addresses: io::Result<Vec<_>>| addresses.inspect_err(|_| stop.token.cancel());
        bound(gui.listen.iter().map(on_console).collect())?;
        Ok(Self {
            admin: bound(options.admin_listen.iter().map(on_admin).collect())?,
            status: bound(options.status_listen.iter().map(on_status).collect())?,
            readiness: status.service.readiness.clone(),
            file_loader,
            stop: stop.clone(),
        })
    }

    /// Returns the bound addresses of the Admin API, in the order of `AdminOptions::admin_listen`.
    pub fn admin_addresses(&self) -> &[SocketAddr] {
        &self.admin
    }

    /// Returns the bound addresses of the status listener, in the order of `AdminOptions::status_listen`.
    pub fn status_addresses(&self) -> &[SocketAddr] {
        &self.status
    }

    /// Stops accepting connections and waits up to `limit` for requests in progress. Requests that take longer are
    /// aborted when the runtime shuts down.
    pub async fn drain(self, limit: Duration) {
        self.stop.token.cancel();
        self.stop.tasks.close();
        if tokio::time::timeout(limit, self.stop.tasks.wait()).await.is_err() {
            tracing::warn!(
                limit_s = limit.as_secs(),
                "Admin API: requests were still running after the time limit and are aborted"
            );
        }
    }
}

fn node_info(options: &AdminOptions) -> NodeInfo {
    let beyond_loopback = options.admin_listen.iter().any(|address| !address.socket.ip().is_loopback());
    NodeInfo {
        node_id: options.node_id.clone(),
        hostname: options.hostname.clone(),
        configuration: options.configuration.clone(),
        warnings: options.warnings.clone(),
        exposed: beyond_loopback && options.token.is_none() && options.token_readonly.is_none(),
        logs: vec![options.admin_access_log.clone(), options.status_access_log.clone()],
        cached_plugins: Mutex::default(),
        openapi: OnceLock::new(),
    }
}

/// Returns the console, which contains the Admin API, and the service of the status listener.
fn services(options: &AdminOptions, handles: AdminHandles) -> (Arc<Console>, StatusApi) {
    let node_info = Arc::new(node_info(options));
    let loader = Arc::new(ConfigLoader::default());
    let api = Arc::new_cyclic(|this| AdminApi {
        this: this.clone(),
        node_info: node_info.clone(),
        handles: handles.clone(),
        auth: auth(options, &handles),
        header_options: header_options(options, true),
        loader: loader.clone(),
        large_bodies: Semaphore::new(1),
    });
    let console = Arc::new(Console::new(api, options.token.as_deref(), options.token_readonly.as_deref()));
    let status = StatusApi {
        admin_auth: auth(options, &handles),
        readiness: Arc::default(),
        node_info,
        handles,
        loader,
        header_options: header_options(options, false),
        console: console.clone(),
        is_private: options.status_listen.iter().all(|address| address.socket.ip().to_canonical().is_loopback()),
    };
    (console, status)
}

fn server<S>(service: S, access_log: &AccessLog, max_body_size: usize) -> Arc<ServerContext<S>> {
    let budget_bytes = max_body_size.saturating_mul(4).max(BUDGET_BYTES_MIN);
    Arc::new(ServerContext {
        service,
        access_log: access_log.clone(),
        max_body_size,
        memory: MemoryBudget::new(budget_bytes),
        responses: UnsentResponses::new(budget_bytes),
        limits: ConnectionLimits::default(),
    })
}

fn auth(options: &AdminOptions, handles: &AdminHandles) -> TokenAuth {
    let is_read_only = options.token.is_none() && options.token_readonly.is_some();
    let named = NamedTokens { ledger: handles.ledger.clone(), live: handles.live.clone(), is_read_only };
    TokenAuth::new(options.token.as_deref(), options.token_readonly.as_deref(), named)
}

fn header_options(options: &AdminOptions, credentials: bool) -> AdminHeaderOptions {
    let gui_origins = options.gui_origins.iter().filter_map(|origin| utf8_value(origin).ok()).collect();
    let hosts = options.hosts.iter().chain([&options.hostname]).cloned().collect();
    AdminHeaderOptions {
        server_header: options.server_header,
        latency_header: options.latency_header,
        credentials,
        sites: SitePolicy { gui_origins, hosts },
    }
}
