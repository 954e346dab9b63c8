//! Maps request paths to endpoints of the Admin API.
//!
//! The paths of entities are derived from the declarations of the entity kinds, so a new kind needs no code here.
//! Rejected: a router crate. Every path of every kind would have to be registered.
//!
//! As in Kong, fixed segments must match literally (`/%73ervices` is unknown), only keys are percent-decoded, and an
//! unknown path gets status 404 for every method.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;
use tidegate_plugins::bundled;

use crate::entity::Kind;
use crate::entity::declare::{FieldType, KindEndpoint};
use crate::entity::kind::plugin_declaration::Plugins;

/// A percent-decoded path segment that identifies something, such as an entity by its id or name.
pub(crate) type PathKey<'a> = Cow<'a, str>;

/// An endpoint of the Admin API, with the keys from its path.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AdminEndpoint<'a> {
    Root,
    Robots,
    Status,
    StatusDns,
    Endpoints,
    Timers,
    Metrics,
    PluginSchema(PathKey<'a>),
    VaultSchema(PathKey<'a>),
    FilterSchema(PathKey<'a>),
    /// `/default/workspaces/default`
    DefaultWorkspace,
    Schema(PathKey<'a>),
    Validate(PathKey<'a>),
    Tags,
    Tag(PathKey<'a>),
    /// `/debug/match`
    Explain,
    LogLevel,
    SetLogLevel(PathKey<'a>),
    Cache,
    CacheEntry,
    /// `/proxy-cache`
    ResponseCache,
    /// `/proxy-cache/{key}`, or `/proxy-cache/{plugin}/caches/{key}`
    StoredResponse {
        plugin: Option<PathKey<'a>>,
        key: PathKey<'a>,
    },
    Cluster,
    ClusterLimits,
    /// `/cluster/traffic`
    Traffic,
    /// `/cluster/tail`
    Tail,
    Audit,
    Conflicts,
    LeaveCluster,
    ClusteringStatus,
    DataPlanes,
    Config,
    Batch,
    /// `/services`
    Collection(Kind),
    /// `/services/{service}`
    Single(Kind, PathKey<'a>),
    /// `/services/{service}/routes`
    Children(NestedCollection<'a>),
    /// `/services/{service}/routes/{route}`
    Child(NestedCollection<'a>, PathKey<'a>),
    /// An additional endpoint that a kind declares, with the keys in its path.
    Extra(&'static KindEndpoint, Vec<PathKey<'a>>),
    /// `/routes/{route}/service`
    Parent {
        child: Kind,
        key: PathKey<'a>,
        field: &'static str,
        parent: Kind,
    },
}

/// The entities of kind `child` that belong to one entity of kind `parent`, as in `/services/{service}/routes`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NestedCollection<'a> {
    pub parent: Kind,
    pub key: PathKey<'a>,
    pub child: Kind,
    /// The foreign field of `child` that refers to the parent.
    pub field: &'static str,
}

/// The methods of endpoints that only read, in the format of the header `Allow`.
const READ: &str = "GET, HEAD, OPTIONS";
const COLLECTION: &str = "GET, HEAD, OPTIONS, POST";
const SINGLE: &str = "DELETE, GET, HEAD, OPTIONS, PATCH, PUT";

impl AdminEndpoint<'_> {
    /// Returns the supported methods in alphabetical order, as in the header `Allow`.
    pub(crate) fn methods(&self) -> &'static str {
        match self {
            Self::Root
            | Self::Robots
            | Self::Status
            | Self::StatusDns
            | Self::Endpoints
            | Self::Timers
            | Self::Metrics
            | Self::PluginSchema(_)
            | Self::VaultSchema(_)
            | Self::FilterSchema(_)
            | Self::DefaultWorkspace
            | Self::Schema(_)
            | Self::Tag(_)
            | Self::Explain
            | Self::LogLevel
            | Self::Cluster
            | Self::ClusterLimits
            | Self::Traffic
            | Self::Tail
            | Self::Audit
            | Self::Conflicts
            | Self::ClusteringStatus
            | Self::DataPlanes => READ,
            Self::Collection(_) | Self::Children(_) | Self::Config | Self::Tags => COLLECTION,
            Self::Single(..) | Self::Child(..) | Self::Parent { .. } => SINGLE,
            Self::Extra(endpoint, _) => endpoint.methods,
            Self::Validate(_) | Self::LeaveCluster | Self::Batch => "OPTIONS, POST",
            Self::SetLogLevel(_) => "OPTIONS, PUT",
            Self::Cache | Self::ResponseCache => "DELETE, OPTIONS",
            Self::CacheEntry | Self::StoredResponse { .. } => "DELETE, GET, HEAD, OPTIONS",
        }
    }

    pub(crate) fn allows(&self, method: &http::Method) -> bool {
        self.methods().split(", ").any(|name| name == method.as_str())
    }
}

/// Returns the endpoint of a path, or `None` if there is none. The endpoints of a plugin exist only if the plugin is
/// enabled.
pub(crate) fn find<'a>(path: &'a str, plugins: &Plugins) -> Option<AdminEndpoint<'a>> {
    let path = path.strip_prefix('/')?;
    let path = path.strip_suffix('/').unwrap_or(path);
    // Clients of Kong's Enterprise edition begin all paths with the workspace. Only the workspace `default` exists.
    match path.strip_prefix("default/") {
        Some("kong") => Some(AdminEndpoint::Root),
        Some("workspaces/default") => Some(AdminEndpoint::DefaultWorkspace),
        Some("") => None,
        in_workspace => find_in_workspace(in_workspace.unwrap_or(path), plugins),
    }
}

fn find_in_workspace<'a>(path: &'a str, plugins: &Plugins) -> Option<AdminEndpoint<'a>> {
    let mut parts = path.split('/');
    let mut segments = [""; 6];
    let count = segments.iter_mut().zip(&mut parts).map(|(slot, part)| *slot = part).count();
    if parts.next().is_some() {
        return None;
    }
    let segments = segments.get(..count)?;
    fixed_endpoint(segments).or_else(|| entity_endpoint(segments, plugins))
}

fn fixed_endpoint<'a>(segments: &[&'a str]) -> Option<AdminEndpoint<'a>> {
    Some(match *segments {
        [""] => AdminEndpoint::Root,
        ["robots.txt"] => AdminEndpoint::Robots,
        ["status"] => AdminEndpoint::Status,
        ["status", "dns"] => AdminEndpoint::StatusDns,
        ["endpoints"] => AdminEndpoint::Endpoints,
        ["timers"] => AdminEndpoint::Timers,
        ["metrics"] => AdminEndpoint::Metrics,
        ["schemas", name] => AdminEndpoint::Schema(key(name)?),
        ["schemas", name, "validate"] => AdminEndpoint::Validate(key(name)?),
        ["schemas", "plugins", name] => AdminEndpoint::PluginSchema(key(name)?),
        ["schemas", "vaults", name] => AdminEndpoint::VaultSchema(key(name)?),
        ["schemas", "filters", name] => AdminEndpoint::FilterSchema(key(name)?),
        ["tags"] => AdminEndpoint::Tags,
        ["tags", tag] => AdminEndpoint::Tag(key(tag)?),
        ["debug", "match"] => AdminEndpoint::Explain,
        ["debug", "node", "log-level"] => AdminEndpoint::LogLevel,
        // Both paths change the level of this node only.
        ["debug", "node" | "cluster", "log-level", level] => AdminEndpoint::SetLogLevel(key(level)?),
        ["cache"] => AdminEndpoint::Cache,
        ["cache", name] if !name.is_empty() => AdminEndpoint::CacheEntry,
        ["proxy-cache"] => AdminEndpoint::ResponseCache,
        ["proxy-cache", name] => AdminEndpoint::StoredResponse { plugin: None, key: key(name)? },
        ["proxy-cache", plugin, "caches", name] => {
            AdminEndpoint::StoredResponse { plugin: Some(key(plugin)?), key: key(name)? }
        }
        ["cluster"] => AdminEndpoint::Cluster,
        ["cluster", "limits"] => AdminEndpoint::ClusterLimits,
        ["cluster", "traffic"] => AdminEndpoint::Traffic,
        ["cluster", "tail"] => AdminEndpoint::Tail,
        ["audit"] => AdminEndpoint::Audit,
        ["cluster", "conflicts"] => AdminEndpoint::Conflicts,
        ["cluster", "leave"] => AdminEndpoint::LeaveCluster,
        ["clustering", "status"] => AdminEndpoint::ClusteringStatus,
        ["clustering", "data-planes"] => AdminEndpoint::DataPlanes,
        ["config"] => AdminEndpoint::Config,
        ["batch"] => AdminEndpoint::Batch,
        _ => return None,
    })
}

