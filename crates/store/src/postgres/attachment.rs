//! The record of an import from Kong while it waits for the next commit.

use std::sync::Arc;

use tidegate_entity::Entity;
use tidegate_entity::catalog::Catalog;

use crate::postgres::statement::Statement;

#[derive(Default)]
pub struct AttachedRecord {
    pub statements: Vec<Statement>,
    pub kong: Arc<Catalog>,
    /// Entities of `kong` whose bases are computed while they are written.
    pub adopted: Vec<Arc<Entity>>,
}
