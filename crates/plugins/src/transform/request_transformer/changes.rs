//! Changes of the members of a query string or a body.

use std::borrow::Cow;

use serde_json::Value;
use tidegate_lua::call::LuaCall;
use tidegate_plugin_kit::decode::json_object::JsonObject;
use tidegate_plugin_kit::fields::split_pair;

use crate::transform::members::json_path::{JsonPath, PathSyntax};
use crate::transform::members::json_tree::{JsonTree, MissingParent};
use crate::transform::members::json_type::JsonType;
use crate::transform::request_transformer::config::{RequestParts, RequestTransformerConfig};
use crate::transform::request_transformer::template::{Template, TemplateValues};

/// The members that changes are applied to.
pub(super) trait EditableMembers {
    /// Whether there is a member with this name.
    fn has(&self, name: &str) -> bool;
    /// Whether the operation `add` sets the member with this name.
    fn is_vacant(&self, name: &str) -> bool {
        !self.has(name)
    }
    fn remove(&mut self, name: &str);
    /// Removes the members for which `is_alias` holds. Returns whether there was one.
    fn remove_aliases(&mut self, _name: &str) -> bool {
        false
    }
    /// Renames a member. An existing member with the new name is replaced.
    fn rename(&mut self, old: &str, new: &str);
    /// Replaces the member, or adds it.
    fn set(&mut self, name: &str, value: &[u8]);
    /// Adds a further value to the member.
    fn append(&mut self, name: &str, value: &[u8]);
}

/// The fields of a query string or of a form, which are not nested.
pub(super) trait EditableFields: EditableMembers {
    /// Removes the fields for whose names `is_removed` holds. Returns whether there was one.
    fn remove_if(&mut self, is_removed: &dyn Fn(&[u8]) -> bool) -> bool;
}

/// Whether the parsers of forms in PHP, Rails or Express take another name for `name`: `a[]`, `a[b]` and `[a]` all set
/// the field `a`.
pub(super) fn is_alias(found: &[u8], name: &str) -> bool {
    let start = found.iter().position(|byte| !b" ['".contains(byte)).unwrap_or(0);
    let rest = found[start..].strip_prefix(name.as_bytes()).filter(|_| found != name.as_bytes());
    matches!(rest, Some([] | [b'[' | b']' | b'\'' | 0, ..]))
}

/// The changes of one instance, in the order in which they are made.
pub(super) struct MemberChanges {
    changes: Box<[MemberChange]>,
    /// The value of each change, in the same order.
    values: TemplateValues<Vec<u8>>,
    /// The only members that remain after the changes, unless there are none: as configured, and as paths in JSON.
    allowed: (Box<[String]>, Box<[JsonPath]>),
    syntax: PathSyntax,
}

struct MemberChange {
    change_type: ChangeType,
    name: Box<str>,
    /// What `name` means in JSON.
    path: JsonPath,
    json_type: JsonType,
}

/// An object whose new values get a type.
struct TypedMembers<'a>(&'a mut JsonObject, JsonType);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChangeType {
    Remove,
    /// The value is the new name.
    Rename,
    /// Sets the value of a member that exists.
    Replace,
    /// Adds a member unless it exists.
    Add,
    /// Adds a member, or a further value to it.
    Append,
}

impl ChangeType {
    /// Whether the change keeps a member that the client sent from the upstream.
    fn restricts(self) -> bool {
        matches!(self, Self::Remove | Self::Rename | Self::Replace)
    }

    /// Makes the change to one member. Returns whether a member was changed.
    fn apply(self, name: &str, value: &[u8], members: &mut dyn EditableMembers) -> bool {
        let had_aliases = matches!(self, Self::Remove | Self::Replace) && members.remove_aliases(name);
        let applies = match self {
            Self::Remove | Self::Rename | Self::Replace => members.has(name),
            Self::Add => members.is_vacant(name),
            Self::Append => true,
        };
        match self {
            _ if !applies => return had_aliases,
            Self::Remove => members.remove(name),
            Self::Rename => members.rename(name, &String::from_utf8_lossy(value)),
            Self::Replace | Self::Add => members.set(name, value),
            Self::Append => members.append(name, value),
        }
        true
    }
}

impl MemberChanges {
    pub(super) fn of_query(config: &RequestTransformerConfig) -> Result<Self, String> {
        Self::new(config, |parts| &parts.querystring, &[], PathSyntax::Names)
    }

    pub(super) fn of_body(config: &RequestTransformerConfig) -> Result<Self, String> {
        Self::new(config, |parts| &parts.body, &config.allow.body, PathSyntax::of(config.dots_in_keys))
    }

    fn new(
        RequestTransformerConfig { remove, rename, replace, add, append, .. }: &RequestTransformerConfig,
        part: fn(&RequestParts) -> &[String],
        allowed: &[String],
        syntax: PathSyntax,
    ) -> Result<Self, String> {
        let mut changes = Vec::new();
        let mut templates = Vec::new();
        for (change_type, parts) in [
            (ChangeType::Remove, remove),
            (ChangeType::Rename, rename),
            (ChangeType::Replace, replace),
            (ChangeType::Add, add),
            (ChangeType::Append, append),
        ] {
            for (pair, json_type) in part(parts).iter().zip(JsonType::each(&parts.json_types)) {
                let (name, value) = split_pair(pair);
                changes.push(MemberChange { change_type, name: name.into(), path: syntax.parse(name)?, json_type });
                templates.push(Template::new(if change_type == ChangeType::Remove { "" } else { value }));
            }
        }
        let values = TemplateValues::new(templates, |text| Ok(text.to_vec()))?;
        Ok(Self { changes: changes.into(), values, allowed: (allowed.into(), syntax.parse_all(allowed)?), syntax })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty() && !self.has_allow_list()
    }

