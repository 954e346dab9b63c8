//! Settings of the node as a whole: identity, workers, plugins, drain and logs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::memory::MemoryShare;
use tidegate_core::listen::access_log::variable::DeclaredVariables;
use tidegate_core::listen::access_log::{LogFormat, LogTarget};
use tidegate_core::plugin::tools::lua_policy::{LuaPolicy, UntrustedLua};
use tidegate_core::plugin::trace::sampling::TraceSettings;
use tidegate_core::router::flavor::{RouteOrder, RouterFlavor};
use tidegate_entity::Kind;
use tidegate_entity::history::retention::HistoryLimits;
use tidegate_entity::kind::plugin_declaration::{Plugins, UnsupportedPlugins};
use tidegate_entity::kinds::route;
use tidegate_entity::secrets::Secrets;
use tidegate_entity::syntax::key_hint;
use tidegate_plugins::installed;
use tidegate_plugins::traffic::quota::webhook::NotifyReview;

use crate::settings::log_target;
use crate::settings::reader::{SettingsReader, size};
use crate::settings::stream_ports::StreamPorts;
use crate::settings::tracing::{TraceReview, trace_settings};

/// Memory in bytes for each counter of the capacity: 140 in the table, 130 for the hot counters and the totals of peers,
/// and 60 for each of 12 totals in the count book. A total takes 16 bytes, but a comparison with the database holds the
/// book, the decoded rows and their merge at once.
pub(crate) const COUNTER_BYTES: usize = 992;

/// Settings of the node.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// Directory of all files that the node writes.
    pub prefix: PathBuf,
    /// Id of the node. `None`: a UUID that is stored under `prefix`.
    pub id: Option<String>,
    pub region: String,
    /// Number of worker threads of the proxy.
    pub workers: usize,
    /// Names of the enabled plugins. `None`: all bundled plugins, and the custom ones.
    pub plugins: Option<Vec<String>>,
    pub(super) stream_ports: Arc<StreamPorts>,
    /// `ClusterSettings::describes_cluster`.
    pub(super) is_in_cluster: bool,
    /// The beginning of generated API keys.
    pub(super) api_key_prefix: String,
    /// What happens to enabled plugins that this version cannot run.
    pub unsupported_plugins: UnsupportedPlugins,
    pub router_flavor: RouterFlavor,
    /// `Traditional` for the flavor `traditional`, whose `router_flavor` is `TraditionalCompatible`.
    pub(crate) route_order: RouteOrder,
    pub drain: DrainSettings,
    /// Maximum number of rate limit counters, one per limited subject and period. Each takes about 150 bytes; strict
    /// limits take more.
    pub limit_counters_max: usize,
    /// Whether `limit_counters_max` is not set, so that the memory budget may lower it.
    pub(crate) has_default_counters: bool,
    /// Number of days for which usage is kept.
    pub(crate) usage_retention_days: u32,
    /// Maximum number of bytes of the usage files, with PostgreSQL. `None`: it depends on the size of the disk.
    pub(crate) usage_len_max: Option<u64>,
    pub(crate) history: HistoryLimits,
    /// Maximum number of deleted entities that the embedded store keeps a record of.
    pub(crate) tombstones_max: usize,
    /// Whether connections to far services are opened in advance.
    pub(crate) warms_connections: bool,
    /// Whether clients take turns while a worker lacks CPU time.
    pub(crate) sheds_for_cpu: bool,
    /// What Lua code in plugin configs can use.
    pub lua: Arc<LuaPolicy>,
    pub traces: TraceSettings,
    /// Resolves references to secrets in the configuration, which are environment variables.
    pub secrets: Arc<Secrets>,
}

/// Times for stopping the node.
#[derive(Clone, Copy, Debug)]
pub struct DrainSettings {
    /// Time for which the node accepts new requests after it began to report that it drains. Load balancers need this
    /// time to notice; Fly's proxy takes some seconds.
    pub delay: Duration,
    /// Time limit after `delay` for running requests to complete.
    pub timeout: Duration,
}

/// Log level, format and targets.
#[derive(Clone, Debug)]
pub struct LogSettings {
    /// One of Kong's log levels.
    pub level: String,
    pub json: bool,
    pub error: LogTarget,
    pub proxy_access: LogTarget,
    /// Format of the proxy's access log.
    pub proxy_format: LogFormat,
    pub admin_access: LogTarget,
    pub status_access: LogTarget,
}

