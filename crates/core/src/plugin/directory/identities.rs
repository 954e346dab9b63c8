//! A consumer and a credential in the form that requests use.

use std::any::Any;
use std::sync::Arc;

use http::HeaderValue;
use tidegate_entity::kinds::consumer::Consumer;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::plugin::values::utf8_value::utf8_value;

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

    pub fn of(entity: &Arc<Entity>) -> Self {
        Self::new(Consumer::of(entity), Arc::clone(entity))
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

    /// Returns what a plugin has prepared to verify this credential, such as a parsed key; `None` unless it is a `T`.
    pub fn verification<T: Any>(&self) -> Option<&T> {
        self.verification_data.as_ref()?.downcast_ref()
    }
}

/// Returns an id as a header value.
pub fn uuid_header(id: Uuid) -> HeaderValue {
    let mut text = Uuid::encode_buffer();
    utf8_value(&*id.hyphenated().encode_lower(&mut text)).unwrap_or(HeaderValue::from_static(""))
}
