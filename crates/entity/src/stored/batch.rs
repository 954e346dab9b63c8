//! A compact copy of many entities, with which a node defragments its heap after parsing a configuration.
//!
//! Parsing needs ten times the memory of the entities, which end up scattered among its temporary data. The allocator
//! cannot return a page to the operating system while an entity is on it. So the caller packs the entities into a
//! batch, frees the originals and the temporary data, and then unpacks the batch into few pages.

use std::sync::Arc;

use uuid::Uuid;

use crate::kind::Kind;
use crate::stored::Entity;

/// Number of entities in a chunk. Chunks fit into memory that the parser has freed; one large buffer would need more.
const CHUNK_LEN: usize = 512;

/// A sequence of entities that takes few allocations.
#[derive(Debug, Default)]
pub struct EntityBatch {
    chunks: Vec<BatchChunk>,
}

#[derive(Debug)]
struct BatchChunk {
    /// Kind, id and length in `packed` of each entity.
    headers: Vec<(Kind, Uuid, usize)>,
    /// The packed documents of the entities, one after the other.
    packed: Vec<u8>,
}

impl EntityBatch {
    pub fn pack(entities: &[Arc<Entity>]) -> Self {
        Self { chunks: entities.chunks(CHUNK_LEN).map(BatchChunk::pack).collect() }
    }

    /// Returns new copies of the entities, in their original order.
    pub fn unpack(self) -> Vec<Arc<Entity>> {
        let mut entities = Vec::with_capacity(self.chunks.iter().map(|chunk| chunk.headers.len()).sum());
        for chunk in self.chunks {
            entities.extend(chunk.entities());
        }
        entities
    }
}

impl BatchChunk {
    fn pack(entities: &[Arc<Entity>]) -> Self {
        let headers = entities.iter().map(|entity| (entity.kind, entity.id, entity.packed().bytes.len())).collect();
        let mut packed = Vec::with_capacity(entities.iter().map(|entity| entity.packed().bytes.len()).sum());
        for entity in entities {
            packed.extend_from_slice(entity.packed().bytes);
        }
        Self { headers, packed }
    }

    fn entities(&self) -> impl Iterator<Item = Arc<Entity>> {
        let mut rest = &self.packed[..];
        self.headers.iter().filter_map(move |&(kind, id, len)| {
            let (packed, after) = rest.split_at_checked(len)?;
            rest = after;
            Some(Arc::new(Entity::new(kind, id, packed.into())))
        })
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
        let entities: Vec<_> = (0..1_200).filter_map(service).collect();
        assert!(entities.len() > 2 * CHUNK_LEN);
        assert_eq!(EntityBatch::pack(&entities).unpack(), entities);
        assert_eq!(EntityBatch::pack(&[]).unpack(), []);
    }

    #[test]
    fn a_long_entity_keeps_its_text_and_its_digest() {
        for len in 4_050..4_120 {
            let text = format!(r#"{{"id":"{}","path":"{}"}}"#, Uuid::from_u128(1), "a".repeat(len));
            let entity = Arc::new(Entity::from_text(Kind::SERVICES, &text).unwrap());
            assert_eq!((entity.text(), entity.digest()), (text, entity.packed().digest()));
            assert_eq!(BatchChunk::pack(std::slice::from_ref(&entity)).entities().next(), Some(entity));
        }
    }
}
