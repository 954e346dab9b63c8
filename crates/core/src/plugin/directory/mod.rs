//! Index of consumers and their credentials, for plugins that identify consumers.
//!
//! The directory is part of the snapshot, the compiled configuration, so a request sees one consistent state and no
//! lookup waits for I/O. It has the customers as packed rows (`rows`). The `find_` methods return a view of one, with the
//! header values that each authenticated request sends to the upstream (`views`).

pub mod api_keys;
pub mod blocks;
pub mod groups;
mod identities;
mod maps;
pub mod rows;
pub mod sharded_map;
pub mod tickets;
mod views;

use std::sync::Arc;

use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::plugin::directory::blocks::BlockIndex;
use crate::plugin::directory::groups::GroupDirectory;
pub use crate::plugin::directory::identities::{
    Credential, CredentialData, CredentialKind, CredentialRef, Principal, VerificationData, uuid_header,
};
use crate::plugin::directory::rows::{ConsumerName, CustomerRows};
use crate::plugin::directory::sharded_map::ShardedMap;
use crate::plugin::directory::tickets::TicketIndex;

/// The consumers and credentials of a snapshot. Clones share the entries of all maps.
///
/// In the directory of a snapshot, reading a map of consumers or credentials unpacks all of them, which triples their
/// memory. So do the methods that return a reference to one. The `find_` methods unpack only the one that they return.
#[derive(Clone, Default)]
pub struct Directory {
    pub consumers: ShardedMap<Uuid, Arc<Principal>>,
    pub consumers_by_username: ShardedMap<Arc<str>, Arc<Principal>>,
    pub credentials: Arc<CredentialIndex>,
    /// The credentials whose `CredentialData::is_referenced` is true, by id.
    pub credentials_by_id: ShardedMap<Uuid, Arc<Credential>>,
    /// The groups of consumers, for the plugin `acl` and for the plugin instances of consumer groups.
    pub groups: Arc<GroupDirectory>,
    /// Entities that plugins create for their clients, such as OAuth 2 tokens and sessions.
    pub tickets: Arc<TicketIndex>,
}

/// Credentials by kind and lookup key.
#[derive(Clone, Default)]
pub struct CredentialIndex {
    /// What the maps of the directory are views of; `None` if they were filled entry by entry.
    rows: Option<Arc<CustomerRows>>,
    by_kind: Vec<(Kind, CredentialsByKey)>,
    /// `None`: no client is blocked.
    blocks: Option<Arc<BlockIndex>>,
    /// Consumers by `custom_id`, which identifies them in the certificates and tokens of others.
    pub consumers_by_custom_id: ShardedMap<Arc<str>, Arc<Principal>>,
    /// The ids of consumer groups by the names that tokens can have.
    pub consumer_groups_by_name: ShardedMap<Arc<str>, Uuid>,
}

/// The credentials of one kind, by `CredentialData::lookup_key`.
type CredentialsByKey = ShardedMap<Arc<str>, Arc<Credential>>;

impl Directory {
    /// Replaces all consumers and credentials.
    pub fn set_rows(&mut self, rows: CustomerRows) {
        let rows = Arc::new(rows);
        self.consumers = maps::consumers(&rows, |consumer| Some(consumer.id));
        self.consumers_by_username = maps::consumers(&rows, |consumer| consumer.username.clone());
        self.credentials_by_id = maps::referenced_credentials(&rows);

        let index = Arc::make_mut(&mut self.credentials);
        let kinds = rows.credentials.iter().map(|of_kind| of_kind.declared.kind);
        index.by_kind = kinds.map(|kind| (kind, maps::credentials_by_key(&rows, kind))).collect();
        index.consumers_by_custom_id = maps::consumers(&rows, |consumer| consumer.custom_id().map(Arc::from));
        index.rows = Some(rows);
    }

    /// Replaces all blocks.
    pub fn set_blocks(&mut self, blocks: Option<BlockIndex>) {
        Arc::make_mut(&mut self.credentials).blocks = blocks.map(Arc::new);
    }

    /// Lets `find_credential_by_id` find a credential, in a directory without rows.
    pub(crate) fn add_by_id(&mut self, credential: Arc<Credential>) {
        self.credentials_by_id.insert(credential.reference.id, credential);
    }

