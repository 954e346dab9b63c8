//! Which fields of entities and of the configs of plugins hold secrets, and documents without them.

use serde_json::Value;
use tidegate_entity::declare::rules::is_vault_reference;
use tidegate_entity::declare::{Auto, Field, FieldType, RecordSchema, Replacement};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::{Doc, Entity, Kind};

/// Stands for a secret in JSON, as in the settings of `GET /`.
pub(crate) const MASKED: &str = "******";

/// Names of lists whose elements are no secrets, although they accept references to a vault.
const PUBLIC_LISTS: &[&str] =
    &["extra_jwks_uris", "issuers_allowed", "login_redirect_uri", "logout_redirect_uri", "scopes"];
/// Names of fields that hold a secret wherever they occur, although their declarations do not mark them as encrypted.
const SECRET_NAMES: &[&str] = &[
    "access_token",
    "client_secret",
    "gcp_service_account_json",
    "http_proxy_authorization",
    "https_proxy_authorization",
    "jwk",
    "key_alt",
    "logs_endpoint",
    "password",
    "private_key",
    "refresh_token",
    "secret",
    "session_id",
    "token",
    "traces_endpoint",
];

/// Fields that hold a secret in one kind only.
const SECRETS_OF_KINDS: &[(Kind, &str)] = &[
    (Kind::ACME_STORAGE, "value"),
    (Kind::ADMIN_TOKENS, "hash"),
    (Kind::ADMIN_TOKENS, "public_key"),
    (Kind::CERTIFICATES, "key"),
    (Kind::KEYAUTH_CREDENTIALS, "key"),
    (Kind::SESSIONS, "data"),
];

/// Whether a field of an entity holds a secret.
pub fn is_secret_of(kind: Kind, name: &str) -> bool {
    SECRET_NAMES.contains(&name) || SECRETS_OF_KINDS.contains(&(kind, name))
}

/// Whether a text field holds a secret. `kind` is `None` in the config of a plugin. For an element of a list or a map,
/// `name` is the name of that.
pub fn is_secret(kind: Option<Kind>, field: &Field, name: &str) -> bool {
    field.encrypted
        || match kind {
            Some(kind) => is_secret_of(kind, name),
            // Elements that accept a reference to a vault are values of headers, such as `Authorization`.
            None => {
                SECRET_NAMES.contains(&name)
                    || field.auto == Some(Auto::Secret)
                    || (field.name.is_empty() && field.referenceable && !PUBLIC_LISTS.contains(&name))
            }
        }
}

/// Returns a stored document with its secrets masked. So is the whole config of a plugin that this node lacks, and each
/// nested member that no declaration has. A reference to a vault only names a secret, and stays.
pub fn masked(kind: Kind, mut doc: Doc, plugins: &Plugins) -> Doc {
    let names = kind.plugin_fields();
    let plugin = names.and_then(|names| plugins.named(doc.get(names.name)?.as_str()?));
    for (name, value) in &mut doc {
        match (names.is_some_and(|names| names.config == name), plugin, kind.field(name)) {
            (true, Some(plugin), _) => mask_record(None, &plugin.config, value),
            (true, None, _) => mask(value),
            (false, _, Some(field)) => mask_field(Some(kind), field, name, value),
            (false, _, None) if is_secret_of(kind, name) => mask(value),
            (false, _, None) => {}
        }
    }
    doc
}

/// Returns the values that `masked` hides, and of a list each element.
pub fn secrets_of(entity: &Entity, plugins: &Plugins) -> Vec<Value> {
    let shown = masked(entity.kind(), entity.doc(), plugins);
    let mut secrets = Vec::new();
    add_hidden(&entity.doc().into(), &shown.into(), &mut secrets);
    secrets
}

fn add_hidden(clear: &Value, shown: &Value, found: &mut Vec<Value>) {
    match clear {
        _ if clear == shown => {}
        Value::Object(members) => members.iter().for_each(|(name, value)| add_hidden(value, &shown[name], found)),
        Value::Array(list) => list.iter().enumerate().for_each(|(at, value)| add_hidden(value, &shown[at], found)),
        secret => found.push(secret.clone()),
    }
}

fn mask_record(kind: Option<Kind>, schema: &RecordSchema, record: &mut Value) {
    let Value::Object(members) = record else { return mask(record) };
    for (name, value) in members {
        let shorthand = schema.shorthands.iter().find(|shorthand| shorthand.name == name);
        let field = match shorthand.map(|shorthand| &shorthand.replacement) {
            Some(Replacement::Alias { path, .. }) => field_at(schema, path),
            Some(Replacement::Renamed { name, .. }) => field_at(schema, &[name]),
            Some(Replacement::Expand(_)) | None => field_at(schema, &[name]),
        };
        match field {
            Some(field) => mask_field(kind, field, field.name, value),
            None if shorthand.is_some() && (value.is_number() || value.is_boolean()) => {}
            None => mask(value),
        }
    }
}

fn field_at(schema: &RecordSchema, path: &[&str]) -> Option<&'static Field> {
    let (name, rest) = path.split_first()?;
    let field = schema.fields.iter().find(|field| field.name == *name)?;
    match field.field_type {
        FieldType::Record(inner) if !rest.is_empty() => field_at(inner, rest),
        _ => Some(field),
    }
}

fn mask_field(kind: Option<Kind>, field: &Field, name: &str, value: &mut Value) {
    match (field.field_type, value) {
        (FieldType::Record(record), value) => mask_record(kind, record, value),
        (FieldType::Array(element) | FieldType::Set(element), Value::Array(elements)) if !field.encrypted => {
            elements.iter_mut().for_each(|value| mask_field(kind, element, name, value));
        }
        (FieldType::Map { values, .. }, Value::Object(members)) if !field.encrypted => {
            members.values_mut().for_each(|value| mask_field(kind, values, name, value));
        }
        (_, Value::Bool(_) | Value::Number(_)) => {}
        (_, value) if is_secret(kind, field, name) => mask(value),
        _ => {}
    }
}

fn mask(value: &mut Value) {
    if !value.is_null() && !is_vault_reference(value) {
        *value = MASKED.into();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;
    use tidegate_plugins::installed;

    use super::*;

    #[test]
    fn an_old_name_is_masked_as_its_field_is() {
        let config = json!({"redis_host": "a.test", "redis_port": 6379, "redis_ssl": false, "redis_password": "hush"});
        let doc = json!({"name": "rate-limiting", "config": config}).as_object().unwrap().clone();
        let expected =
            json!({"redis_host": "a.test", "redis_port": 6379, "redis_ssl": false, "redis_password": MASKED});
        assert_eq!(masked(Kind::PLUGINS, doc, &installed::declarations())["config"], expected);
    }
}
