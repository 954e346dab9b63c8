//! Keeps the directory of consumers up to date, and links credentials to their consumers. The cost of a build depends
//! on the number of changed entities, not on that of all entities.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_base::pace;
use tidegate_core::plugin::directory::tickets::TicketData;
use tidegate_core::plugin::directory::{Credential, Directory, Principal};
use uuid::Uuid;

use crate::compile::CompiledCredential;
use crate::compiled_kind::CompiledKind;

/// Entities of one kind by their consumer: pairs of the consumer's id and the entity's id.
#[derive(Clone, Default)]
pub(crate) struct ByConsumer(Arc<BTreeSet<(Uuid, Uuid)>>);

impl ByConsumer {
    /// Updates the pairs after a refresh of the kind. Calls `affected` with the consumers of all changed entities.
    pub(crate) fn update<T>(
        &mut self,
        kind: &CompiledKind<T>,
        consumer: fn(&T) -> Uuid,
        mut affected: impl FnMut(Uuid),
    ) {
        for item in kind.recompiled() {
            pace::yield_point();
            if let Some(previous) = &item.previous {
                affected(consumer(previous));
                Arc::make_mut(&mut self.0).remove(&(consumer(previous), item.id));
            }
            if let Some(compiled) = kind.get(item.id) {
                affected(consumer(compiled));
                Arc::make_mut(&mut self.0).insert((consumer(compiled), item.id));
            }
        }
    }

    /// Returns the entities of a consumer.
    pub(crate) fn of(&self, consumer: Uuid) -> impl Iterator<Item = Uuid> {
        self.0.range((consumer, Uuid::nil())..=(consumer, Uuid::max())).map(|(_, id)| *id)
    }
}

/// Updates the maps of consumers after a refresh. Returns the ids of the consumers that changed.
pub(crate) fn update_consumers(directory: &mut Directory, consumers: &CompiledKind<Arc<Principal>>) -> BTreeSet<Uuid> {
    let by_custom_id = &mut Arc::make_mut(&mut directory.credentials).consumers_by_custom_id;
    for item in consumers.recompiled() {
        pace::yield_point();
        directory.consumers.remove_if(&item.id, |_| consumers.get(item.id).is_none());
        if let Some(username) = item.previous.as_ref().and_then(|previous| previous.username.as_ref()) {
            directory.consumers_by_username.remove_if(username, |consumer| consumer.id == item.id);
        }
        if let Some(custom_id) = item.previous.as_ref().and_then(|previous| previous.custom_id()) {
            by_custom_id.remove_if(custom_id, |consumer| consumer.id == item.id);
        }
    }
    // All old names are removed before: a consumer can get the name that another one had.
    for principal in consumers.recompiled().iter().filter_map(|item| consumers.get(item.id)) {
        pace::yield_point();
        directory.consumers.insert(principal.id, Arc::clone(principal));
        if let Some(username) = &principal.username {
            directory.consumers_by_username.insert(Arc::clone(username), Arc::clone(principal));
        }
        if let Some(custom_id) = principal.custom_id() {
            by_custom_id.insert(custom_id.into(), Arc::clone(principal));
        }
    }
    consumers.recompiled().iter().map(|item| item.id).collect()
}

/// Updates the credentials of one kind after a refresh: those that changed, and those of `changed_consumers`. A
/// credential whose consumer does not exist is left out.
///
/// Of credentials with the same key, one from a vault wins, and else the greatest id. The others wait in `displaced`.
pub(crate) fn update_credentials(
    directory: &mut Directory,
    credentials: &CompiledKind<Box<CompiledCredential>>,
    by_consumer: &mut ByConsumer,
    displaced: &mut BTreeSet<Uuid>,
    changed_consumers: &BTreeSet<Uuid>,
) {
    by_consumer.update(credentials, |credential| credential.data.consumer, drop);
    let of_consumers = changed_consumers.iter().flat_map(|consumer| by_consumer.of(*consumer));
    let changed: BTreeSet<Uuid> = credentials.recompiled().iter().map(|item| item.id).chain(of_consumers).collect();
    if changed.is_empty() {
        return;
    }
    let index = Arc::make_mut(&mut directory.credentials).of_kind(credentials.kind());
    for item in credentials.recompiled() {
        pace::yield_point();
        directory.credentials_by_id.remove_if(&item.id, |_| true);
        if let Some(previous) = &item.previous {
            index.remove_if(&previous.data.lookup_key, |credential| credential.reference.id == item.id);
        }
    }
    let waiting = std::mem::take(displaced);
    for compiled in changed.into_iter().chain(waiting).filter_map(|id| credentials.get(id)) {
        pace::yield_point();
        let id = compiled.id;
        let data = &compiled.data;
        let Some(consumer) = directory.consumers.get(&data.consumer) else {
            index.remove_if(&data.lookup_key, |credential| credential.reference.id == id);
            directory.credentials_by_id.remove_if(&id, |_| true);
            continue;
        };
        let credential = Arc::new(Credential::new(id, Arc::clone(consumer), data));
        if data.is_referenced {
            directory.credentials_by_id.insert(id, Arc::clone(&credential));
        }

        let rival = index.get(&*data.lookup_key).filter(|it| it.reference.id != id);
        if let Some(rival) = rival.and_then(|it| credentials.get(it.reference.id)) {
            let yields = (compiled.has_references, id) < (rival.has_references, rival.id);
            displaced.insert(if yields { id } else { rival.id });
            if yields {
                continue;
            }
        }
        index.insert(Arc::clone(&data.lookup_key), credential);
    }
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
    use tidegate_entity::{Change, Entity, Kind};
    use tidegate_proto::Revision;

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
            let credential = directory.credentials.find(Kind::KEYAUTH_CREDENTIALS, key);
            format!("{key} {:?}", credential.map(|found| (found.reference.id, found.consumer.username.clone())))
        });
        let names = NAMES.iter().map(|name| {
            let found = [directory.consumer(name), directory.consumer_by_custom_id(name)];
            format!("{name} {:?}", found.map(|found| found.map(|consumer| consumer.id)))
        });
        let consumers = CONSUMERS.map(Uuid::from_u128).map(|id| {
            let groups = [true, false].map(|with_groups| directory.groups.find(id, with_groups));
            format!("{:?} {groups:?}", directory.consumers.get(&id).map(|found| &found.username))
        });
        keys.chain(names).chain(consumers).collect()
    }

    proptest! {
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
            for (kind, id, consumer, name, exists) in changes {
                let (kind, id) = (kinds[kind], Uuid::from_u128(id));
                let mut doc = document(kind, consumer, NAMES[name]);
                doc["id"] = json!(id);
                let entity = exists.then(|| Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap()));
                catalog.apply(&[Change { kind, id, entity }], Revision::default());
                let (update, next) = catalog.in_force_since(position.as_ref());
                position = Some(next);
                let (changed, _) = builder.update(update, Revision::default());
                let (new, _) = SnapshotBuilder::default().update(catalog.in_force_since(None).0, Revision::default());
                prop_assert_eq!(content(&changed.directory), content(&new.directory));
            }
        }
    }
}
