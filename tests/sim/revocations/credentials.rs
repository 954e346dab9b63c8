//! The credentials of the simulation, the writes to them, and what each write revokes.

use serde_json::{Value, json};
use tidegate_entity::Kind;
use tidegate_entity::syntax::key_hash::stored_form;
use uuid::Uuid;

use crate::node::{Disk, EntityKey};

/// Each kind has one entity. The deletion of the session is a logout.
pub const CREDENTIALS: [Credential; 4] = [
    Credential { kind: Kind::KEYAUTH_CREDENTIALS, secret: "key" },
    Credential { kind: Kind::BASICAUTH_CREDENTIALS, secret: "password" },
    Credential { kind: Kind::ADMIN_TOKENS, secret: "hash" },
    Credential { kind: Kind::SESSIONS, secret: "session_id" },
];

pub const EDITS: [Edit; 6] = [Edit::Delete, Edit::Delete, Edit::Replace, Edit::Shorten, Edit::Tag, Edit::Hash];

const ID: Uuid = Uuid::from_u128(1);
/// A Unix time in seconds that no run reaches.
const FAR_S: u64 = 2_000_000_000;

#[derive(Clone, Copy, Debug)]
pub struct Credential {
    pub kind: Kind,
    /// The name of the field with the secret.
    secret: &'static str,
}

#[derive(Clone, Copy, Debug)]
pub enum Edit {
    Delete,
    Replace,
    Shorten,
    Tag,
    Hash,
}

/// The documents that must not be in use any more: those that contain one of the texts.
#[derive(Debug)]
pub struct Revoked {
    key: EntityKey,
    texts: Vec<String>,
}

impl Credential {
    pub fn key(self) -> EntityKey {
        (self.kind.name.to_owned(), ID.into_bytes())
    }

    /// Returns the document after an edit, or a new one with the same id if there is none. `serial` is never repeated.
    pub fn edited(self, before: Option<&str>, edit: Edit, serial: u64) -> (Option<String>, Option<Revoked>) {
        let fresh = format!("secret-{serial}.");
        let Some(before) = before else {
            let doc = json!({"id": ID, "name": format!("creation-{serial}."), self.secret: fresh});
            return (Some(doc.to_string()), None);
        };

        let mut doc: Value = before.parse().unwrap();
        let secret = doc[self.secret].as_str().unwrap().to_owned();
        let revoked = |texts| Some(Revoked { key: self.key(), texts });
        match edit {
            // Also revokes the secrets that other nodes give to this entity meanwhile.
            Edit::Delete => return (None, revoked(vec![doc["name"].to_string()])),
            Edit::Replace => {
                doc[self.secret] = fresh.into();
                let mut clear = (0..serial).map(|earlier| format!("secret-{earlier}."));
                let clear = clear.find(|clear| *clear == secret || stored_form(clear) == secret).unwrap();
                return (Some(doc.to_string()), revoked(vec![stored_form(&clear).into_owned(), clear]));
            }
            Edit::Shorten if self.kind.ttl => doc["expires_at"] = json!(FAR_S - serial),
            Edit::Hash if self.kind.has_hashable_key() => doc[self.secret] = json!(stored_form(&secret)),
            Edit::Tag | Edit::Shorten | Edit::Hash => doc["tags"] = json!([serial.to_string()]),
        }
        (Some(doc.to_string()), None)
    }
}

impl Revoked {
    pub fn is_admitted_by(&self, disk: &Disk) -> bool {
        disk.docs.get(&self.key).is_some_and(|doc| self.texts.iter().any(|text| doc.contains(text)))
    }
}
