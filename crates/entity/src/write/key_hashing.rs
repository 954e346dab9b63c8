//! The option `hash_key` of writes of API keys. A credential that is hashed stays so, also when it gets a new key.
//! A reference to a vault is no secret, and is stored as it is.
//!
//! The first build of 0.2.0 compares clear text, so it would accept the stored form as a key. Therefore the internal member
//! `expires_at` of a hashed key is a list with one element. That version stores and replicates such an entity, but cannot
//! read it as a credential.

use serde_json::{Value, json};

use crate::declare::rules::is_reference;
use crate::declare::violations::Violations;
use crate::doc::Doc;
use crate::kinds::credentials::keyauth_credential::{HASH_KEY, LAST_USED_AT, is_hashed, key_of};
use crate::stored::checked::{EXPIRES_AT, expires_at};
use crate::syntax::key_hash::{is_stored_form, stored_form};
use crate::validate::rejection::Rejection;

const IRREVERSIBLE: &str = "a hashed key cannot become a clear one: leave this field out, or create another key";

/// What one write does with its key.
pub(super) struct KeyHashing {
    is_requested: bool,
    /// The member `key` of the entity that the write changes or replaces.
    previous: Option<String>,
}

impl KeyHashing {
    /// Removes the members that are no fields from the input. `existing` is the entity that the write changes or replaces.
    pub(super) fn take(input: &mut Doc, existing: Option<&Doc>) -> Result<Self, Rejection> {
        let invalid = |text: &str| Err(Rejection::Schema(Violations::field(HASH_KEY, text)));
        let was_hashed = existing.is_some_and(is_hashed);
        input.remove(LAST_USED_AT);
        let is_requested = match input.remove(HASH_KEY) {
            None | Some(Value::Null) => was_hashed,
            Some(Value::Bool(false)) if was_hashed => return invalid(IRREVERSIBLE),
            Some(Value::Bool(is_requested)) => is_requested,
            Some(_) => return invalid("expected a boolean"),
        };
        Ok(Self { is_requested, previous: existing.and_then(key_of).map(str::to_owned) })
    }

    /// Gives a complete document its stored form. Returns the clear key if it was hashed and the entity did not have it.
    pub(super) fn apply(self, doc: &mut Doc) -> Option<Box<str>> {
        let key = key_of(doc).filter(|key| self.is_requested || is_stored_form(key))?.to_owned();
        if is_reference(key.as_bytes()) {
            return None;
        }
        let stored = stored_form(&key).into_owned();
        let is_new = stored != key && self.previous.is_none_or(|previous| stored_form(&previous) != stored);
        hash_in(doc);
        is_new.then(|| key.into())
    }
}

/// Turns the complete document of an API key into that of the hashed key.
pub(crate) fn hash_in(doc: &mut Doc) {
    if key_of(doc).is_some_and(|key| is_reference(key.as_bytes())) {
        return;
    }
    if let Some(Value::String(key)) = doc.get_mut("key") {
        *key = stored_form(key).into_owned();
    }
    doc.insert(EXPIRES_AT.to_owned(), json!([expires_at(doc)]));
}