impl NodeSettings {
    /// Returns the declarations of all bundled and loaded plugins, and of the routes of the router flavor.
    pub fn declarations(&self) -> Plugins {
        let plugins = installed::declarations().with_policy(self.unsupported_plugins).with_review(self.lua.clone());
        let plugins = plugins.with_review(Arc::new(TraceReview(self.traces)));
        let plugins = plugins.with_review(Arc::new(NotifyReview(self.secrets.clone())));
        let plugins = plugins.with_key_prefix(self.api_key_prefix.clone());
        let routes = self.route_kind();
        plugins.with_kind(routes).with_entity_review(self.stream_ports.clone()).with_cluster(self.is_in_cluster)
    }

    /// Returns the kind `routes` with the fields and rules of the router flavor.
    pub(crate) fn route_kind(&self) -> Kind {
        match self.route_order {
            RouteOrder::ByPriority => self.router_flavor.route_kind(),
            RouteOrder::Traditional => Kind::of(&route::TRADITIONAL),
        }
    }

    /// Like `declarations`, with only the plugins that the setting `plugins` enables.
    pub(crate) fn enabled_plugins(&self) -> Plugins {
        match &self.plugins {
            Some(enabled) => self.declarations().only(enabled),
            None => self.declarations(),
        }
    }

    pub fn read(reader: &mut SettingsReader, environment: &BTreeMap<String, String>) -> Self {
        let on_fly = environment.contains_key("FLY_MACHINE_ID");
        let fly = |name: &str| environment.get(name).filter(|value| !value.is_empty()).cloned();
        Self {
            prefix: reader.text("prefix").map_or_else(|| PathBuf::from("tidegate-data"), PathBuf::from),
            id: reader
                .parsed("node_id", "1 to 64 letters, digits, '-', '_' and '.'", valid_name)
                .or_else(|| fly("FLY_MACHINE_ID").and_then(|id| valid_name(&id))),
            region: reader
                .parsed("region", "1 to 64 letters, digits, '-', '_' and '.'", valid_name)
                .or_else(|| fly("FLY_REGION").and_then(|region| valid_name(&region)))
                .unwrap_or_else(|| "local".to_owned()),
            workers: reader
                .parsed("nginx_worker_processes", "auto, or a whole number from 1 to 256", workers)
                .unwrap_or(1),
            plugins: plugins(reader),
            stream_ports: Arc::default(),
            is_in_cluster: false,
            api_key_prefix: reader
                .parsed(
                    "api_key_prefix",
                    "up to 24 letters, digits, '-' and '_' that end with '_', as in acme_",
                    |text| key_hint::is_prefix(text).then(|| text.to_owned()),
                )
                .unwrap_or_default(),
            unsupported_plugins: match reader.text("unsupported_plugins").as_deref() {
                Some("store") => UnsupportedPlugins::Store,
                _ => UnsupportedPlugins::Refuse,
            },
            router_flavor: match reader.text("router_flavor").as_deref() {
                Some("expressions") => RouterFlavor::Expressions,
                _ => RouterFlavor::TraditionalCompatible,
            },
            route_order: match reader.text("router_flavor").as_deref() {
                Some("traditional") => RouteOrder::Traditional,
                _ => RouteOrder::ByPriority,
            },
            drain: DrainSettings {
                delay: reader.seconds("drain_delay").unwrap_or(Duration::from_secs(if on_fly { 5 } else { 0 })),
                timeout: reader.seconds("drain_timeout").unwrap_or(Duration::from_secs(30)),
            },
            limit_counters_max: reader
                .whole("limit_counters_max", 1_000..=100_000_000)
                .map_or_else(default_counters, |counters| counters as usize),
            has_default_counters: reader.number("limit_counters_max").is_none(),
            usage_retention_days: reader.whole("usage_retention_days", 1..=36_500).map_or(400, |days| days as u32),
            usage_len_max: reader.parsed("usage_max_size", "a size such as 500m or 20g", size),
            history: history_limits(reader),
            tombstones_max: reader.whole("tombstones_max", 1_000..=10_000_000).unwrap_or(0) as usize,
            sheds_for_cpu: reader.flag("cpu_shedding"),
            warms_connections: reader.flag("upstream_warm_connections"),
            lua: Arc::new(lua_policy(reader)),
            traces: trace_settings(reader),
            secrets: reader.secrets.clone(),
        }
    }
}