    pub(super) fn has_allow_list(&self) -> bool {
        !self.allowed.0.is_empty()
    }

    /// Whether a change keeps a member that the client sent from the upstream.
    pub(super) fn restricts(&self) -> bool {
        self.has_allow_list() || self.restricting().next().is_some()
    }

    /// Returns the names of the members at the top level that are removed, renamed or replaced.
    pub(super) fn restricted_names(&self) -> impl Iterator<Item = &str> {
        self.restricting().filter(|change| !change.path.is_nested()).map(|change| &*change.name)
    }

    /// Returns the other paths that are removed, renamed or replaced.
    pub(super) fn restricted_paths(&self) -> impl Iterator<Item = &JsonPath> {
        self.restricting().map(|change| &change.path).filter(|path| path.is_nested())
    }

    /// Returns the names of which a JSON text has one if a restriction applies to it. The empty name is in every text.
    pub(super) fn sought_names(&self) -> impl Iterator<Item = &str> {
        self.restricting().map(|change| change.path.last_name()).chain(self.has_allow_list().then_some(""))
    }

    /// Whether a JSON document that is a list can be changed.
    pub(super) fn reads_list(&self) -> bool {
        self.has_allow_list() || self.changes.iter().any(|change| change.path.first_name().is_none())
    }

    fn restricting(&self) -> impl Iterator<Item = &MemberChange> {
        self.changes.iter().filter(|change| change.change_type.restricts())
    }

    /// Returns those of the `values` that belong to changes which do not add or append. These changes come first.
    pub(super) fn without_additions<'v>(&self, values: &'v [Vec<u8>]) -> &'v [Vec<u8>] {
        &values[..self.restricting().count()]
    }

    /// Whether a value is computed by Lua code.
    pub(super) fn uses_lua(&self) -> bool {
        self.values.uses_lua()
    }

    /// Renders the templates of the changes for one request.
    pub(super) fn values(&self, call: &mut LuaCall<'_, '_>) -> Result<Cow<'_, [Vec<u8>]>, String> {
        self.values.render(call)
    }

    /// Makes the changes for which `values`, the result of the function `values`, has a value. Returns whether a field
    /// was changed.
    pub(super) fn apply(&self, values: &[Vec<u8>], fields: &mut dyn EditableFields) -> bool {
        let mut is_changed = false;
        for (change, value) in self.changes.iter().zip(values) {
            is_changed |= change.change_type.apply(&change.name, value, fields);
        }
        let is_unlisted = |found: &[u8]| !self.allowed.0.iter().any(|name| name.as_bytes() == found);
        (self.has_allow_list() && fields.remove_if(&is_unlisted)) || is_changed
    }

    /// Removes the fields in which a service may find a restricted path, such as `a[b]` and `a.b` for `a.b`. Returns whether
    /// there was one.
    pub(super) fn remove_nested_fields(&self, fields: &mut dyn EditableFields) -> bool {
        let is_within = |found: &[u8], name: &str| {
            is_alias(found, name) || found.strip_prefix(name.as_bytes()).is_some_and(|rest| rest.starts_with(b"."))
        };
        let outermost = || self.restricted_paths().filter_map(JsonPath::first_name);
        outermost().next().is_some() && fields.remove_if(&|found| outermost().any(|name| is_within(found, name)))
    }

    /// As `apply`, for JSON.
    pub(super) fn apply_to_json(&self, values: &[Vec<u8>], document: &mut JsonTree) -> bool {
        let mut is_changed = self.has_allow_list();
        for (MemberChange { change_type, path, json_type, .. }, value) in self.changes.iter().zip(values) {
            is_changed |= if *change_type == ChangeType::Rename {
                let new = String::from_utf8_lossy(value);
                document.rename(path, &self.syntax.parse(&new).unwrap_or_else(|_| JsonPath::of_name(&new)))
            } else {
                let missing = if change_type.restricts() { MissingParent::Skip } else { MissingParent::Create };
                document.edit(path, missing, &mut |object, name| {
                    change_type.apply(name, value, &mut TypedMembers(object, *json_type))
                })
            };
        }
        document.allow(&self.allowed.1);
        is_changed
    }
}

impl TypedMembers<'_> {
    /// A text that should be a number and is none becomes null, so that it still replaces the client's value.
    fn typed(&self, value: &[u8]) -> Value {
        self.1.value(&String::from_utf8_lossy(value)).unwrap_or_default()
    }
}

impl EditableMembers for TypedMembers<'_> {
    fn has(&self, name: &str) -> bool {
        self.0.find(name).is_some()
    }

    fn is_vacant(&self, name: &str) -> bool {
        self.0.is_vacant(name)
    }

    fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    fn rename(&mut self, old: &str, new: &str) {
        self.0.rename(old, new);
    }

    fn set(&mut self, name: &str, value: &[u8]) {
        self.0.set(name, self.typed(value));
    }

    fn append(&mut self, name: &str, value: &[u8]) {
        self.0.append(name, &self.typed(value));
    }
}