    /// Replaces all blocks by those of another directory.
    pub fn share_blocks_of(&mut self, other: &Self) {
        Arc::make_mut(&mut self.credentials).blocks.clone_from(&other.credentials.blocks);
    }

    /// Returns `None` if the configuration has no blocks.
    #[inline]
    pub fn blocks(&self) -> Option<&BlockIndex> {
        self.credentials.blocks.as_deref()
    }

    pub fn find_consumer(&self, id: Uuid) -> Option<Arc<Principal>> {
        self.consumers.find(&id, || self.rows()?.consumer(id))
    }

    pub fn find_by_username(&self, username: &str) -> Option<Arc<Principal>> {
        self.consumers_by_username.find(username, || self.rows()?.consumer_named(ConsumerName::Username, username))
    }

    pub fn find_by_custom_id(&self, custom_id: &str) -> Option<Arc<Principal>> {
        let in_rows = || self.rows()?.consumer_named(ConsumerName::CustomId, custom_id);
        self.credentials.consumers_by_custom_id.find(custom_id, in_rows)
    }

    /// Returns the consumer that the option `anonymous` of authentication plugins names.
    pub fn find_by_id_or_username(&self, name: &str) -> Option<Arc<Principal>> {
        name.parse().ok().and_then(|id| self.find_consumer(id)).or_else(|| self.find_by_username(name))
    }

    /// Returns the credential of this kind with this lookup key.
    pub fn find_credential(&self, kind: Kind, lookup_key: &str) -> Option<Arc<Credential>> {
        self.credentials.with_kind(kind)?.find(lookup_key, || self.rows()?.credential(kind, lookup_key))
    }

    /// Returns a credential of this kind whose `CredentialData::is_referenced` is true. May also return another one.
    pub fn find_credential_by_id(&self, kind: Kind, id: Uuid) -> Option<Arc<Credential>> {
        self.credentials_by_id.find(&id, || self.rows()?.credential_by_id(kind, id))
    }

    /// Returns the entity of a credential of any kind.
    pub fn credential_entity(&self, id: Uuid) -> Option<&Entity> {
        self.rows()?.credentials.iter().find_map(|of_kind| of_kind.rows.by_id.get(id)).map(AsRef::as_ref)
    }

    /// Returns the entities of all consumers, in no particular order.
    pub fn consumer_entities(&self) -> Box<dyn Iterator<Item = &Arc<Entity>> + '_> {
        match self.rows().filter(|_| self.consumers.is_view()) {
            Some(rows) => Box::new(rows.consumers.by_id.iter()),
            None => Box::new(self.consumers.values().map(|consumer| &consumer.entity)),
        }
    }

    /// As `find_by_id_or_username`, but unpacks all consumers.
    pub fn consumer(&self, id_or_username: &str) -> Option<&Principal> {
        let by_id = id_or_username.parse().ok().and_then(|id: Uuid| self.consumers.get(&id));
        by_id.or_else(|| self.consumers_by_username.get(id_or_username)).map(Arc::as_ref)
    }

    /// As `find_by_custom_id`, but unpacks all consumers.
    pub fn consumer_by_custom_id(&self, custom_id: &str) -> Option<&Principal> {
        self.credentials.consumers_by_custom_id.get(custom_id).map(Arc::as_ref)
    }

    fn rows(&self) -> Option<&CustomerRows> {
        self.credentials.rows.as_deref()
    }
}

impl CredentialIndex {
    /// As `Directory::find_credential`, but unpacks all credentials of the kind.
    pub fn find(&self, kind: Kind, lookup_key: &str) -> Option<&Credential> {
        self.with_kind(kind)?.get(lookup_key).map(AsRef::as_ref)
    }

    /// Returns the map of the credentials of a kind, and creates it if necessary.
    pub fn of_kind(&mut self, kind: Kind) -> &mut CredentialsByKey {
        let at = self.by_kind.iter().position(|(other, _)| *other == kind).unwrap_or_else(|| {
            self.by_kind.push((kind, CredentialsByKey::default()));
            self.by_kind.len() - 1
        });
        &mut self.by_kind[at].1
    }

    /// There are few kinds, so a linear search is sufficient.
    #[inline]
    fn with_kind(&self, kind: Kind) -> Option<&CredentialsByKey> {
        self.by_kind.iter().find(|(other, _)| *other == kind).map(|(_, credentials)| credentials)
    }
}
