//! Keeps the directory up to date. The cost of a build depends on the number of changed entities, not on that of all.

use std::sync::Arc;

use tidegate_base::pace;
use tidegate_core::plugin::directory::rows::{CredentialRows, CustomerRows};
use tidegate_core::plugin::directory::tickets::TicketData;
use tidegate_core::plugin::directory::{CredentialKind, Directory};

use crate::compiled_kind::CompiledKind;
use crate::row_kind::RowKind;

/// Returns the consumers and credentials after a refresh. The result shares their indexes.
pub(crate) fn customer_rows(consumers: &RowKind, credentials: &[(&'static CredentialKind, RowKind)]) -> CustomerRows {
    let present = credentials.iter().filter(|(_, kind)| !kind.rows.by_id.is_empty());
    let credentials = present.map(|(declared, kind)| CredentialRows {
        declared,
        rows: kind.rows.clone(),
        from_vaults: kind.from_vaults.clone(),
    });
    CustomerRows { consumers: consumers.rows.clone(), credentials: credentials.collect() }
}

/// Updates the tickets of one kind after a refresh.
pub(crate) fn update_tickets(directory: &mut Directory, tickets: &CompiledKind<TicketData>) {
    let index = Arc::make_mut(&mut directory.tickets);
    for previous in tickets.recompiled().iter().filter_map(|item| item.previous.as_ref()) {
        pace::yield_point();
        index.remove(tickets.kind(), previous);
    }
    for ticket in tickets.recompiled().iter().filter_map(|item| tickets.get(item.id)) {
        pace::yield_point();
        index.insert(tickets.kind(), ticket);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};
    use tidegate_entity::catalog::Catalog;
    use tidegate_entity::catalog::conflicts::EntitiesInForce;
    use tidegate_entity::{Change, Entity, Kind};
    use tidegate_proto::Revision;
    use uuid::Uuid;

    use super::*;
    use crate::build::SnapshotBuilder;

    const NAMES: [&str; 3] = ["a", "b", "c"];
    const CONSUMERS: std::ops::Range<u128> = 0..4;

    /// Returns entity `number` of a kind. It belongs to `consumer`, and its unique key or group is `name`.
    fn document(kind: Kind, consumer: u128, name: &str) -> Value {
        let consumer = json!({"id": Uuid::from_u128(consumer)});
        match kind.name {
            "consumers" => json!({"username": name, "custom_id": name}),
            "keyauth_credentials" => json!({"key": name, "consumer": consumer}),
            "acls" => json!({"group": name, "consumer": consumer}),
            "consumer_groups" => json!({"name": name}),
            _ => json!({"consumer": consumer, "consumer_group": {"id": Uuid::from_u128(name.len() as u128)}}),
        }
    }

    /// Returns everything that plugins find in a directory.
    fn content(directory: &Directory) -> Vec<String> {
        let keys = NAMES.iter().map(|key| {
            let credential = directory.find_credential(Kind::KEYAUTH_CREDENTIALS, key);
            let in_map = directory.credentials.find(Kind::KEYAUTH_CREDENTIALS, key);
            assert_eq!(in_map.map(|it| it.reference), credential.as_ref().map(|it| it.reference));
            format!("{key} {:?}", credential.map(|found| (found.reference.id, found.consumer.username.clone())))
        });
        let names = NAMES.iter().map(|name| {
            let found = [directory.find_by_username(name), directory.find_by_custom_id(name)].map(|it| Some(it?.id));
            let in_maps = [directory.consumer(name), directory.consumer_by_custom_id(name)].map(|it| Some(it?.id));
            assert_eq!(in_maps, found);
            format!("{name} {found:?}")
        });
        let consumers = CONSUMERS.map(Uuid::from_u128).map(|id| {
            let groups = [true, false].map(|with_groups| directory.groups.find(id, with_groups));
            format!("{:?} {groups:?}", directory.find_consumer(id).map(|found| found.username.clone()))
        });
        keys.chain(names).chain(consumers).collect()
    }

    proptest! {
        /// The views of rows stay in the cache of this thread from one snapshot to the next.
        #[test]
        fn a_changed_directory_equals_a_new_one(
            changes in prop::collection::vec(
                (0..5_usize, CONSUMERS, CONSUMERS, 0..NAMES.len(), prop::bool::weighted(0.7)), 1..30,
            ),
        ) {
            let kinds = [
                Kind::CONSUMERS, Kind::KEYAUTH_CREDENTIALS, Kind::ACLS, Kind::CONSUMER_GROUPS,
                Kind::CONSUMER_GROUP_CONSUMERS,
            ];
            let (mut catalog, mut builder, mut position) = (Catalog::default(), SnapshotBuilder::default(), None);
            let mut replacing = SnapshotBuilder::default();
            for (kind, id, consumer, name, exists) in changes {
                let (kind, id) = (kinds[kind], Uuid::from_u128(id));
                let mut doc = document(kind, consumer, NAMES[name]);
                doc["id"] = json!(id);
                let entity = exists.then(|| Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap()));
                catalog.apply(&[Change { kind, id, entity }], Revision::default());
                let (update, next) = catalog.in_force_since(position.as_ref());
                position = Some(next);
                let (changed, _) = builder.update(update, Revision::default());
                let EntitiesInForce::All(all) = catalog.in_force_since(None).0 else { panic!("not all entities") };
                let copies = all.iter().map(|it| Arc::new(Entity::from_doc(it.kind(), &it.doc()).unwrap())).collect();
                let (new, _) = SnapshotBuilder::default().update(EntitiesInForce::All(copies), Revision::default());
                let (replaced, _) = replacing.update(EntitiesInForce::All(all), Revision::default());
                prop_assert_eq!(content(&replaced.directory), content(&new.directory));
                prop_assert_eq!(content(&changed.directory), content(&new.directory));
            }
        }
    }
}
