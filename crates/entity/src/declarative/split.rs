//! Splits a declarative document, in which entities can be nested, into a flat list of entities with their positions.

use serde_json::{Value, json};
use tidegate_base::pace;

use crate::declarative::clones::CLONES;
use crate::declarative::config_entity::{ConfigEntity, PathStep, nested_kinds};
use crate::declarative::errors::ConfigErrors;
use crate::declarative::group_members::GroupMembers;
use crate::declarative::outline::{ListEntry, Outline, OutlineList};
use crate::declarative::report::{ENTERPRISE_ONLY, UNQUOTED_VERSION};
use crate::declare::check::UNKNOWN;
use crate::declare::inert::is_blank;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::write::placeholders::{DECK_ADVICE, contains_deck_template};

/// Lists of entities of Kong's Enterprise edition. They are accepted while they are empty.
const ENTERPRISE_KINDS: [&str; 16] = [
    "admins",
    "consumer_group_overrides",
    "credentials",
    "custom_plugins",
    "degraphql_routes",
    "developers",
    "document_objects",
    "event_hooks",
    "files",
    "graphql_ratelimiting_advanced_cost_decoration",
    "licenses",
    "partials",
    "plugins_partials",
    "rbac_roles",
    "rbac_users",
    "vault_auth_vaults",
];

/// Supported values of `_format_version`.
const VERSIONS: [&str; 3] = ["1.1", "2.1", "3.0"];

/// The entities of a document, and the errors about its structure.
pub(super) struct SplitDocument {
    /// In the order of kinds in `Kind::all`, so that an entity comes after the entities that it refers to.
    pub entities: Vec<ConfigEntity>,
    /// Whether the document has secrets in plain text, which must be hashed. False for an export, which contains
    /// hashes.
    pub hashes_secrets: bool,
    pub errors: ConfigErrors,
    /// Warnings about the document as a whole.
    pub warnings: Vec<String>,
    /// The list `cloned_plugins`, or null.
    pub clones: Value,
    /// Whether the format is older than 3.0.
    is_old_format: bool,
    group_members: GroupMembers,
}

/// Splits a document. Reports members that are neither lists of entities nor metadata as errors.
pub(super) fn split(Outline { members: mut document, mut lists, warnings, .. }: Outline) -> SplitDocument {
    let entities = Vec::with_capacity(count(&lists));
    let errors = ConfigErrors::default();
    let mut result = SplitDocument {
        entities,
        hashes_secrets: true,
        errors,
        warnings,
        clones: document.remove(CLONES).unwrap_or_default(),
        is_old_format: false,
        group_members: GroupMembers::default(),
    };
    result.take_metadata(&mut document);
    for kind in Kind::all() {
        for name in std::iter::once(kind.declaration().name).chain(kind.file_aliases.iter().copied()) {
            for list in lists.extract_if(.., |list| list.name == name) {
                result.add_list(*kind, list, &mut Vec::new(), None);
            }
        }
    }
    for (name, value) in document {
        match ENTERPRISE_KINDS.contains(&name.as_str()) {
            true if is_blank(&value) => {}
            true => result.errors.put(&[], &name, ENTERPRISE_ONLY.into()),
            false => result.errors.put(&[], &name, UNKNOWN.into()),
        }
    }
    std::mem::take(&mut result.group_members).add_to(&mut result.entities, &mut result.errors);
    result.sort();
    result
}

/// Returns the number of entities in the lists, with the nested ones.
fn count(lists: &[OutlineList]) -> usize {
    let entries = lists.iter().flat_map(|list| list.entries.iter().flatten().flatten());
    entries.map(|entry| 1 + count(&entry.lists)).sum()
}

impl SplitDocument {
    /// Removes and checks the members that are not entities.
    fn take_metadata(&mut self, document: &mut Doc) {
        let error = match document.remove("_format_version") {
            None | Some(Value::Null) => Some("required field missing"),
            Some(Value::String(version)) if VERSIONS.contains(&version.as_str()) => {
                self.is_old_format = version != "3.0";
                None
            }
            Some(Value::String(_)) => Some("expected one of: 1.1, 2.1, 3.0"),
            Some(_) => Some(UNQUOTED_VERSION),
        };
        if let Some(error) = error {
            self.errors.put(&[], "_format_version", error.into());
        }
        match document.remove("_transform") {
            Some(Value::Bool(transform)) => self.hashes_secrets = transform,
            None | Some(Value::Null) => {}
            Some(_) => self.errors.put(&[], "_transform", "expected a boolean".into()),
        }
        self.take_comments(document, &[]);
        self.take_unused_lists(document);
    }

    /// Removes two lists that Kong's exports contain and tidegate does not need: `parameters` of Kong's cluster, and
    /// `workspaces`. A workspace other than `default` is an error.
    fn take_unused_lists(&mut self, document: &mut Doc) {
        for name in ["parameters", "workspaces"] {
            let entries = match document.remove(name) {
                Some(Value::Array(entries)) => entries,
                None | Some(Value::Null) => continue,
                Some(Value::Object(doc)) if doc.is_empty() => continue,
                Some(_) => {
                    self.errors.put(&[], name, "expected an array".into());
                    continue;
                }
            };
            let other = entries.iter().position(|entry| name == "workspaces" && entry["name"] != "default");
            if let Some(at) = other {
                let error = json!({ "name": "not supported by tidegate: only the workspace 'default' exists" });
                self.errors.put_at(&[PathStep::Member(name), PathStep::Index(at)], error);
            }
        }
    }

