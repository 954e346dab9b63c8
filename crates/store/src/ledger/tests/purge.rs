//! Tombstones of deleted entities are removed after a while ("purged").

use tidegate_cluster::core::hybrid_clock::timestamp_at;
use tidegate_cluster::core::registers::{Presence, TOMBSTONE_AGE_MS, TOMBSTONES_MAX};
use tidegate_entity::StampedChange;
use tidegate_proto::{Stamp, VersionVector};

use super::*;
use crate::ReplicatedContents;
use crate::embedded::EmbeddedStore;
use crate::ledger::merge::MergeState;

const NOW_MS: u64 = 1_764_000_000_000;

fn put(number: u128) -> Change {
    let entity = consumer(number).into_entity();
    Change { kind: entity.kind(), id: entity.id(), entity: Some(entity) }
}

#[test]
fn tombstones_beyond_their_maximum_are_purged_after_a_minute() {
    let (mut merge, _) = MergeState::new(ReplicatedContents {
        origin: "n.1".to_owned(),
        next_origin: "n.2".to_owned(),
        vector: VersionVector { epoch: 1, counts: [("n.1".to_owned(), 1)].into() },
        changes: Vec::new(),
    });
    let tombstones_after_write = |merge: &mut MergeState, unix_ms| {
        let step = merge.local_write(&Catalog::default(), vec![put(0)], unix_ms, 0);
        merge.apply(&step);
        merge.registers.tombstones()
    };
    assert_eq!(tombstones_after_write(&mut merge, NOW_MS), 0);
    for number in 1..=TOMBSTONES_MAX as u64 + 10 {
        let stamp = (1, timestamp_at(NOW_MS) + number, "n.1");
        merge.registers.set("routes", &u128::from(number).to_be_bytes(), stamp, Presence::Deleted);
    }
    let counts = [5_000, 64_000, 65_000].map(|later_ms| tombstones_after_write(&mut merge, NOW_MS + later_ms));
    assert_eq!(counts, [TOMBSTONES_MAX + 10, TOMBSTONES_MAX + 10, TOMBSTONES_MAX]);
    assert_eq!(merge.tombstone_bytes(), 20_000_000, "the bound that the manual states");
}

#[tokio::test]
async fn an_entity_that_is_created_again_when_its_tombstone_is_purged_remains() {
    let time = timestamp_at(NOW_MS - TOMBSTONE_AGE_MS - 1);
    let tombstone = StampedChange {
        change: Change { entity: None, ..put(1) },
        stamp: Stamp { epoch: 1, time, origin: "n.1".to_owned() },
    };
    let (mut merge, _) = MergeState::new(ReplicatedContents {
        origin: "n.1".to_owned(),
        next_origin: "n.2".to_owned(),
        vector: VersionVector { epoch: 1, counts: [("n.1".to_owned(), 1)].into() },
        changes: vec![tombstone],
    });
    let (store, mut catalog) = (EmbeddedStore::in_memory("n").unwrap(), Catalog::default());
    // The first transaction purges the tombstone in memory, and the second one on the disk.
    for number in [2, 1] {
        let step = merge.local_write(&catalog, vec![put(number)], NOW_MS, 0);
        store.begin(Revision::default()).await.unwrap().merge(step.commit.clone()).await.unwrap();
        merge.apply(&step);
        step.commit.apply_to(&mut catalog);
    }
    let id = Uuid::from_u128(1);
    assert!(merge.registers.stamp_of("consumers", id.as_bytes()).is_some(), "in the registers");
    assert!(catalog.get(Kind::CONSUMERS, id).is_some(), "in the catalog");
    let stored = store.load().await.unwrap().entities;
    assert_eq!(stored.iter().map(|entity| entity.id().as_u128()).collect::<Vec<_>>(), [1, 2], "in the store");
}
