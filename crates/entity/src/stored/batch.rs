//! A compact copy of many entities, for moving them to another thread.
//!
//! Parsing a configuration takes ten times the memory of its entities, so it runs on a thread of its own: the allocator
//! has a heap per thread and returns free memory to the operating system when the thread ends. Entities that were
//! allocated one by one in that heap would keep its pages in use. The parsing thread therefore packs the entities into
//! two allocations, and the receiving thread unpacks them into its own heap.
//!
//! Asking the allocator to return free memory would need `unsafe`.

use std::sync::Arc;

use uuid::Uuid;

use crate::kind::Kind;
use crate::stored::Entity;

/// A sequence of entities that takes only two allocations.
#[derive(Debug, Default)]
pub struct EntityBatch {
    /// Kind, id and length in `packed` of each entity.
    headers: Vec<(Kind, Uuid, usize)>,
    /// The packed documents of all entities, one after the other.
    packed: Vec<u8>,
}

impl EntityBatch {
    pub fn pack(entities: &[Arc<Entity>]) -> Self {
        let headers = entities.iter().map(|entity| (entity.kind, entity.id, entity.packed.len())).collect();
        let mut packed = Vec::with_capacity(entities.iter().map(|entity| entity.packed.len()).sum());
        entities.iter().for_each(|entity| packed.extend_from_slice(&entity.packed));
        Self { headers, packed }
    }

    /// Returns the entities in their original order, allocated by the calling thread.
    pub fn unpack(self) -> Vec<Arc<Entity>> {
        let mut rest = &self.packed[..];
        let entity = |&(kind, id, len): &(Kind, Uuid, usize)| {
            let (packed, after) = rest.split_at_checked(len)?;
            rest = after;
            Some(Arc::new(Entity::new(kind, id, packed.into())))
        };
        self.headers.iter().filter_map(entity).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unpack_returns_the_packed_entities() {
        let service = |number: u128| {
            let text = format!(r#"{{"id":"{}","name":"s{number}"}}"#, Uuid::from_u128(number));
            Entity::from_text(Kind::SERVICES, &text).map(Arc::new)
        };
        let entities: Vec<_> = (0..20).filter_map(service).collect();
        assert_eq!(entities.len(), 20);
        assert_eq!(EntityBatch::pack(&entities).unpack(), entities);
        assert_eq!(EntityBatch::pack(&[]).unpack(), []);
    }
}
