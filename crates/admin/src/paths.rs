//! Maps request paths to the endpoints for entities. `endpoints::table` has all other endpoints.
//!
//! The paths are derived from the declarations of the kinds, so a new kind needs no code here. Not a router crate,
//! because every path of every kind would have to be registered.
//!
//! As in Kong, fixed segments must match literally (`/%73ervices` is unknown), only keys are percent-decoded, and an
//! unknown path gets status 404 for every method.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;
use tidegate_entity::Kind;
use tidegate_entity::declare::{FieldType, KindEndpoint};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_plugins::bundled;

/// A percent-decoded path segment that identifies something, such as an entity by its id or name.
pub(crate) type PathKey<'a> = Cow<'a, str>;

/// The beginning of paths that name the workspace. Clients of Kong's Enterprise edition send it; no other exists.
pub(crate) const WORKSPACE: &str = "/default/";

/// Number of segments of the longest paths, with the workspace.
const SEGMENTS_MAX: usize = 7;

/// An endpoint for entities, with the keys from its path.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AdminEndpoint<'a> {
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
    /// The entity that a field of another one refers to: `/routes/{route}/service`
    Parent { child: Kind, key: PathKey<'a>, field: &'static str, parent: Kind },
}

/// The entities of kind `child` that belong to one entity of kind `parent`, as in `/services/{service}/routes`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NestedCollection<'a> {
    pub parent: Kind,
    pub key: PathKey<'a>,
    pub child: Kind,
    /// The field in which a child has the id of its parent, such as `service` of a route.
    pub field: &'static str,
}

impl AdminEndpoint<'_> {
    /// Returns the supported methods in alphabetical order, as in the header `Allow`.
    pub(crate) fn methods(&self) -> &'static str {
        match self {
            Self::Collection(_) | Self::Children(_) => "GET, HEAD, OPTIONS, POST",
            Self::Single(..) | Self::Child(..) | Self::Parent { .. } => "DELETE, GET, HEAD, OPTIONS, PATCH, PUT",
            Self::Extra(endpoint, _) => endpoint.methods,
        }
    }
}

/// Whether `methods`, in the format of the header `Allow`, has `method`.
pub(crate) fn allows(methods: &str, method: &http::Method) -> bool {
    methods.split(", ").any(|name| name == method.as_str())
}

/// Returns the endpoint of a path, or `None` if there is none. The endpoints of a plugin exist only if the plugin is
/// enabled.
pub(crate) fn find<'a>(path: &'a str, plugins: &Plugins) -> Option<AdminEndpoint<'a>> {
    entity_endpoint(&segments_in_workspace(path).or_else(|| segments(path))?, plugins)
}

/// Returns the segments of a path; `/` has one empty segment. `None` if no endpoint has so many.
pub(crate) fn segments(path: &str) -> Option<Vec<&str>> {
    let path = path.strip_prefix('/')?;
    let segments: Vec<_> = path.strip_suffix('/').unwrap_or(path).split('/').take(SEGMENTS_MAX + 1).collect();
    (segments.len() <= SEGMENTS_MAX).then_some(segments)
}

/// Returns the segments that follow `WORKSPACE`. `None` if the path does not begin with it, or ends there.
pub(crate) fn segments_in_workspace(path: &str) -> Option<Vec<&str>> {
    let below = segments(path).filter(|_| path.starts_with(WORKSPACE))?.split_off(1);
    below.first().is_some_and(|first| !first.is_empty()).then_some(below)
}

/// Returns the keys in a path if its segments match `pattern`, in which `*` and a name in braces match any key.
pub(crate) fn keys<'a>(pattern: &[&str], segments: &[&'a str]) -> Option<Vec<PathKey<'a>>> {
    if pattern.len() != segments.len() {
        return None;
    }
    let mut keys = Vec::new();
    for (word, segment) in pattern.iter().zip(segments) {
        if word.starts_with(['*', '{']) {
            keys.push(key(segment)?);
        } else if word != segment {
            return None;
        }
    }
    Some(keys)
}

fn entity_endpoint<'a>(segments: &[&'a str], plugins: &Plugins) -> Option<AdminEndpoint<'a>> {
    let (path, rest) = segments.split_first()?;
    let kind = enabled_kinds(plugins).find(|kind| kind.path == Some(*path))?;
    let declared = |endpoint: &'static KindEndpoint| Some(AdminEndpoint::Extra(endpoint, keys(endpoint.path, rest)?));
    if let Some(extra) = kind.declaration().endpoints.iter().find_map(declared) {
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
