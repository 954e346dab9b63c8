//! Index of consumers and their credentials, for plugins that identify consumers.
//!
//! The directory is part of the snapshot, the compiled configuration, so a request sees one consistent state and no
//! lookup waits for I/O. Header values are made once per consumer and credential, because each authenticated request
//! sends them to the upstream.

pub mod api_keys;
pub mod groups;
pub mod sharded_map;
pub mod tickets;

use std::any::Any;
use std::sync::Arc;

use http::HeaderValue;
use tidegate_entity::kinds::consumer::Consumer;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::plugin::directory::groups::GroupDirectory;
use crate::plugin::directory::sharded_map::ShardedMap;
use crate::plugin::directory::tickets::TicketIndex;

/// The consumers and credentials of a snapshot. Clones share the entries of all maps.
#[derive(Clone, Default)]
pub struct Directory {
    pub consumers: ShardedMap<Uuid, Arc<Principal>>,
    pub consumers_by_username: ShardedMap<Arc<str>, Arc<Principal>>,
    pub credentials: Arc<CredentialIndex>,
    /// The credentials whose `CredentialData::is_referenced` is true, by id.
    pub credentials_by_id: ShardedMap<Uuid, Arc<Credential>>,
    /// The groups of consumers, for the plugin `acl`.
    pub groups: Arc<GroupDirectory>,
    /// Entities that plugins create for their clients, such as OAuth 2 tokens and sessions.
    pub tickets: Arc<TicketIndex>,
}

impl Directory {
    /// Returns the consumer with this id or username, for the option `anonymous` of authentication plugins.
    pub fn consumer(&self, id_or_username: &str) -> Option<&Principal> {
        let by_id = id_or_username.parse().ok().and_then(|id: Uuid| self.consumers.get(&id));
        by_id.or_else(|| self.consumers_by_username.get(id_or_username)).map(Arc::as_ref)
    }

    /// Returns the consumer with this `custom_id`.
    pub fn consumer_by_custom_id(&self, custom_id: &str) -> Option<&Principal> {
        self.credentials.consumers_by_custom_id.get(custom_id).map(Arc::as_ref)
    }
}

/// A consumer, with the header values that identify it to upstreams.
#[derive(Debug)]
pub struct Principal {
    pub id: Uuid,
    /// The consumer entity, for log documents.
    pub entity: Arc<Entity>,
    pub username: Option<Arc<str>>,
    pub id_header: HeaderValue,
    /// `None` if the consumer has no username, or one that is not valid in a header.
    pub username_header: Option<HeaderValue>,
    pub custom_id_header: Option<HeaderValue>,
}

impl Principal {
    pub fn new(consumer: Consumer, entity: Arc<Entity>) -> Self {
        let header = |text: &Option<String>| HeaderValue::from_bytes(text.as_ref()?.as_bytes()).ok();
        Self {
            id: consumer.id,
            entity,
            id_header: uuid_header(consumer.id),
            username_header: header(&consumer.username),
            custom_id_header: header(&consumer.custom_id),
            username: consumer.username.map(Arc::from),
        }
    }

    /// Returns the `custom_id`, unless it is not valid in a header.
    pub fn custom_id(&self) -> Option<&str> {
        str::from_utf8(self.custom_id_header.as_ref()?.as_bytes()).ok()
    }
}

/// Identifies the credential that authenticated a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CredentialRef {
    pub id: Uuid,
}

/// A kind of credentials, declared by the plugin that accepts them. The snapshot indexes the credentials of all kinds
/// together.
pub struct CredentialKind {
    pub kind: Kind,
    /// Reads a credential from its entity. The error is the reason why the credential cannot be used.
    pub read: fn(&Entity) -> Result<CredentialData, Box<str>>,
}

/// The data of a credential entity.
#[derive(Clone)]
pub struct CredentialData {
    /// The value in a request by which the credential is found, such as an API key or a username. Unique within the
    /// kind.
    pub lookup_key: Arc<str>,
    /// Id of the consumer that the credential belongs to.
    pub consumer: Uuid,
    /// Unix time in seconds at which the credential expires; `None`: never.
    pub expires_at_s: Option<i64>,
    /// Whether other entities, such as tokens, or the redaction of logs find the credential by its id.
    pub is_referenced: bool,
    /// Value of the header `X-Credential-Identifier` for upstreams; `None` if the text is not valid in a header.
    pub identifier: Option<HeaderValue>,
    pub verification_data: Option<VerificationData>,
}

/// Data with which a plugin verifies requests, such as a password hash. Each plugin has its own type for it.
pub type VerificationData = Arc<dyn Any + Send + Sync>;

/// A credential together with its consumer.
pub struct Credential {
    pub reference: CredentialRef,
    pub consumer: Arc<Principal>,
    /// Unix time in seconds at which the credential expires; `None`: never.
    pub expires_at_s: Option<i64>,
    pub identifier: Option<HeaderValue>,
    pub verification_data: Option<VerificationData>,
}

impl Credential {
    pub fn new(id: Uuid, consumer: Arc<Principal>, data: &CredentialData) -> Self {
        Self {
            reference: CredentialRef { id },
            consumer,
            expires_at_s: data.expires_at_s,
            identifier: data.identifier.clone(),
            verification_data: data.verification_data.clone(),
        }
    }

    /// Returns the verification data if it has the type `T`. Each plugin has its own type for it.
    pub fn verification<T: Any>(&self) -> Option<&T> {
        self.verification_data.as_ref()?.downcast_ref()
    }
}

/// Credentials by kind and lookup key.
#[derive(Clone, Default)]
pub struct CredentialIndex {
    by_kind: Vec<(Kind, CredentialsByKey)>,
    /// Consumers by `custom_id`, which identifies them in the certificates and tokens of others.
    pub consumers_by_custom_id: ShardedMap<Arc<str>, Arc<Principal>>,
    /// The ids of consumer groups by the names that tokens can have.
    pub consumer_groups_by_name: ShardedMap<Arc<str>, Uuid>,
}

/// The credentials of one kind, by `CredentialData::lookup_key`.
type CredentialsByKey = ShardedMap<Arc<str>, Arc<Credential>>;

impl CredentialIndex {
    /// Returns the credential of this kind with this lookup key. There are few kinds, so a linear search for the kind
    /// is sufficient.
    pub fn find(&self, kind: Kind, lookup_key: &str) -> Option<&Credential> {
        let (_, credentials) = self.by_kind.iter().find(|(other, _)| *other == kind)?;
        credentials.get(lookup_key).map(AsRef::as_ref)
    }

    /// Returns the map of the credentials of a kind, and creates it if necessary.
    pub fn of_kind(&mut self, kind: Kind) -> &mut CredentialsByKey {
        let at = self.by_kind.iter().position(|(other, _)| *other == kind).unwrap_or_else(|| {
            self.by_kind.push((kind, CredentialsByKey::default()));
            self.by_kind.len() - 1
        });
        &mut self.by_kind[at].1
    }
}

/// Returns an id as a header value.
pub fn uuid_header(id: Uuid) -> HeaderValue {
    let mut text = Uuid::encode_buffer();
    HeaderValue::from_str(id.hyphenated().encode_lower(&mut text)).unwrap_or(HeaderValue::from_static(""))
}