pub(super) fn lua_policy(reader: &SettingsReader) -> LuaPolicy {
    LuaPolicy {
        access: match reader.text("untrusted_lua").as_deref() {
            Some("off") => UntrustedLua::Off,
            Some("on") => UntrustedLua::On,
            _ => UntrustedLua::Sandbox,
        },
        requires: reader.list("untrusted_lua_sandbox_requires"),
        globals: reader.list("untrusted_lua_sandbox_environment"),
    }
}

impl LogSettings {
    pub fn read(reader: &mut SettingsReader, prefix: &Path) -> Self {
        let (proxy_access, format_name) = log_target::read(reader, "proxy_access_log", prefix);
        Self {
            level: reader.text("log_level").unwrap_or_default(),
            json: reader.text("log_format").as_deref() == Some("json"),
            error: log_target::read(reader, "proxy_error_log", prefix).0,
            proxy_access,
            proxy_format: proxy_format(reader, format_name.as_deref()),
            admin_access: log_target::read(reader, "admin_access_log", prefix).0,
            status_access: log_target::read(reader, "status_access_log", prefix).0,
        }
    }
}

/// Reads the format of the proxy's access log: `proxy_access_log_format`, or as in Kong the name after the path in
/// `proxy_access_log`, which `nginx_http_log_format` can define.
fn proxy_format(reader: &mut SettingsReader, name: Option<&str>) -> LogFormat {
    let declared = reader.text("nginx_proxy_set").map(|text| DeclaredVariables::parse(&text)).transpose();
    let declared = declared.map_err(|problem| reader.add_problem(format!("nginx_proxy_set: {problem}")));
    let declared = declared.unwrap_or_default().unwrap_or_default();
    let parse = |text: &str| LogFormat::parse_with(text, declared.clone());
    let defined = reader.text("nginx_http_log_format");
    let defined = defined.map(|text| LogFormat::parse_directive_with(&text, declared.clone()));
    let defined = match defined.transpose() {
        Ok(defined) => defined,
        Err(problem) => {
            reader.add_problem(format!("nginx_http_log_format: {problem}"));
            None
        }
    };
    let format = reader.text("proxy_access_log_format").map(|text| parse(&text));
    let format = format.or_else(|| match (name?, defined) {
        (name, Some((defined, format))) if name == defined => Some(Ok(format)),
        (name @ ("kong_log_format" | "combined"), _) => Some(parse(name)),
        (name, _) => Some(Err(format!("unknown log format '{name}': define it with nginx_http_log_format"))),
    });
    format.unwrap_or_else(|| parse("kong")).unwrap_or_else(|problem| {
        reader.add_problem(format!("proxy_access_log_format: {problem}"));
        LogFormat::default()
    })
}

/// Returns the names of the enabled plugins. `None`: all bundled plugins, and the custom ones.
fn plugins(reader: &SettingsReader) -> Option<Vec<String>> {
    let names = reader.list("plugins");
    match names.first().map(String::as_str) {
        None | Some("off") => Some(Vec::new()),
        _ if names.iter().any(|name| name == "bundled") => None,
        Some(_) => Some(names),
    }
}

/// Parses the number of workers: a number, or `auto` for the number of available CPUs.
fn workers(text: &str) -> Option<usize> {
    if text == "auto" {
        return Some(std::thread::available_parallelism().map_or(1, usize::from));
    }
    text.parse().ok().filter(|workers| (1..=256).contains(workers))
}

/// Accepts a text that is valid as the id or the region of a node.
fn valid_name(text: &str) -> Option<String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    ((1..=64).contains(&text.len()) && text.chars().all(allowed)).then(|| text.to_owned())
}

fn history_limits(reader: &mut SettingsReader) -> HistoryLimits {
    // A node transfers at most 1 GB of entities to a peer.
    let in_range =
        |text: &str| usize::try_from(size(text)?).ok().filter(|bytes| (64 << 10..=512 << 20).contains(bytes));
    let days = reader.whole("history_retention_days", 1..=36_500);
    let default = HistoryLimits::DEFAULT;
    let bytes = reader.parsed("history_max_size", "a size from 64k to 512m", in_range);
    HistoryLimits { days: days.map_or(default.days, |days| days as u32), bytes: bytes.unwrap_or(default.bytes) }
}

/// Returns the number of counters that fit the memory of limits, up to a million.
fn default_counters() -> usize {
    (MemoryShare::Limits.bytes() / COUNTER_BYTES).clamp(1_000, 1 << 20)
}
