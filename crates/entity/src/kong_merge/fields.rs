//! Compares and merges the states of one entity by digests of their fields.
//!
//! A field is a member of the document, or of its `config`. The digests are stored, so their form must not change.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tidegate_base::hex::hex;

use crate::doc::Doc;
use crate::stored::Entity;
use crate::stored::checked::{EXPIRES_AT, expires_at};
use crate::syntax::key_hash::stored_form;

/// Length of a digest in bytes.
const DIGEST_LEN: usize = 8;
const CONFIG: &str = "config";
const IN_CONFIG: &str = "config.";
/// The member that repeats parts of a config under the names with which they were written.
const AS_SENT: &str = "as_sent";
/// The members whose changes are no differences.
const IGNORED: [&str; 4] = ["id", "created_at", "updated_at", AS_SENT];
/// The fields by which a credential is found, and those with which it is verified. The first that is set counts.
const LOGIN_NAMES: [&str; 4] = ["key", "username", "client_id", "subject_name"];
const LOGIN_SECRETS: [&str; 4] = ["rsa_public_key", "secret", "password", "client_secret"];

/// The digest of each field that is not null.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FieldDigests(BTreeMap<String, String>);

impl FieldDigests {
    /// A hashed API key has the digests of the clear one.
    pub(super) fn of(entity: &Entity) -> Self {
        let mut doc = entity.doc();
        doc.retain(|name, _| !IGNORED.contains(&name.as_str()));
        // Whether a route has its default `priority` depends on the router flavor.
        doc.retain(|name, value| name != "priority" || *value != 0);
        doc.insert(EXPIRES_AT.to_owned(), expires_at(&doc).into());
        if entity.kind().has_hashable_key()
            && let Some(Value::String(key)) = doc.get_mut("key")
        {
            *key = stored_form(key).into_owned();
        }
        if let Some(Value::Object(config)) = doc.remove(CONFIG) {
            doc.extend(config.into_iter().map(|(name, value)| (format!("{IN_CONFIG}{name}"), value)));
        }

        let mut digests = BTreeMap::new();
        for (name, value) in doc.into_iter().filter(|(_, value)| !value.is_null()) {
            let text = format!("{}.{name}={}", entity.kind(), canonical(value));
            digests.insert(name, hex(&digest(&SHA256, text.as_bytes()).as_ref()[..DIGEST_LEN]));
        }
        Self(digests)
    }

    /// Returns the names of the fields that differ.
    pub(super) fn differences<'a>(&'a self, other: &'a Self) -> BTreeSet<&'a str> {
        let names = self.0.keys().chain(other.0.keys());
        names.filter(|name| self.0.get(*name) != other.0.get(*name)).map(String::as_str).collect()
    }

    /// Returns a text that two credentials share if they admit the same client. `None` for a token or a session.
    pub(super) fn login(&self) -> Option<String> {
        let first = |names: [&str; 4]| names.into_iter().find_map(|name| self.0.get(name)).map(String::as_str);
        Some([first(LOGIN_NAMES)?, first(LOGIN_SECRETS).unwrap_or_default()].concat())
    }
}

/// Returns `ours` with these fields of `theirs`.
pub(super) fn with_fields(mut ours: Doc, theirs: &Doc, names: &BTreeSet<&str>) -> Doc {
    for name in names {
        let Some(name) = name.strip_prefix(IN_CONFIG) else {
            ours.insert((*name).to_owned(), theirs.get(*name).cloned().unwrap_or_default());
            continue;
        };
        let value = theirs.get(CONFIG).and_then(|config| config.get(name)).cloned().unwrap_or_default();
        let mut config = ours.get(CONFIG).and_then(Value::as_object).cloned().unwrap_or_default();
        config.insert(name.to_owned(), value);
        ours.insert(CONFIG.to_owned(), config.into());
        ours.shift_remove(AS_SENT);
    }
    ours
}

/// Removes what PostgreSQL does not preserve: the order of members, and the notation of numbers. Null equals absence.
fn canonical(value: Value) -> Value {
    match value {
        Value::Object(members) => {
            let sorted = BTreeMap::from_iter(members.into_iter().filter(|(_, value)| !value.is_null()));
            Value::Object(sorted.into_iter().map(|(name, value)| (name, canonical(value))).collect())
        }
        Value::Array(items) => items.into_iter().map(canonical).collect(),
        Value::Number(number) => number.as_f64().into(),
        Value::Null | Value::Bool(_) | Value::String(_) => value,
    }
}
