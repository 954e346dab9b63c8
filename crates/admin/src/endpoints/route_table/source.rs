//! Where the table reads its entities, and which of them the caller sees.

use std::sync::Arc;

use tidegate_access::token::TokenScope;
use tidegate_base::clock::unix_s;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::{Entity, Kind};
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::caller::Caller;

pub(super) enum EntitySource {
    Node(Arc<Ledger>, Caller),
    File(Box<Catalog>),
}

impl EntitySource {
    pub(super) fn read<T>(&self, read: impl FnOnce(&Draft<'_>) -> T) -> T {
        match self {
            Self::Node(ledger, _) => read(&Draft::new(&ledger.view(), unix_s())),
            Self::File(catalog) => read(&Draft::new(catalog, unix_s())),
        }
    }

    pub(super) fn get(&self, kind: Kind, id: Uuid) -> Option<Arc<Entity>> {
        self.read(|draft| draft.get(kind, id))
    }

    /// Copies only pointers.
    pub(super) fn all(&self, kind: Kind) -> Vec<Arc<Entity>> {
        self.read(|draft| draft.visible(kind).cloned().collect())
    }

    pub(super) fn scope(&self) -> Option<&TokenScope> {
        match self {
            Self::Node(_, caller) => caller.identity.scope(),
            Self::File(_) => None,
        }
    }

    pub(super) fn shows(&self, entity: &Entity) -> bool {
        match self {
            Self::Node(_, caller) if self.scope().is_some() => self.read(|draft| caller.has_in_scope(entity, draft)),
            Self::Node(..) | Self::File(_) => true,
        }
    }
}
