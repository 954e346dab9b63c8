//! Keeps the blocks, and the bans of single consumers.
//!
//! Any change of a consumer's ACLs, memberships and plugins may be a ban: a group can be allowed or denied, and a plugin can
//! refuse or replace a stricter one. So such a change is undone only if that cannot give access. The same holds for the
//! names and tags of consumers and credentials, if a condition reads them.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::catalog::draft::Draft;
use crate::declare::rules::value_at;
use crate::history::format::{HistoryEntry, StoredHistory};
use crate::history::going_back::earlier::for_each_change;
use crate::history::going_back::plan::{
    EntityReturn, PlanKey, ReturnPlan, leave_out, packed, parent, returns_with_route,
};
use crate::history::going_back::terms::{HistoryRefusal, StayReason};
use crate::history::states::is_same;
use crate::kind::Kind;
use crate::kinds::plugin::name::PluginName;
use crate::stored::Entity;
use crate::stored::known_fields::KnownFields;
use crate::syntax::condition::PluginCondition;
use crate::syntax::condition::field::ConditionField;
use crate::syntax::condition::source::ConditionBudget;

/// The kinds with which a consumer can be banned.
const BANNING: [Kind; 3] = [Kind::ACLS, Kind::CONSUMER_GROUP_CONSUMERS, Kind::PLUGINS];
/// The members of these kinds that have no effect on requests.
const LABELS: &[&str] = &["created_at", "updated_at", "tags"];

/// What the plugins, now or after the restore, do with groups and consumers.
#[derive(Default)]
struct AccessRules {
    allowed: BTreeSet<String>,
    denied: BTreeSet<String>,
    groups_with_plugins: BTreeSet<PlanKey>,
    /// The names of the plugins that a returning one could replace, each with its consumer.
    replaceable: BTreeSet<(String, Option<PlanKey>)>,
    /// Whether a login finds consumers by their names, so that they need no credential.
    finds_names: bool,
    /// The plugins' conditions that depend on the client's identity. The key is the text of the condition.
    conditions: BTreeMap<Arc<str>, Arc<PluginCondition>>,
}

/// Makes a deleted consumer return with the blocks that it had when it was deleted, even if those are newer than the target
/// of the restore. `later` are the entries after that target, the newest first.
pub(super) fn return_with_consumers(
    plan: &mut ReturnPlan,
    history: &StoredHistory,
    later: &[HistoryEntry],
    draft: &Draft<'_>,
) -> Result<(), HistoryRefusal> {
    if !plan.keys().any(|(kind, _)| *kind == Kind::BLOCKS) {
        return Ok(());
    }

    for entry in later.iter().rev() {
        let mut deleted_consumers = BTreeSet::new();
        let mut deleted_blocks = Vec::new();
        for_each_change(history, entry, |line| {
            if [Kind::CONSUMERS.name, Kind::BLOCKS.name].contains(&line.kind)
                && let (kind, before, None) = line.states()?
            {
                if kind == Kind::CONSUMERS {
                    deleted_consumers.insert((kind, line.id));
                } else {
                    deleted_blocks.extend(packed(kind, before));
                }
            }
            Some(())
        })?;

        for block in deleted_blocks {
            // A block that was deleted without its consumer was lifted on purpose.
            let Some(consumer) = parent(&block, Kind::CONSUMERS).filter(|key| deleted_consumers.contains(key)) else {
                continue;
            };
            let returns = draft.get(consumer.0, consumer.1).is_none()
                && plan.get(&consumer).is_some_and(|it| it.earlier.is_some());
            if returns && let Some(planned) = plan.get_mut(&(Kind::BLOCKS, block.id())) {
                planned.earlier = Some(block);
            }
        }
    }
    Ok(())
}

