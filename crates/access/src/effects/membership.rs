//! Lets a team move its consumers between the plans of an operator, but not out of all plans or out of a restriction.
//!
//! A *plan* is a consumer group with a quota. A consumer may leave a group if its other groups take over each foreign
//! plugin of that group. The further limits of a plan, such as a rate limit, need no successor: they end with the plan.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;

use tidegate_entity::kind::plugin_facts::counting::PluginLayer;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, AttachedPlugins, PluginIndex, parts_of};
use crate::effects::harm::Harm;
use crate::effects::transition::ScopedWrite;
use crate::effects::transition::WriteSide::After;

/// The groups of one consumer after the write.
struct Memberships<'a> {
    write: &'a ScopedWrite<'a>,
    plugins: &'a PluginIndex<'a>,
    groups: BTreeSet<Uuid>,
}

pub(super) fn check(write: &ScopedWrite<'_>, plugins: &PluginIndex<'_>) -> Result<(), Harm> {
    let link = |membership: &Entity| membership.reference("consumer").zip(membership.reference("consumer_group"));
    for edit in write.edits(Kind::CONSUMER_GROUP_CONSUMERS) {
        let [left, joined] = [&edit.before, &edit.after].map(|membership| link(membership.as_deref()?));
        if left == joined {
            continue;
        }
        if let Some((consumer, group)) = left
            && write.after.draft.get(Kind::CONSUMERS, consumer).is_some()
        {
            Memberships::of(write, plugins, consumer).check_leaving(group)?;
        }
        if let Some((consumer, group)) = joined {
            Memberships::of(write, plugins, consumer).check_joining(group)?;
        }
    }
    Ok(())
}

impl<'a> Memberships<'a> {
    fn of(write: &'a ScopedWrite<'a>, plugins: &'a PluginIndex<'a>, consumer: Uuid) -> Self {
        let memberships = write.after.draft.children(Kind::CONSUMER_GROUP_CONSUMERS, "consumer", consumer);
        Self { write, plugins, groups: memberships.iter().filter_map(|it| it.reference("consumer_group")).collect() }
    }

    fn check_leaving(&self, group: Uuid) -> Result<(), Harm> {
        // Nodes with the embedded store can each have created the membership.
        if self.groups.contains(&group) {
            return Ok(());
        }
        match self.lost_without(group)? {
            None => Ok(()),
            Some(lost) if is_plan_quota(&lost) => Err(Harm::LeavesAllPlans),
            Some(lost) => Err(Harm::Bypasses(lost.name.clone())),
        }
    }

    /// Refuses the first step of a change of plan if it has no effect without the second, and that would be refused.
    fn check_joining(&self, joined: Uuid) -> Result<(), Harm> {
        for &old in self.groups.iter().filter(|group| **group != joined) {
            if self.hides_quota(old, joined)
                && !self.write.is_foreign(Kind::CONSUMER_GROUPS, old)
                && let Some(lost) = self.lost_without(old)?
            {
                return Err(Harm::KeepsPlan { group: self.name(old), plugin: lost.name.clone() });
            }
        }
        Ok(())
    }

    /// Returns a foreign plugin of a group that none of the other groups takes over.
    fn lost_without(&self, group: Uuid) -> Result<Option<Rc<AttachedPlugin>>, Harm> {
        let all = self.plugins_of(group);
        let foreign = Vec::from_iter(all.iter().filter(|it| it.is_foreign));
        let is_plan = foreign.iter().any(|it| is_plan_quota(it));

        for plugin in foreign.into_iter().filter(|it| is_plan_quota(it) || !(is_plan && is_limit(it))) {
            self.write.spend(self.groups.len())?;
            let mut others = self.groups.iter().filter(|other| **other != group).map(|other| self.plugins_of(*other));
            if !others.any(|of_other| of_other.iter().any(|successor| takes_over(successor, plugin))) {
                return Ok(Some(Rc::clone(plugin)));
            }
        }
        Ok(None)
    }

    /// Whether a quota of the group `old` runs in place of one of the group `new`, for members of both.
    fn hides_quota(&self, old: Uuid, new: Uuid) -> bool {
        let precedence = |quota: &AttachedPlugin, group| (quota.rank(), Reverse(self.name(group)));
        let hides = |kept: &AttachedPlugin, added: &AttachedPlugin| {
            kept.competes_with(added)
                && (kept.attachment.includes(added.attachment) || added.attachment.includes(kept.attachment))
                && precedence(kept, old) > precedence(added, new)
        };
        let of_new = self.plugins_of(new);
        let mut added = of_new.iter().filter(|it| is_plan_quota(it));
        added.any(|added| self.plugins_of(old).iter().any(|kept| hides(kept, added)))
    }

    fn plugins_of(&self, group: Uuid) -> AttachedPlugins {
        self.plugins.of_owner(After, "consumer_group", Some(group))
    }

    fn name(&self, group: Uuid) -> String {
        let group = self.write.after.draft.get(Kind::CONSUMER_GROUPS, group);
        group.and_then(|group| Some(group.indexed_members().get("name")?.as_str()?.to_owned())).unwrap_or_default()
    }
}

/// Whether `successor` is foreign too, and runs for all requests of `plugin`. Only a limit may be weaker.
fn takes_over(successor: &AttachedPlugin, plugin: &AttachedPlugin) -> bool {
    successor.is_foreign
        && successor.competes_with(plugin)
        && successor.always_covers(plugin)
        && successor.attachment.includes(plugin.attachment)
        && successor.traffic.into_iter().zip(plugin.traffic).all(|(new, old)| new || !old)
        && (is_limit(plugin) || plugin.facts.weakening(plugin.config(), successor.config()).is_none())
}

fn is_limit(plugin: &AttachedPlugin) -> bool {
    plugin.facts.protection_kind() == Some(ProtectionKind::Limit)
}

/// Whether a plugin is a quota that runs beside no other: it is no shadow, is not stacked, and has no label.
fn is_plan_quota(plugin: &AttachedPlugin) -> bool {
    plugin.is_quota() && *plugin.layer() == PluginLayer::default() && parts_of(&plugin.name).label.is_none()
}
