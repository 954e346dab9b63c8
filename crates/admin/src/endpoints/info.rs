//! Endpoints that describe the node in Kong's format: `/`, `/status`, `/endpoints`, `/timers` and `/plugins/enabled`.

use std::collections::BTreeSet;
use std::process;
use std::sync::atomic::Ordering;
use std::sync::{Mutex, OnceLock};

use bytes::Bytes;
use http::StatusCode;
use serde_json::{Value, json};
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_base::lock::Lock;
use tidegate_base::memory;
use tidegate_base::order::Order;
use tidegate_base::version::KONG_VERSION;
use tidegate_base::version::VERSION;
use tidegate_core::listen::access_log::AccessLog;
use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_lua::custom::registry;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::endpoints::config::ConfigLoader;
use crate::endpoints::limits;
use crate::handles::AdminHandles;
use crate::paths::{children, enabled_kinds, parents};

/// Namespace for deriving a version 5 UUID from a node id, since Kong's tools expect a UUID as `node_id`.
const NODE_IDS: Uuid = Uuid::from_u128(0x6a9c_7f0a_1d6b_4a5e_9f3c_2b8d_0e47_51c2);

/// Facts about the node that come from its settings.
pub(crate) struct NodeInfo {
    pub node_id: String,
    pub hostname: String,
    /// All settings, with secrets masked.
    pub configuration: Value,
    /// Warnings about the settings.
    pub warnings: Vec<String>,
    /// Whether the Admin API accepts connections from other machines and requires no token.
    pub exposed: bool,
    /// Access logs of the Admin API and of the status listener.
    pub logs: Vec<AccessLog>,
    /// Names of the plugins that the configuration at this revision uses. Cached because collecting them reads all
    /// plugin entities. `None` until they are first requested.
    pub cached_plugins: Mutex<Option<(Revision, Vec<String>)>>,
    /// The body of `GET /openapi.json`, generated when it is first requested.
    pub openapi: OnceLock<Bytes>,
}

impl NodeInfo {
    /// Returns the document of `GET /`. Kong's tools read `version`, `plugins` and `configuration`; the member
    /// `tidegate` has the version, id and database of this node.
    ///
    /// In `configuration`, `database` is `postgres` for every database with a writable Admin API, because Kong's tools
    /// know only `postgres` and `off`.
    pub(crate) fn root(&self, handles: &AdminHandles) -> Value {
        let pid = process::id();
        let mut configuration = self.configuration.clone();
        let database = configuration["database"].take();
        configuration["database"] = if database == "off" { "off" } else { "postgres" }.into();
        configuration["log_level"] = handles.log_level.current().into();
        let described = |plugin: &PluginDeclaration| {
            let version = registry::named(plugin.name).map_or(KONG_VERSION, |custom| &custom.version);
            (plugin.name.to_owned(), json!({ "version": version, "priority": plugin.priority }))
        };
        let available: serde_json::Map<String, Value> = handles.plugins.iter().map(described).collect();
        json!({
            "tagline": "Welcome to tidegate",
            "version": KONG_VERSION,
            "edition": "community",
            "hostname": self.hostname,
            "node_id": self.node_uuid(),
            "lua_version": "none",
            "timers": { "running": 0, "pending": 0 },
            "plugins": { "available_on_server": available, "enabled_in_cluster": self.plugins_in_use(handles) },
            "pids": { "master": pid, "workers": [pid] },
            "configuration": configuration,
            "tidegate": { "version": VERSION, "node_id": self.node_id, "database": database },
            "warnings": self.warnings.iter().cloned().chain(plugins_without_effect(handles)).collect::<Vec<_>>(),
        })
    }

    /// Returns the UUID that identifies this node in Kong's formats.
    pub(crate) fn node_uuid(&self) -> Uuid {
        uuid_of_node(&self.node_id)
    }

    /// Returns the number of access log lines that were dropped because the log could not be written fast enough.
    pub(crate) fn lines_dropped(&self) -> u64 {
        self.logs.iter().map(AccessLog::dropped).sum()
    }