    /// Removes `_comment` and `_ignore`, which the document and each entity can have, and checks their types.
    fn take_comments(&mut self, doc: &mut Doc, path: &[PathStep]) {
        if doc.remove("_comment").is_some_and(|value| !value.is_string() && !value.is_null()) {
            self.errors.put(path, "_comment", "expected a string".into());
        }
        if doc.remove("_ignore").is_some_and(|value| !value.is_array() && !value.is_null()) {
            self.errors.put(path, "_ignore", "expected an array".into());
        }
    }

    /// Adds the entities in a list of the value at `path`. `path` is extended during the call and restored at the end.
    fn add_list(
        &mut self,
        kind: Kind,
        list: OutlineList,
        path: &mut Vec<PathStep>,
        parent: Option<(&'static str, usize)>,
    ) {
        let OutlineList { name, entries } = list;
        let Some(entries) = entries else { return self.errors.put(path, name, "expected an array".into()) };
        for (at, entry) in entries.into_iter().enumerate() {
            pace::yield_point();
            path.extend([PathStep::Member(name), PathStep::Index(at)]);
            match entry {
                Some(ListEntry { fields, lists }) => {
                    let entity = ConfigEntity::new(kind, (name, at), fields, parent);
                    self.add_entity(entity, lists.into(), path);
                }
                None => self.errors.put_at(path, "expected a record".into()),
            }
            path.truncate(path.len() - 2);
        }
    }

    /// Adds an entity and the entities in its `lists`.
    fn add_entity(&mut self, mut entity: ConfigEntity, mut lists: Vec<OutlineList>, path: &mut Vec<PathStep>) {
        let at = self.entities.len();
        let kind = entity.kind;
        let mut input = entity.input();
        let members = input.len();
        self.take_comments(&mut input, path);
        self.refuse_templates(&input, path);
        self.group_members.take(kind, at, &mut input, path, &mut self.errors);
        self.warn_of_short_ttl(kind, &input);
        entity.key = kind.endpoint_key.and_then(|field| input.get(field)?.as_str()).map(Box::from);
        let convert = kind.from_older_format.filter(|_| self.is_old_format);
        if convert.is_some() || input.len() != members {
            convert.inspect(|convert| convert(&mut input));
            entity.fields = Value::Object(input).to_string().into();
        }
        self.entities.push(entity);
        for (child, field) in nested_kinds(kind) {
            for list in lists.extract_if(.., |list| list.name == child.name) {
                self.add_list(*child, list, path, Some((field, at)));
            }
        }
    }

    /// Reports the fields that contain a template of decK. An entity of an export is left as it was stored.
    fn refuse_templates(&mut self, input: &Doc, path: &[PathStep]) {
        let is_exported = !self.hashes_secrets && input.contains_key("created_at");
        for (name, _) in input.iter().filter(|(_, value)| !is_exported && contains_deck_template(value)) {
            self.errors.put(path, name, format!("contains a template of decK: {DECK_ADVICE}").into());
        }
    }

    /// Says once what a `ttl` means in this document if it looks like a duration; see `Intent::Document`.
    fn warn_of_short_ttl(&mut self, kind: Kind, input: &Doc) {
        let meaning = match input.get("ttl").filter(|_| kind.ttl).and_then(Value::as_i64) {
            Some(0) if self.hashes_secrets => "'ttl: 0' never expire",
            Some(0) => "'ttl: 0' have expired, because this is an export",
            Some(1..1_000_000_000) if self.hashes_secrets => {
                "a 'ttl' below 1000000000 have expired: write the time at which they expire, in Unix seconds"
            }
            _ => return,
        };
        self.warn_once(format!("{kind} with {meaning}"));
    }

    fn warn_once(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Sorts the entities by kind and updates the indexes of enclosing entities.
    fn sort(&mut self) {
        let rank = |entity: &ConfigEntity| Kind::all().iter().position(|kind| *kind == entity.kind).unwrap_or_default();
        let ranks: Vec<usize> = self.entities.iter().inspect(|_| pace::yield_point()).map(rank).collect();
        // For each kind, the new index of its next entity.
        let mut next: Vec<usize> =
            (0..Kind::all().len()).map(|own| ranks.iter().filter(|other| **other < own).count()).collect();
        // New index of each entity, by its old index.
        let mut new_indexes = ranks;
        for index in &mut new_indexes {
            next[*index] += 1;
            *index = next[*index] - 1;
        }
        for entity in &mut self.entities {
            entity.parent = entity.parent.and_then(|(field, at)| Some((field, *new_indexes.get(at)?)));
        }
        // In place, because a second list would double the memory.
        for at in 0..new_indexes.len() {
            while new_indexes[at] != at {
                pace::yield_point();
                let to = new_indexes[at];
                self.entities.swap(at, to);
                new_indexes.swap(at, to);
            }
        }
    }
}