pub(super) fn keep_bans(plan: &mut ReturnPlan, draft: &Draft<'_>) {
    let earlier = plan.values().filter_map(|planned| planned.earlier.clone());
    let earlier = Vec::from_iter(earlier.filter(|entity| entity.kind() == Kind::PLUGINS));
    let rules = LazyCell::new(|| {
        let mut rules = AccessRules::default();
        draft.peek_all(Kind::PLUGINS).for_each(|plugin| rules.add(plugin, true));
        earlier.iter().for_each(|plugin| rules.add(plugin, false));
        rules
    });

    leave_out(plan, |plan, kind, planned| {
        if (kind == Kind::CONSUMERS || kind.is_credential()) && planned.current.is_some() && planned.earlier.is_some() {
            let field = if kind == Kind::CONSUMERS { ConditionField::Consumer } else { ConditionField::Credential };
            let [current, earlier] =
                [&planned.current, &planned.earlier].map(|it| KnownFields::default().with_entity(field, it.as_deref()));
            if rules.may_exempt(&current, &earlier) {
                return Some(StayReason::Ban);
            }
        }
        if kind == Kind::CONSUMERS {
            let names = |consumer: &Entity| ["username", "custom_id"].map(|member| text(consumer, member));
            let regains_name = planned.current.as_deref().map(names) != Some(names(planned.earlier.as_deref()?));
            return (regains_name && rules.finds_names).then_some(StayReason::Credential);
        }
        if kind == Kind::BLOCKS {
            let consumer = parent(planned.current.as_deref()?, Kind::CONSUMERS).and_then(|key| plan.get(&key));
            let follows_consumer = planned.deletes() && consumer.is_some_and(EntityReturn::deletes);
            return (!follows_consumer || rules.finds_names).then_some(StayReason::Ban);
        }
        let mut states = planned.states().filter(|_| BANNING.contains(&kind));
        let consumer = states.find_map(|state| parent(state, Kind::CONSUMERS))?;
        let follows_consumer = plan.get(&consumer).is_some_and(|it| {
            (it.creates() && planned.creates()) || (it.deletes() && planned.deletes() && !rules.finds_names)
        });
        (!follows_consumer && !rules.is_harmless(planned, consumer, plan, draft)).then_some(StayReason::Ban)
    });
}

impl AccessRules {
    fn add(&mut self, plugin: &Entity, is_current: bool) {
        let doc = plugin.doc();
        let name = value_at(&doc, "name").as_str().unwrap_or_default();
        let list = |path| value_at(&doc, path).as_array().into_iter().flatten().filter_map(|it| it.as_str());
        if PluginName::split(name).plugin == "acl" {
            self.allowed.extend(list("config.allow").map(str::to_owned));
            self.denied.extend(list("config.deny").map(str::to_owned));
        }
        self.groups_with_plugins.extend(parent(plugin, Kind::CONSUMER_GROUPS));
        let is_set = |path| value_at(&doc, path).as_array().is_some_and(|list| !list.is_empty());
        self.finds_names |= match name {
            "mtls-auth" => is_set("config.consumer_by"),
            _ => is_set("config.consumer_claim") || is_set("config.consumer_claims"),
        };

        if let Ok(Some(condition)) = plugin.condition()
            && condition.fields().iter().any(ConditionField::is_of_login)
        {
            self.conditions.insert(Arc::clone(condition.text()), condition);
        }

        let consumer = parent(plugin, Kind::CONSUMERS);
        if is_current || consumer.is_none() {
            self.replaceable.insert((name.to_owned(), consumer));
        }
    }

    /// Whether a condition may skip its plugin for more requests of a client whose fields change.
    fn may_exempt(&self, from: &KnownFields<'_>, to: &KnownFields<'_>) -> bool {
        self.conditions.values().any(|it| !it.covers(it, [to, from], &ConditionBudget::default()))
    }

    /// Whether going back gives the consumer no access that it lacks now.
    fn is_harmless(&self, planned: &EntityReturn, consumer: PlanKey, plan: &ReturnPlan, draft: &Draft<'_>) -> bool {
        let entity = match (&planned.earlier, &planned.current) {
            (Some(earlier), Some(current)) => return is_same(&earlier.doc(), &current.doc(), LABELS),
            (Some(only), None) | (None, Some(only)) => only,
            (None, None) => return true,
        };
        if entity.kind() == Kind::PLUGINS {
            let replaces = |of| self.replaceable.contains(&(text(entity, "name"), of));
            let replaces_shared = replaces(None) && !returns_with_route(plan, planned);
            return planned.creates() && !replaces(Some(consumer)) && !replaces_shared;
        }

        let names = match parent(entity, Kind::CONSUMER_GROUPS) {
            Some(group) if self.groups_with_plugins.contains(&group) => return false,
            Some((kind, id)) => {
                let earlier = plan.get(&(kind, id)).and_then(|group| group.earlier.clone());
                let states = Vec::from_iter(draft.get(kind, id).into_iter().chain(earlier));
                let [member, outsider] = [&states[..], &[]].map(|groups| KnownFields::default().with_groups(groups));
                let (from, to) = if planned.creates() { (outsider, member) } else { (member, outsider) };
                if self.may_exempt(&from, &to) {
                    return false;
                }
                states.iter().map(|group| text(group, "name")).collect()
            }
            None => vec![text(entity, "group")],
        };
        let is_in = |list: &BTreeSet<String>| names.iter().any(|name| list.contains(name));
        // A group that no plugin names may give access too, because services receive it in a header.
        if planned.creates() { is_in(&self.denied) && !is_in(&self.allowed) } else { !is_in(&self.denied) }
    }
}

fn text(entity: &Entity, member: &str) -> String {
    value_at(&entity.doc(), member).as_str().unwrap_or_default().to_owned()
}