    fn plugins_in_use(&self, handles: &AdminHandles) -> Vec<String> {
        let revision = handles.ledger.read(|catalog| catalog.revision());
        let mut cached = self.cached_plugins.locked();
        if let Some((_, names)) = cached.as_ref().filter(|(cached_revision, _)| *cached_revision == revision) {
            return names.clone();
        }
        let instances: Vec<_> = handles.ledger.read(|catalog| catalog.all(Kind::PLUGINS).cloned().collect());
        let mut names = BTreeSet::new();
        names.extend(instances.iter().filter_map(|entity| entity.text_member("name")));
        let names: Vec<String> = names.into_iter().map(String::from).collect();
        *cached = Some((revision, names.clone()));
        names
    }
}

/// Returns a warning with the names of plugins that are configured, but that this version cannot run. `None` if there
/// are none.
fn plugins_without_effect(handles: &AdminHandles) -> Option<String> {
    let snapshot = handles.live.load()?;
    let names: Vec<&str> = snapshot.plugins_without_effect.iter().copied().collect();
    let text = "these plugins have no effect, because this version of tidegate cannot run them";
    (!names.is_empty()).then(|| format!("{text}: {}", names.join(", ")))
}

/// Returns the UUID that identifies a node in Kong's formats: the node id itself if it is a UUID, else one derived from
/// it.
pub fn uuid_of_node(node_id: &str) -> Uuid {
    Uuid::try_parse(node_id).unwrap_or_else(|_| Uuid::new_v5(&NODE_IDS, node_id.as_bytes()))
}

/// `GET /status`: connections, memory, database and limits. Has status 200 even if the database is unreachable. As in
/// Kong, a node without a database shows `configuration_hash` instead of `database`.
pub(crate) async fn status(handles: &AdminHandles, loader: &ConfigLoader, query: &QueryArguments) -> Reply {
    let (unit, scale) = match (Unit::parse(query), scale_of(query)) {
        (Ok(unit), Ok(scale)) => (unit, scale),
        (Err(text), _) | (_, Err(text)) => return reply::bad_request(&text),
    };
    let traffic = &handles.traffic;
    let count = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
    let resident = memory::resident_bytes();
    let used = memory::node_used_bytes();
    let total = memory::limit_bytes();
    let mut status = json!({
        "memory": {
            "workers_lua_vms": [{ "pid": process::id(), "http_allocated_gc": unit.show(resident, scale) }],
            "lua_shared_dicts": {
                "kong": { "allocated_slabs": unit.show(used, scale), "capacity": unit.show(total, scale) },
            },
        },
        "server": {
            "connections_accepted": count(&traffic.accepted),
            "connections_active": count(&traffic.active),
            "connections_handled": count(&traffic.handled),
            "connections_reading": count(&traffic.reading),
            "connections_writing": count(&traffic.writing),
            "connections_waiting": count(&traffic.waiting),
            "total_requests": count(&traffic.requests),
        },
    });
    if handles.ledger.store().writable() {
        status["database"] = json!({ "reachable": handles.ledger.reachable() });
    } else {
        status["configuration_hash"] = loader.shown_hash.show(handles).await.into();
    }
    for (protocol, sessions) in traffic.streams().by_protocol() {
        status["streams"][protocol] = json!({
            "open": count(&sessions.open),
            "total": count(&sessions.total),
            "received_bytes": count(&sessions.received_bytes),
            "sent_bytes": count(&sessions.sent_bytes),
        });
    }
    status["limits"] = json!(limits::current_mode(handles));
    reply::ok(&status)
}

/// `GET /status/dns`: Kong responds like this unless its new DNS client is enabled.
pub(crate) fn status_dns() -> Reply {
    reply::message(StatusCode::NOT_IMPLEMENTED, "not implemented with the legacy DNS client")
}

/// `GET /timers`: always empty, since tidegate has no timers like Kong's.
pub(crate) fn timers() -> Value {
    let stats = json!({ "sys": { "total": 0, "runs": 0, "running": 0, "pending": 0, "waiting": 0 }, "timers": {} });
    json!({ "worker": { "id": 0, "count": 1 }, "stats": stats })
}

