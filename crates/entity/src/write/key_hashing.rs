//! The option `hash_key` of writes of API keys. A credential that is hashed stays so, also when it gets a new key.
//! A reference to a vault is no secret, and is stored as it is.
//!
//! The first build of 0.2.0 compares clear text, so it would accept the stored form as a key. Therefore the internal member
//! `expires_at` of a hashed key is a list. That version stores and replicates such an entity, but cannot read it as a
//! credential. The list has the time, and then the key's hint, if it has one. Versions without hints would show a further
//! member in their exports, and then refuse these.

use serde_json::{Value, json};

use crate::declare::rules::is_reference;
use crate::declare::violations::Violations;
use crate::doc::Doc;
use crate::kinds::credentials::keyauth_credential::{HASH_KEY, KEY_HINT, LAST_USED_AT, is_hashed, key_of};
use crate::stored::api_key::stored_hint;
use crate::stored::checked::{EXPIRES_AT, expires_at};
use crate::syntax::key_hash::{is_stored_form, stored_form};
use crate::syntax::key_hint;
use crate::validate::rejection::Rejection;

const IRREVERSIBLE: &str = "a hashed key cannot become a clear one: leave this field out, or create another key";
const NO_HINT: &str =
    "expected the hint that the gateway has shown, such as acme_…x7Qp: leave this field out otherwise";

/// What one write does with its key.
pub(super) struct KeyHashing {
    is_requested: bool,
    /// The member `key` of the entity that the write changes or replaces.
    previous: Option<String>,
    previous_hint: Option<String>,
    /// The hint in the input, as an export has it.
    sent_hint: Option<String>,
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
        let sent_hint = match input.remove(KEY_HINT) {
            None | Some(Value::Null) => None,
            Some(Value::String(hint)) if key_hint::is_hint(&hint) => Some(hint),
            Some(_) => return Err(Rejection::Schema(Violations::field(KEY_HINT, NO_HINT))),
        };
        Ok(Self {
            is_requested,
            previous: existing.and_then(key_of).map(str::to_owned),
            previous_hint: existing.and_then(stored_hint).map(str::to_owned),
            sent_hint,
        })
    }

    /// Gives a complete document its stored form. Returns the clear key if it was hashed and the entity did not have it.
    pub(super) fn apply(self, doc: &mut Doc) -> Option<Box<str>> {
        let key = key_of(doc).filter(|key| self.is_requested || is_stored_form(key))?.to_owned();
        if is_reference(key.as_bytes()) {
            return None;
        }
        let stored = stored_form(&key).into_owned();
        let is_kept = self.previous.is_some_and(|previous| stored_form(&previous) == stored);
        let known_hint = if is_kept {
            self.previous_hint.or(self.sent_hint)
        } else {
            // A client that sends a response back with another key has the hint of the old one.
            self.sent_hint.filter(|hint| self.previous_hint.as_ref() != Some(hint))
        };
        hash_with_hint(doc, known_hint);
        (stored != key && !is_kept).then(|| key.into())
    }
}

/// Turns the complete document of an API key into that of the hashed key.
pub(crate) fn hash_in(doc: &mut Doc) {
    hash_with_hint(doc, stored_hint(doc).map(str::to_owned));
}

/// `known_hint` counts only if the document has a stored form, from which no hint follows.
fn hash_with_hint(doc: &mut Doc, known_hint: Option<String>) {
    let Some(key) = key_of(doc).filter(|key| !is_reference(key.as_bytes())) else { return };
    let hint = if is_stored_form(key) { known_hint } else { key_hint::of_key(key) };
    if let Some(Value::String(key)) = doc.get_mut("key") {
        *key = stored_form(key).into_owned();
    }
    let end = expires_at(doc);
    doc.insert(EXPIRES_AT.to_owned(), hint.map_or_else(|| json!([end]), |hint| json!([end, hint])));
}