fn entity_endpoint<'a>(segments: &[&'a str], plugins: &Plugins) -> Option<AdminEndpoint<'a>> {
    let (path, rest) = segments.split_first()?;
    let kind = enabled_kinds(plugins).find(|kind| kind.path == Some(*path))?;
    if let Some(extra) = kind.declaration().endpoints.iter().find_map(|endpoint| match_declared(endpoint, rest)) {
        return Some(extra);
    }
    Some(match *rest {
        [] => AdminEndpoint::Collection(kind),
        [name] => AdminEndpoint::Single(kind, key(name)?),
        [name, below] => match nested_collection(kind, name, below, plugins) {
            Some(nested) => AdminEndpoint::Children(nested),
            None => {
                let (field, parent) = parents(kind).find(|(field, _)| *field == below)?;
                AdminEndpoint::Parent { child: kind, key: key(name)?, field, parent }
            }
        },
        [name, below, child] => AdminEndpoint::Child(nested_collection(kind, name, below, plugins)?, key(child)?),
        _ => return None,
    })
}

/// Returns the declared endpoint if its path matches `segments`, the path segments after that of the kind. `*` in the
/// declared path matches any key.
fn match_declared<'a>(endpoint: &'static KindEndpoint, segments: &[&'a str]) -> Option<AdminEndpoint<'a>> {
    if endpoint.path.len() != segments.len() {
        return None;
    }
    let mut keys = Vec::new();
    for (pattern, segment) in endpoint.path.iter().zip(segments) {
        match *pattern {
            "*" => keys.push(key(segment)?),
            word if word == *segment => {}
            _ => return None,
        }
    }
    Some(AdminEndpoint::Extra(endpoint, keys))
}

fn nested_collection<'a>(parent: Kind, name: &'a str, below: &str, plugins: &Plugins) -> Option<NestedCollection<'a>> {
    let (child, field) = children(parent, plugins).find(|(child, _)| child.nested_path == below)?;
    Some(NestedCollection { parent, key: key(name)?, child, field })
}