pub(crate) fn plugins_enabled(plugins: &Plugins) -> Value {
    json!({ "enabled_plugins": plugins.iter().map(|plugin| plugin.name).collect::<Vec<_>>() })
}

/// `GET /endpoints`: the paths of the endpoints, sorted segment by segment, with kind names as placeholders.
pub(crate) fn endpoints(declared: impl Iterator<Item = &'static str>, plugins: &Plugins) -> Value {
    let mut paths: Vec<String> = declared.map(str::to_owned).collect();
    for kind in enabled_kinds(plugins) {
        let Some(path) = kind.path else { continue };
        paths.push(format!("/{path}"));
        paths.push(format!("/{path}/{{{kind}}}"));
        for (field, _) in parents(kind) {
            paths.push(format!("/{path}/{{{kind}}}/{field}"));
        }
        for (child, _) in children(kind, plugins) {
            let nested = child.nested_path;
            paths.push(format!("/{path}/{{{kind}}}/{nested}"));
            paths.push(format!("/{path}/{{{kind}}}/{nested}/{{{child}}}"));
        }
    }
    paths.order_by(|a, b| a.split('/').cmp(b.split('/')));
    paths.dedup();
    json!({ "data": paths })
}

/// Unit of the memory sizes in `/status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Bytes,
    Kibi,
    Mebi,
    Gibi,
}

impl Unit {
    fn parse(query: &QueryArguments) -> Result<Self, String> {
        match query.first("unit").unwrap_or("m") {
            "b" | "B" => Ok(Self::Bytes),
            "k" | "K" => Ok(Self::Kibi),
            "m" | "M" => Ok(Self::Mebi),
            "g" | "G" => Ok(Self::Gibi),
            other => Err(format!("invalid unit '{other}' (expected 'k/K', 'm/M', or 'g/G')")),
        }
    }

    fn show(self, bytes: u64, scale: usize) -> Value {
        let (name, size) = match self {
            Self::Bytes => return bytes.into(),
            Self::Kibi => ("KiB", 1024.0),
            Self::Mebi => ("MiB", 1024.0 * 1024.0),
            Self::Gibi => ("GiB", 1024.0 * 1024.0 * 1024.0),
        };
        format!("{:.scale$} {name}", bytes as f64 / size).into()
    }
}

/// Returns the number of decimal places for memory sizes: the argument `scale`, at most 10, or 2 without the argument.
fn scale_of(query: &QueryArguments) -> Result<usize, String> {
    let Some(text) = query.first("scale") else { return Ok(2) };
    let scale = text.parse::<usize>().map_err(|_| "scale must be equal or greater than 0".to_owned())?;
    Ok(scale.min(10))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_shown_in_the_requested_unit() {
        let check = |query: &str, expected: Result<Value, &str>| {
            let query = QueryArguments::parse(Some(query)).unwrap();
            let got = Unit::parse(&query).and_then(|unit| Ok(unit.show(5 * 1024 * 1024, scale_of(&query)?)));
            assert_eq!(got, expected.map_err(str::to_owned));
        };
        check("", Ok("5.00 MiB".into()));
        check("unit=b", Ok(5_242_880.into()));
        check("unit=K&scale=0", Ok("5120 KiB".into()));
        check("unit=g&scale=4", Ok("0.0049 GiB".into()));
        check("unit=V", Err("invalid unit 'V' (expected 'k/K', 'm/M', or 'g/G')"));
        check("scale=-1", Err("scale must be equal or greater than 0"));
    }

    #[test]
    fn node_uuid_is_derived_from_any_node_id() {
        let node_info = |node_id: &str| NodeInfo {
            node_id: node_id.to_owned(),
            hostname: String::new(),
            configuration: json!({}),
            warnings: Vec::new(),
            exposed: false,
            logs: Vec::new(),
            cached_plugins: Mutex::default(),
            openapi: OnceLock::new(),
        };
        let id = Uuid::from_u128(9);
        assert_eq!(node_info(&id.to_string()).node_uuid(), id);
        assert_eq!(node_info("d891").node_uuid(), node_info("d891").node_uuid());
        assert_ne!(node_info("d891").node_uuid(), node_info("d892").node_uuid());
    }
}
