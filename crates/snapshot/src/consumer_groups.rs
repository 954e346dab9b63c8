//! The groups of consumers, collected from `acls` entities and consumer groups. Consumers with the same groups share one
//! list of them.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use tidegate_base::pace;
use tidegate_core::plugin::directory::groups::{GroupDirectory, GroupList};
use tidegate_core::plugin::directory::sharded_map::ShardedMap;
use tidegate_entity::kinds::consumer_group::ConsumerGroup;
use tidegate_entity::stored::index::{KeyHashes, key_hash_of};
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::compile_cache::compile_output;
use crate::compiled_kind::CompiledKind;
use crate::row_kind::RowKind;

/// Maximum number of lists that are remembered for sharing. There are more only if consumers have groups of their own.
const SHARED_MAX: usize = 4_096;

/// The entities from which the groups of consumers are collected.
#[derive(Clone)]
pub(crate) struct GroupLinks {
    pub(crate) groups: CompiledKind<ConsumerGroup>,
    /// Both are indexed by their consumer.
    pub(crate) memberships: RowKind,
    pub(crate) acls: RowKind,
    shared: HashMap<GroupSet, Arc<GroupList>>,
}

/// The names of `acls` entities and the ids of consumer groups, both sorted.
type GroupSet = (Vec<Box<str>>, Vec<Uuid>);

impl GroupLinks {
    pub(crate) fn new() -> Self {
        Self {
            groups: CompiledKind::new(Kind::CONSUMER_GROUPS, |entity, _, _| compile_output(entity.read())),
            memberships: RowKind::new(Kind::CONSUMER_GROUP_CONSUMERS, consumer_hash),
            acls: RowKind::new(Kind::ACLS, consumer_hash),
            shared: HashMap::new(),
        }
    }

    /// Whether the last refresh changed the groups of any consumer.
    pub(crate) fn changed(&self) -> bool {
        self.groups.changed() || self.memberships.changed() || self.acls.changed()
    }

    /// Updates the groups of the consumers whose entities changed, and of the members of changed consumer groups.
    /// Returns these consumers.
    pub(crate) fn update(&mut self, directory: &mut GroupDirectory) -> Vec<Uuid> {
        if self.groups.changed() {
            self.shared.clear();
        }
        let mut acl_groups = Vec::new();
        let mut all_groups = Vec::new();
        let affected = self.affected_consumers();
        let memberships = self.memberships_of(&affected);
        let mut memberships = memberships.chunk_by(|one, other| one.0 == other.0).peekable();
        for &consumer in &affected {
            pace::yield_point();
            while memberships.next_if(|of_other| of_other[0].0 < consumer).is_some() {}
            let own = memberships.next_if(|own| own[0].0 == consumer).unwrap_or_default();
            let acls =
                sorted(of_consumer(&self.acls, consumer).filter_map(|acl| Some(acl.text_member("group")?.into())));
            let groups = Vec::from_iter(own.iter().map(|(_, group)| *group));

            if acls.is_empty() {
                directory.acl_groups.remove_if(&consumer, |_| true);
            } else {
                acl_groups.push((consumer, self.list((acls.clone(), Vec::new()))));
            }
            if groups.is_empty() {
                directory.all_groups.remove_if(&consumer, |_| true);
            } else {
                all_groups.push((consumer, self.list((acls, groups))));
            }
        }
        directory.acl_groups.insert_distinct(acl_groups);
        directory.all_groups.insert_distinct(all_groups);
        affected
    }

    /// Returns the ids of all consumer groups by name.
    pub(crate) fn ids_by_name(&self) -> ShardedMap<Arc<str>, Uuid> {
        let groups = self.groups.compiled().inspect(|_| pace::yield_point());
        groups.filter_map(|group| Some((group.name.as_deref()?.into(), group.id))).collect()
    }

    /// Returns each consumer whose groups may have changed, once.
    fn affected_consumers(&self) -> Vec<Uuid> {
        let changed_groups: BTreeSet<Uuid> = self.groups.recompiled().iter().map(|group| group.id).collect();
        let memberships = (!changed_groups.is_empty()).then(|| self.memberships.rows.by_id.iter());
        let of_changed_groups = memberships.into_iter().flatten().filter(|membership| {
            pace::yield_point();
            group_of(membership).is_some_and(|group| changed_groups.contains(&group))
        });

        let rows = self.acls.changed_rows().chain(self.memberships.changed_rows()).chain(of_changed_groups);
        let mut consumers = sorted(rows.filter_map(|row| row.reference("consumer")));
        consumers.dedup();
        consumers
    }

    /// Returns the consumer and the group of at least the memberships of these consumers, in ascending order.
    fn memberships_of(&self, consumers: &[Uuid]) -> Vec<(Uuid, Uuid)> {
        let pair = |membership: &Arc<Entity>| {
            pace::yield_point();
            membership.reference("consumer").zip(group_of(membership))
        };
        let all = &self.memberships.rows.by_id;
        // Reading all rows in their order is several times faster than looking each one up.
        if consumers.len() > all.len() / 4 {
            return sorted(all.iter().filter_map(pair));
        }
        sorted(consumers.iter().flat_map(|consumer| of_consumer(&self.memberships, *consumer)).filter_map(pair))
    }

    fn list(&mut self, set: GroupSet) -> Arc<GroupList> {
        if self.shared.len() >= SHARED_MAX {
            self.shared.clear();
        }
        let named = |id: &Uuid| (self.groups.get(*id).and_then(|group| group.name.as_deref()), *id);
        let create =
            |(acls, groups): &GroupSet| Arc::new(GroupList::of_member(acls, groups.iter().map(named).collect()));
        Arc::clone(self.shared.entry(set).or_insert_with_key(create))
    }
}

fn consumer_hash(entity: &Entity) -> Result<KeyHashes, Box<str>> {
    let consumer = entity.reference("consumer").ok_or("the field consumer has no id")?;
    Ok(KeyHashes::from_elem(key_hash_of(consumer), 1))
}

fn of_consumer(kind: &RowKind, consumer: Uuid) -> impl Iterator<Item = &Arc<Entity>> {
    kind.rows.by_key.find(key_hash_of(consumer)).filter(move |row| row.reference("consumer") == Some(consumer))
}

fn group_of(membership: &Entity) -> Option<Uuid> {
    membership.reference("consumer_group")
}

fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.collect();
    items.sort_unstable();
    items
}
