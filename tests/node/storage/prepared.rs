//! Writes that are decided before their transaction, as imports are, while others write to the database.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use tidegate_entity::{Change, Kind, history};
use tidegate_store::StoreContents;
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::harness::postgres::Server;
use crate::storage::store::{postgres_in, service};

/// Creates the service 1 unless the service 2 exists. During the first decision, another writer creates the service
/// `other`, which would block if the transaction were open. Returns the number of decisions, and that of the services.
async fn write_beside(other: u128) -> (u32, usize) {
    let database = Server::shared().create_database();
    let ledger = Ledger::new(postgres_in(&database), StoreContents::default());
    ledger.catch_up().await.unwrap();

    let decisions = AtomicU32::new(0);
    let written = ledger.write_prepared(0, |draft| {
        if decisions.fetch_add(1, Relaxed) == 0 {
            let other = service(other, "other");
            database.sql(&format!("INSERT INTO entities VALUES ('services', '{}', '{}')", other.id(), other.text()));
        }
        if draft.get(Kind::SERVICES, Uuid::from_u128(2)).is_none() {
            draft.apply(&[Change { kind: Kind::SERVICES, id: Uuid::from_u128(1), entity: Some(service(1, "a")) }]);
            let edits = draft.take_edits();
            history::record(draft, "ann", edits);
        }
        Ok(())
    });
    let ((), revision) = written.await.unwrap();

    for entry in ledger.entities().0.iter().filter(|entity| entity.kind() == Kind::HISTORY_ENTRIES) {
        assert_eq!(entry.doc()["revision"], revision.to_string());
    }
    (decisions.load(Relaxed), ledger.read(|catalog| catalog.count(Kind::SERVICES)))
}

#[tokio::test]
async fn a_write_is_decided_again_only_if_another_has_changed_what_it_read() {
    assert_eq!(write_beside(3).await, (1, 2));
    assert_eq!(write_beside(2).await, (2, 1));
}
