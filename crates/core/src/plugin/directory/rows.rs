//! The consumers and credentials of a snapshot as packed rows: the entities of the catalog behind indexes.

use std::sync::Arc;

use tidegate_entity::kinds::consumer::Consumer;
use tidegate_entity::stored::index::{EntitiesByHash, EntitiesById, KeyHashes, key_hash_of};
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::plugin::directory::identities::{Credential, CredentialKind, Principal};
use crate::plugin::directory::views;

/// Entities of one kind, by id and by the hashes of their keys. Clones share the entries.
#[derive(Clone, Default)]
pub struct IndexedRows {
    pub by_id: EntitiesById,
    pub by_key: EntitiesByHash,
}

/// The credentials of one kind. Each can be read, and has its secrets in place of vault references.
pub struct CredentialRows {
    pub declared: &'static CredentialKind,
    /// With the keys of `CredentialRows::keys`.
    pub rows: IndexedRows,
    /// Those that have a vault reference. Writes check only the text of a reference for uniqueness, so the key of such a
    /// credential can equal that of another.
    pub from_vaults: EntitiesById,
}

/// All consumers and credentials.
pub struct CustomerRows {
    /// With the keys of `CustomerRows::consumer_keys`.
    pub consumers: IndexedRows,
    /// The kinds that have credentials.
    pub credentials: Vec<CredentialRows>,
}

/// A field of a consumer that identifies it.
#[derive(Clone, Copy, Hash)]
pub(super) enum ConsumerName {
    Username,
    CustomId,
}

impl CredentialRows {
    /// Returns the hash by which a credential is found. The error is the reason why the credential cannot be used.
    pub fn keys(declared: &CredentialKind, entity: &Entity) -> Result<KeyHashes, Box<str>> {
        Ok(KeyHashes::from_elem(key_hash_of(&*(declared.read)(entity)?.lookup_key), 1))
    }

    /// Of credentials with the same key, the one with the greatest rank is valid.
    fn rank(&self, credential: &Credential) -> (bool, Uuid) {
        (self.from_vaults.get(credential.reference.id).is_some(), credential.reference.id)
    }
}

impl CustomerRows {
    /// Returns the hashes by which a consumer is found.
    pub fn consumer_keys(entity: &Entity) -> KeyHashes {
        let Consumer { username, custom_id, .. } = Consumer::of(entity);
        let names = [(ConsumerName::Username, username), (ConsumerName::CustomId, custom_id)];
        names.into_iter().filter_map(|(field, name)| Some(key_hash_of((field, name?.as_str())))).collect()
    }

    pub(super) fn consumer(&self, id: Uuid) -> Option<Arc<Principal>> {
        self.consumers.by_id.get(id).map(views::consumer)
    }

    pub(super) fn consumer_named(&self, field: ConsumerName, name: &str) -> Option<Arc<Principal>> {
        let has_name = |consumer: &Arc<Principal>| match field {
            ConsumerName::Username => consumer.username.as_deref() == Some(name),
            ConsumerName::CustomId => consumer.custom_id() == Some(name),
        };
        self.consumers.by_key.find(key_hash_of((field, name))).map(views::consumer).filter(has_name).last()
    }

    /// Returns the credential with a lookup key, unless its consumer does not exist.
    #[inline]
    pub(super) fn credential(&self, kind: Kind, lookup_key: &str) -> Option<Arc<Credential>> {
        let of_kind = self.of_kind(kind)?;
        let mut valid: Option<Arc<Credential>> = None;
        for row in of_kind.rows.by_key.find(key_hash_of(lookup_key)) {
            let Some(found) = views::credential(row, of_kind.declared, &self.consumers.by_id, Some(lookup_key)) else {
                continue;
            };
            if valid.as_ref().is_none_or(|other| of_kind.rank(other) < of_kind.rank(&found)) {
                valid = Some(found);
            }
        }
        valid
    }

    pub(super) fn credential_by_id(&self, kind: Kind, id: Uuid) -> Option<Arc<Credential>> {
        let of_kind = self.of_kind(kind)?;
        views::credential(of_kind.rows.by_id.get(id)?, of_kind.declared, &self.consumers.by_id, None)
    }

    /// There are few kinds, so a linear search is sufficient.
    fn of_kind(&self, kind: Kind) -> Option<&CredentialRows> {
        self.credentials.iter().find(|of_kind| of_kind.declared.kind == kind)
    }
}
