//! What tells stored API keys apart without their secrets.

use crate::declare::rules::is_reference;
use crate::doc::Doc;
use crate::kinds::credentials::keyauth_credential::key_of;
use crate::kinds::setting_tags::KEY_NAME;
use crate::stored::Entity;
use crate::stored::checked::EXPIRES_AT;
use crate::syntax::key_hint;

/// Returns the name of an API key.
pub fn name_of(key: &Entity) -> Option<String> {
    key.tags().iter().find_map(|tag| KEY_NAME.value_of(tag)).map(str::to_owned)
}

/// Returns the part of an API key that lists may show, whether the key is hashed or not.
pub fn hint_of(key: &Entity) -> Option<String> {
    let doc = key.members(&["key"]);
    let clear = key_of(&doc).filter(|key| !is_reference(key.as_bytes()));
    stored_hint(&doc).map(str::to_owned).or_else(|| key_hint::of_key(clear?))
}

/// Returns the hint in the stored document of a hashed key.
pub(crate) fn stored_hint(doc: &Doc) -> Option<&str> {
    doc.get(EXPIRES_AT)?.get(1)?.as_str()
}
