//! The groups of consumers, collected from `acls` entities and consumer groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use tidegate_base::pace;
use tidegate_core::plugin::directory::groups::{GroupDirectory, GroupList};
use tidegate_core::plugin::directory::sharded_map::ShardedMap;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::kinds::consumer_group::ConsumerGroup;
use tidegate_entity::kinds::consumer_group_consumer::GroupMembership;
use tidegate_entity::kinds::credentials::acl::AclMembership;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::compile_cache::{CompileOutput, compile_output};
use crate::compiled_kind::CompiledKind;
use crate::directory_links::ByConsumer;

/// The entities from which the groups of consumers are collected.
#[derive(Clone)]
pub(crate) struct GroupLinks {
    pub(crate) groups: CompiledKind<ConsumerGroup>,
    pub(crate) memberships: CompiledKind<GroupMembership>,
    pub(crate) acls: CompiledKind<AclMembership>,
    memberships_by_consumer: ByConsumer,
    acls_by_consumer: ByConsumer,
}

impl GroupLinks {
    pub(crate) fn new() -> Self {
        Self {
            groups: CompiledKind::new(Kind::CONSUMER_GROUPS, read),
            memberships: CompiledKind::new(Kind::CONSUMER_GROUP_CONSUMERS, read),
            acls: CompiledKind::new(Kind::ACLS, read),
            memberships_by_consumer: ByConsumer::default(),
            acls_by_consumer: ByConsumer::default(),
        }
    }

    /// Whether the last refresh changed the groups of any consumer.
    pub(crate) fn changed(&self) -> bool {
        self.groups.changed() || self.memberships.changed() || self.acls.changed()
    }

    /// Updates the groups of the consumers whose entities changed. After a change of a consumer group, these are all
    /// members of groups.
    pub(crate) fn update(&mut self, directory: &mut GroupDirectory) {
        let mut affected = BTreeSet::new();
        self.acls_by_consumer.update(&self.acls, |acl| acl.consumer.id, |consumer| _ = affected.insert(consumer));
        self.memberships_by_consumer.update(
            &self.memberships,
            |member| member.consumer.id,
            |consumer| _ = affected.insert(consumer),
        );
        if self.groups.changed() {
            affected.extend(self.memberships.compiled().map(|membership| membership.consumer.id));
        }
        for consumer in affected {
            pace::yield_point();
            let acls: Vec<Box<str>> = self.acl_names(consumer).collect();
            let groups: Vec<_> = self.consumer_groups(consumer).collect();
            let all = (!groups.is_empty()).then(|| GroupList::with_consumer_groups(&acls, groups));
            let acls = (!acls.is_empty()).then(|| GroupList::new(acls));
            for (map, list) in [(&mut directory.acl_groups, acls), (&mut directory.all_groups, all)] {
                if let Some(list) = list {
                    map.insert(consumer, Arc::new(list));
                } else {
                    map.remove_if(&consumer, |_| true);
                }
            }
        }
    }

    /// Returns the ids of all consumer groups by name.
    pub(crate) fn ids_by_name(&self) -> ShardedMap<Arc<str>, Uuid> {
        let groups = self.groups.compiled().inspect(|_| pace::yield_point());
        groups.filter_map(|group| Some((group.name.as_deref()?.into(), group.id))).collect()
    }

    /// Returns the groups that `acls` entities give to a consumer.
    fn acl_names(&self, consumer: Uuid) -> impl Iterator<Item = Box<str>> {
        self.acls_by_consumer.of(consumer).filter_map(|id| Some(self.acls.get(id)?.group.as_str().into()))
    }

    /// Returns name and id of the consumer groups that a consumer is a member of.
    fn consumer_groups(&self, consumer: Uuid) -> impl Iterator<Item = (Box<str>, Uuid)> {
        let memberships = self.memberships_by_consumer.of(consumer).filter_map(|id| self.memberships.get(id));
        let ids = memberships.map(|member| member.consumer_group.id);
        ids.filter_map(|id| Some((self.groups.get(id)?.name.as_deref()?.into(), id)))
    }
}

/// Compiles an entity of which only the fields are needed.
fn read<T: DeserializeOwned>(entity: &Arc<Entity>, _: Option<&T>, _: &Tools) -> CompileOutput<T> {
    compile_output(entity.read())
}
