//! The members of consumer groups as decK writes them: `groups` in a consumer, or `consumers` in a group.
//!
//! Both become entities of the kind `consumer_group_consumers`. As in decK, a group may list a consumer that the
//! document has nowhere else, and both lists may name the same membership.

use std::collections::{HashMap, HashSet};

use serde_json::{Value, json};
use tidegate_base::pace;
use uuid::Uuid;

use crate::declarative::config_entity::{ConfigEntity, PathStep, member_list};
use crate::declarative::errors::{ConfigErrors, dangling_reference};
use crate::declare::check::{REQUIRED, UNKNOWN};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kinds::consumer_group_consumer::{self, GROUPS};

/// The fields by which an entry names a consumer or a group, in the order of preference.
const KEYS: [&str; 4] = ["id", "name", "username", "custom_id"];

/// The entries of all such lists in a document.
#[derive(Default)]
pub(super) struct GroupMembers(Vec<MemberEntry>);

struct MemberEntry {
    /// Index of the consumer or group that has the list.
    owner: usize,
    /// The name of the list, and the index in it.
    place: (&'static str, usize),
    /// The kind of the entity that the entry names.
    kind: Kind,
    /// The entry as a JSON object.
    fields: Box<str>,
}

/// The indexes of consumers and groups, by the kind, one of `KEYS`, and its value.
#[derive(Default)]
struct NameIndex(HashMap<(Kind, &'static str, String), usize>);

impl GroupMembers {
    /// Takes a consumer's `groups` or a group's `consumers` out of its input. `owner` and `path` locate that entity.
    pub(super) fn take(
        &mut self,
        kind: Kind,
        owner: usize,
        input: &mut Doc,
        path: &[PathStep],
        errors: &mut ConfigErrors,
    ) {
        let Some((list, listed)) = member_list(kind) else { return };
        let entries = match input.shift_remove(list) {
            Some(Value::Array(entries)) => entries,
            None | Some(Value::Null) => return,
            Some(Value::Object(members)) if members.is_empty() => return,
            Some(_) => return errors.put(path, list, "expected an array".into()),
        };
        for (at, entry) in entries.into_iter().enumerate() {
            match problem(listed, &entry) {
                Some(error) => errors.put_at(&[path, &[PathStep::Member(list), PathStep::Index(at)]].concat(), error),
                None => self.0.push(MemberEntry {
                    owner,
                    place: (list, at),
                    kind: listed,
                    fields: entry.to_string().into(),
                }),
            }
        }
    }

    /// Adds the memberships to `entities`, and the consumers that only groups list.
    pub(super) fn add_to(self, entities: &mut Vec<ConfigEntity>, errors: &mut ConfigErrors) {
        if self.0.is_empty() {
            return;
        }
        let mut index = NameIndex::default();
        let mut pairs = HashSet::new();
        for (at, entity) in entities.iter().enumerate().filter(|(_, entity)| member_list(entity.kind).is_some()) {
            pace::yield_point();
            index.insert(entity.kind, &entity.input(), at);
        }
        for MemberEntry { owner, place, kind, fields } in self.0 {
            pace::yield_point();
            let mut entry = ConfigEntity::new(kind, place, fields, None);
            entry.listed_in = Some(Box::new(entities[owner].place));
            let input = entry.input();
            let is_group = place.0 == GROUPS;
            let named = match index.find(kind, &input) {
                Some(named) => named,
                None if is_group || keys(&input).all(|(key, _)| key == "id") => {
                    let (key, value) = keys(&input).last().unwrap_or_default();
                    errors.put_at(&entry.path(entities), dangling_reference(key, value, kind.name).into());
                    continue;
                }
                None => {
                    entry.key = input.get("username").and_then(Value::as_str).map(Box::from);
                    index.insert(kind, &input, entities.len());
                    entities.push(entry);
                    entities.len() - 1
                }
            };
            let (consumer, group) = if is_group { (owner, named) } else { (named, owner) };
            // A group without a name has an error of its own.
            if let Some(name) = entities[group].key.as_deref().filter(|_| pairs.insert((consumer, group))) {
                let fields = json!({ "consumer_group": name }).to_string().into();
                let place = (GROUPS, if is_group { place.1 } else { 0 });
                entities.push(ConfigEntity::new(
                    Kind::of(&consumer_group_consumer::DECLARATION),
                    place,
                    fields,
                    Some(("consumer", consumer)),
                ));
            }
        }
    }
}

impl NameIndex {
    fn insert(&mut self, kind: Kind, input: &Doc, at: usize) {
        keys(input).for_each(|(key, value)| _ = self.0.entry((kind, key, normalized(key, value))).or_insert(at));
    }

    fn find(&self, kind: Kind, entry: &Doc) -> Option<usize> {
        keys(entry).find_map(|(key, value)| self.0.get(&(kind, key, normalized(key, value))).copied())
    }
}

fn keys(entry: &Doc) -> impl Iterator<Item = (&'static str, &str)> {
    KEYS.into_iter().filter_map(|key| Some((key, entry.get(key)?.as_str()?)))
}

fn normalized(key: &str, value: &str) -> String {
    Uuid::try_parse(value).ok().filter(|_| key == "id").map_or_else(|| value.to_owned(), |id| id.to_string())
}

/// Returns the error of an entry that should name an entity of `kind`.
fn problem(kind: Kind, entry: &Value) -> Option<Value> {
    let key = kind.endpoint_key.unwrap_or("id");
    let Some(members) = entry.as_object() else { return Some(format!("expected a record with '{key}'").into()) };
    if let Some(unknown) = members.keys().find(|name| kind.field(name).is_none()) {
        return Some(json!({ unknown: UNKNOWN }));
    }
    let error = if entry[key].is_null() { REQUIRED } else { "expected a string" };
    keys(members).next().is_none().then(|| json!({ key: error }))
}
