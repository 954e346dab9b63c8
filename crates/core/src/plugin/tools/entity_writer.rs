//! Writes of entities by plugins, such as OAuth 2 tokens, sessions, and certificates obtained by ACME.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tidegate_entity::history::format::HistoryAuthor;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::{Doc, Kind};
use uuid::Uuid;

/// Writes entities, with the validation of the Admin API. When a write's future completes, the write is durable and
/// this node has applied it, unless building the configuration takes longer than the Admin API would wait. Other nodes
/// receive the write like any other change. Dropping the future does not cancel the write.
pub trait EntityWriter: Send + Sync {
    /// Creates an entity from the document of a POST request. Returns the complete document.
    fn insert(&self, kind: Kind, doc: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>>;

    /// Creates or replaces the entity with this id, as a PUT request does. Returns the complete document.
    fn replace(&self, kind: Kind, id: Uuid, doc: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>>;

    /// Changes the entity with this id, as a PATCH request does. Returns the complete document.
    fn update(&self, _kind: Kind, _id: Uuid, _changes: Doc) -> BoxFuture<'static, Result<Doc, EntityWriteError>> {
        Box::pin(async { Err(EntityWriteError::Unavailable("no node is running".to_owned())) })
    }

    /// Deletes an entity and all entities that reference it with cascading deletes. Returns whether the entity existed.
    fn delete(&self, kind: Kind, id: Uuid) -> BoxFuture<'static, Result<bool, EntityWriteError>>;

    /// Returns a writer whose changes get entries of this author in the history; `None` if there is no history.
    fn on_behalf_of(&self, _author: &HistoryAuthor) -> Option<Arc<dyn EntityWriter>> {
        None
    }
}

/// Why an entity was not written.
#[derive(Clone, Debug, PartialEq)]
pub enum EntityWriteError {
    /// The document is not valid, or conflicts with other entities.
    Rejected(Rejection),
    /// The store is unreachable, busy or read-only, or did not confirm the write in time.
    Unavailable(String),
}

impl fmt::Display for EntityWriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(rejection) => write!(f, "the entity was refused: {}", rejection.message()),
            Self::Unavailable(reason) => write!(f, "the entity was not written: {reason}"),
        }
    }
}

impl std::error::Error for EntityWriteError {}
