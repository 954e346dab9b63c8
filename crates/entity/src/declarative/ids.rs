//! Derives the ids of entities that have none in a declarative document. The same document gives the same ids on every
//! node and at every load.
//!
//! As in Kong, the id is a hash of the entity's natural key, such as the name. For an entity without a natural key,
//! Kong generates a random id, so nodes that load the same file have different configurations. Tidegate hashes the
//! entity's content instead.

use std::collections::HashMap;
use std::fmt::Write;

use serde_json::Value;
use tidegate_base::pace;
use uuid::Uuid;

use crate::declarative::config_entity::ConfigEntity;
use crate::doc::Doc;
use crate::kind::Kind;

/// Kong's UUID namespace for entities of declarative configurations.
const NAMESPACE: Uuid = Uuid::from_u128(0xfd02801f_0957_4a15_a55a_c8d9606f30b5);

/// Sets the id of each entity: the `id` in the document, or a derived one. An enclosing entity must come before the
/// entities nested in it.
pub(super) fn assign(entities: &mut [ConfigEntity]) {
    // Number of entities so far with the same kind and content, which makes their ids different.
    let mut seen: HashMap<Uuid, usize> = HashMap::new();
    for at in 0..entities.len() {
        pace::yield_point();
        let (before, rest) = entities.split_at_mut(at);
        let Some(entity) = rest.first_mut() else { return };
        let input = entity.input();
        let stated = input.get("id").and_then(Value::as_str).and_then(|id| Uuid::try_parse(id).ok());
        entity.id = stated.unwrap_or_else(|| {
            let parent = entity.parent.and_then(|(field, at)| Some((field, before.get(at)?.id)));
            let key = natural_key(entity.kind, &input, parent).unwrap_or_else(|| {
                let content = content_key(input, parent);
                let occurrences = seen.entry(id_of(entity.kind.name, &content)).or_default();
                *occurrences += 1;
                format!("{content}#{occurrences}")
            });
            id_of(entity.kind.name, &key)
        });
    }
}

/// Returns the id that Kong derives from the name of a kind and an entity's natural key.
fn id_of(kind: &str, key: &str) -> Uuid {
    Uuid::new_v5(&Uuid::new_v5(&NAMESPACE, kind.as_bytes()), key.as_bytes())
}

/// Returns the text that identifies an entity, in Kong's form: `KIND:*:VALUE:VALUE…` with the values of the kind's
/// `cache_key` fields, or the value of the endpoint key. `*` stands for Kong's workspace. Returns `None` when a value
/// is missing.
fn natural_key(kind: Kind, input: &Doc, parent: Option<(&str, Uuid)>) -> Option<String> {
    if kind.cache_key.is_empty() {
        let name = input.get(kind.endpoint_key?)?.as_str()?;
        return Some(name.to_owned());
    }
    let mut key = format!("{kind}:*");
    for name in kind.cache_key {
        let part = match (parent, input.get(*name)) {
            (Some((field, id)), _) if field == *name => id.to_string(),
            (_, Some(Value::String(text))) => text.clone(),
            (_, Some(Value::Object(reference))) => reference.get("id")?.as_str()?.to_owned(),
            (_, None | Some(Value::Null)) => {
                let field = kind.field(name)?;
                if field.tidegate_only {
                    continue;
                }
                if field.required || field.auto.is_some() {
                    return None;
                }
                String::new()
            }
            _ => return None,
        };
        let _ = write!(key, ":{part}");
    }
    Some(key)
}

/// Returns a text with all fields of an entity and the id of the enclosing entity.
fn content_key(input: Doc, parent: Option<(&str, Uuid)>) -> String {
    let mut key = String::from("content:");
    if let Some((field, id)) = parent {
        let _ = write!(key, "{field}={id}:");
    }
    write_canonical(&Value::Object(input), &mut key);
    key
}

/// Writes a value in a form similar to JSON, with members in alphabetical order.
fn write_canonical(value: &Value, out: &mut String) {
    match value {
        Value::Object(doc) => {
            let mut members: Vec<_> = doc.iter().collect();
            members.sort_by_key(|(name, _)| *name);
            out.push('{');
            for (name, value) in members {
                let _ = write!(out, "{}:", Value::from(name.as_str()));
                write_canonical(value, out);
                out.push(',');
            }
            out.push('}');
        }
        Value::Array(elements) => {
            out.push('[');
            for element in elements {
                write_canonical(element, out);
                out.push(',');
            }
            out.push(']');
        }
        leaf => {
            let _ = write!(out, "{leaf}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_ids_are_the_same_as_in_kong() {
        let check = |kind, key, id: &str| assert_eq!(id_of(kind, key).to_string(), id, "{kind} {key}");
        check("services", "my-service", "0855b320-0dd2-547d-891d-601e9b38647f");
        check("routes", "my-route", "481a9539-f49c-51b6-b2e2-fe99ee68866c");
        check("consumers", "bobo", "a331738c-d6d9-595e-a2cf-9cad8a78d622");
        check("upstreams", "foo", "fd56258d-1040-5e29-a78a-8f4d9082ec6f");
        check("key_sets", "ks", "27667a42-60c3-58a6-98a9-1ce7ab79e2d7");
        check(
            "plugins",
            "plugins:*:file-log::0855b320-0dd2-547d-891d-601e9b38647f:",
            "ff5af6e2-7c22-5b6c-834e-594211031e23",
        );
        check("basicauth_credentials", "basicauth_credentials:*:bb", "1c975909-6221-5238-9017-39c0523810f2");
        check("vaults", "vaults:*:vv", "16869250-c08d-5a58-998d-2950c813a3cf");
    }
}
