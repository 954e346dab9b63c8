//! Reads consumers and API keys directly from their packed form, because a start does so for each customer.

use std::borrow::Cow;

use crate::doc::Reference;
use crate::kinds::consumer::Consumer;
use crate::kinds::credentials::keyauth_credential::KeyauthCredential;
use crate::stored::Entity;
use crate::stored::checked::EXPIRES_AT;

impl Consumer {
    /// Reads the fields of an entity without parsing its document. A name that is no string counts as absent.
    pub fn of(entity: &Entity) -> Self {
        let text = |name| entity.text_member(name).map(Cow::into_owned);
        Self { id: entity.id(), username: text("username"), custom_id: text("custom_id") }
    }
}

impl KeyauthCredential {
    /// As `Entity::read`, but parses no JSON for a key that never expires.
    pub fn of(entity: &Entity) -> Result<Self, Box<str>> {
        let is_permanent =
            entity.packed().undeclared(EXPIRES_AT).is_none_or(|value| matches!(value, b"null" | b"[null]"));
        match entity.text_member("key").zip(entity.reference("consumer")).filter(|_| is_permanent) {
            Some((key, id)) => {
                Ok(Self { id: entity.id(), key: key.into_owned(), consumer: Reference { id }, expires_at: None })
            }
            None => entity.read(),
        }
    }
}
