//! The stamps of the entities of one kind, for stores where several nodes write.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_base::sorted_index::SortedIndex;
use tidegate_proto::Stamp;
use uuid::Uuid;

use crate::stored::index::id_tag;

/// Epoch and origin of a stamp. Many entities have the same, and a copy for each would triple the memory of the stamps.
type StampSource = Arc<(u64, String)>;

/// The stamp of the last write of each entity.
#[derive(Clone, Debug, Default)]
pub(super) struct EntityStamps {
    /// The id, the time and the source of each stamp.
    by_id: SortedIndex<(Uuid, u64, StampSource)>,
    sources: BTreeSet<StampSource>,
}

impl EntityStamps {
    /// Returns the stamp of an entity, or the oldest possible stamp if it has none.
    pub(super) fn of(&self, id: Uuid) -> Stamp {
        let next = self.by_id.starting_at(id_tag(id), |(other, ..)| *other < id).next();
        let Some((_, (_, time, source))) = next.filter(|(_, (other, ..))| *other == id) else {
            return Stamp::default();
        };
        Stamp { epoch: source.0, time: *time, origin: source.1.clone() }
    }

    pub(super) fn insert(&mut self, id: Uuid, Stamp { epoch, time, origin }: Stamp) {
        let source = (epoch, origin);
        let shared = self.sources.get(&source).cloned().unwrap_or_else(|| {
            self.sources.retain(|known| Arc::strong_count(known) > 1);
            let shared = Arc::new(source);
            self.sources.insert(Arc::clone(&shared));
            shared
        });
        self.remove(id);
        self.by_id.insert(id_tag(id), (id, time, shared), |(other, ..)| *other < id);
    }

    /// Returns whether the entity had a stamp.
    pub(super) fn remove(&mut self, id: Uuid) -> bool {
        self.by_id.remove(id_tag(id), |(other, ..)| *other < id, |(other, ..)| *other == id).is_some()
    }

    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.by_id.len()
    }

    /// Frees the stamps in small steps.
    pub(super) fn release(self) {
        self.by_id.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entities_share_a_source_which_is_dropped_after_its_last_use() {
        let stamp = |time, origin: &str| Stamp { epoch: 1, time, origin: origin.to_owned() };
        let (mut stamps, id) = (EntityStamps::default(), Uuid::from_u128);
        for (number, time, origin) in [(1, 1, "a"), (2, 2, "b"), (3, 3, "b"), (1, 4, "b"), (4, 5, "c")] {
            stamps.insert(id(number), stamp(time, origin));
        }
        assert_eq!([1, 2, 5].map(|number| stamps.of(id(number))), [stamp(4, "b"), stamp(2, "b"), Stamp::default()]);
        assert_eq!(stamps.sources.iter().map(|source| source.1.as_str()).collect::<Vec<_>>(), ["b", "c"]);
    }
}