/// Returns all entity kinds except those that belong to a disabled plugin. A kind whose plugin this version does not
/// include is returned, so that users can import its entities.
pub(crate) fn enabled_kinds(plugins: &Plugins) -> impl Iterator<Item = Kind> + '_ {
    let is_disabled = |name: &str| plugins.named(name).is_none() && bundled::definition(name).is_some();
    Kind::all().iter().copied().filter(move |kind| !kind.plugin.is_some_and(is_disabled))
}

/// Returns the kinds whose entities are also listed below an entity of `parent`, as in `/services/{service}/routes`.
/// Each comes with its foreign field that refers to the parent.
pub(crate) fn children(parent: Kind, plugins: &Plugins) -> impl Iterator<Item = (Kind, &'static str)> + '_ {
    enabled_kinds(plugins).filter(|child| !child.nested_path.is_empty()).filter_map(move |child| {
        let (field, _) = foreign_fields(child).find(|(_, of)| *of == parent)?;
        Some((child, field))
    })
}

/// Returns the foreign fields of a kind that are also path segments, such as `service` in `/routes/{route}/service`,
/// with the kind that each refers to.
pub(crate) fn parents(kind: Kind) -> impl Iterator<Item = (&'static str, Kind)> {
    foreign_fields(kind).filter(move |_| kind.parent_endpoints)
}

/// Returns the foreign fields of a kind, with the kind that each refers to.
fn foreign_fields(kind: Kind) -> impl Iterator<Item = (&'static str, Kind)> {
    let fields: &'static [_] = kind.fields;
    fields.iter().filter_map(|field| match field.field_type {
        FieldType::Foreign { kind, .. } => Some((field.name, Kind::named(kind)?)),
        _ => None,
    })
}

/// Decodes a path segment. Returns `None` if it is empty.
fn key(segment: &str) -> Option<PathKey<'_>> {
    (!segment.is_empty()).then(|| percent_decode_str(segment).decode_utf8_lossy())
}
