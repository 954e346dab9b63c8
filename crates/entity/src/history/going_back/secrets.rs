//! Keeps the replaced secrets of plugins, certificates and keys from coming back.
//!
//! A plugin keeps its whole config, not only the secret, which may belong to another account or address than the earlier one.
//! A deleted plugin still comes back, because its route would otherwise lack a login.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;

use crate::catalog::draft::Draft;
use crate::declare::rules::value_at;
use crate::history::format::{HistoryEntry, StoredHistory};
use crate::history::going_back::earlier::for_each_change;
use crate::history::going_back::plan::{PlanKey, ReturnPlan, packed, parent, parents};
use crate::history::going_back::terms::{HistoryRefusal, RestoreRules, StayReason};
use crate::history::states::{TIMESTAMPS, is_same};
use crate::kind::Kind;
use crate::stored::Entity;

const WITH_SECRETS: [Kind; 4] = [Kind::CERTIFICATES, Kind::KEYS, Kind::PLUGINS, Kind::VAULTS];
/// The members in which a plugin has its config.
const CONFIG: [&str; 2] = ["config", "as_sent"];

/// The name of a plugin, and the entities that it applies to.
type PluginPlace = (String, Vec<PlanKey>);

/// The newest states that the undone entries have written, also of entities that are deleted now.
#[derive(Default)]
struct LastStates {
    by_id: BTreeMap<PlanKey, Arc<Entity>>,
    by_place: BTreeMap<PluginPlace, Arc<Entity>>,
}

pub(super) fn keep_secrets(
    plan: &mut ReturnPlan,
    history: &StoredHistory,
    later: &[HistoryEntry],
    rules: &RestoreRules<'_>,
    draft: &Draft<'_>,
) -> Result<(), HistoryRefusal> {
    let last = LastStates::of(history, later)?;
    let renewed = renewed_certificates(plan, draft);
    for (key, planned) in plan.iter_mut().filter(|((kind, _), it)| WITH_SECRETS.contains(kind) && it.stays.is_none()) {
        let Some(earlier) = planned.earlier.clone() else { continue };
        if planned.creates() && renewed.contains(key) {
            planned.stays = Some(StayReason::Secret);
            continue;
        }

        let in_its_place = || last.by_place.get(&place(&earlier)?);
        let Some(latest) = planned.current.as_ref().or_else(in_its_place).or(last.by_id.get(key)) else { continue };
        let valid = (rules.secrets)(latest);
        if (rules.secrets)(&earlier).iter().all(|secret| valid.contains(secret)) {
            continue;
        }

        // The config of a plugin outside the scope must not become readable.
        let is_readable = rules.scope.is_none() || planned.current.is_some() || has_same_scope(&earlier, latest);
        let differs = |it: &Arc<Entity>| {
            planned.current.as_ref().is_none_or(|current| !is_same(&it.doc(), &current.doc(), TIMESTAMPS))
        };
        match with_config_of(&earlier, latest).filter(|it| is_readable && differs(it)) {
            Some(merged) => {
                planned.earlier = Some(merged);
                planned.keeps_config = true;
            }
            None => planned.stays = Some(StayReason::Secret),
        }
    }
    Ok(())
}

impl LastStates {
    fn of(history: &StoredHistory, newest_first: &[HistoryEntry]) -> Result<Self, HistoryRefusal> {
        let mut last = Self::default();
        for entry in newest_first.iter().rev() {
            for_each_change(history, entry, |line| {
                if WITH_SECRETS.iter().any(|kind| kind.name == line.kind)
                    && let Some(state) = line.states().and_then(|(kind, _, after)| packed(kind, after))
                {
                    last.by_place.extend(place(&state).map(|place| (place, Arc::clone(&state))));
                    last.by_id.insert((state.kind(), state.id()), state);
                }
                Some(())
            })?;
        }
        Ok(last)
    }
}

/// Returns the earlier certificates of the changed server names that have a certificate now.
fn renewed_certificates(plan: &ReturnPlan, draft: &Draft<'_>) -> BTreeSet<PlanKey> {
    let names = plan.values().filter_map(|planned| planned.earlier.as_deref()).filter(|it| it.kind() == Kind::SNIS);
    let renewed = |sni: &Entity| {
        draft.by_key(Kind::SNIS, "name", sni.doc().get("name")?.as_str()?)?;
        parent(sni, Kind::CERTIFICATES)
    };
    names.filter_map(renewed).collect()
}

/// Returns `None` for other kinds than plugins.
fn place(entity: &Entity) -> Option<PluginPlace> {
    let doc = (entity.kind() == Kind::PLUGINS).then(|| entity.doc())?;
    Some((doc.get("name")?.as_str()?.to_owned(), parents(entity).collect()))
}

fn has_same_scope(one: &Entity, other: &Entity) -> bool {
    let tags = |entity: &Entity| -> Value { value_at(&entity.indexed_members(), "tags").clone() };
    place(one) == place(other) && tags(one) == tags(other)
}

/// Returns `None` unless both are plugins with the same name.
fn with_config_of(earlier: &Entity, latest: &Entity) -> Option<Arc<Entity>> {
    if place(earlier)?.0 != place(latest)?.0 {
        return None;
    }
    let mut doc = earlier.doc();
    doc.retain(|name, _| !CONFIG.contains(&name.as_str()));
    doc.extend(latest.doc().into_iter().filter(|(name, _)| CONFIG.contains(&name.as_str())));
    packed(Kind::PLUGINS, Some(doc))
}
