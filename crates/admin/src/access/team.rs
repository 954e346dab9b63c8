//! Which tokens share their rollouts.

use serde::{Deserialize, Serialize};
use tidegate_access::area::has_host;
use tidegate_access::right::Right;
use tidegate_access::token::{Role, TokenScope};
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::history::format::RecordedRollout;
use tidegate_entity::rollout::{StoredRollout, notes};

use crate::access::identity::Identity;

/// The rights of a token with a scope, when it created a rollout.
#[derive(Serialize, Deserialize)]
pub(crate) struct RolloutTeam {
    role: Role,
    scope: TokenScope,
}

/// Who has created a rollout.
pub(crate) struct RolloutOwner<'a> {
    name: &'a str,
    team: Option<RolloutTeam>,
}

impl RolloutTeam {
    pub(crate) fn of(identity: &Identity) -> Option<Self> {
        Some(Self { role: identity.role(), scope: identity.scope()?.clone() })
    }
}

impl<'a> RolloutOwner<'a> {
    pub(crate) fn of(rollout: &'a StoredRollout, draft: &Draft<'_>) -> Self {
        Self { name: &rollout.actor, team: notes::read(draft, rollout.id, notes::TEAM) }
    }

    pub(crate) fn in_history(rollout: &'a RecordedRollout) -> Self {
        Self { name: &rollout.author, team: rollout.team.as_ref().and_then(|team| RolloutTeam::deserialize(team).ok()) }
    }

    /// Whether a token sees the rollout: it has created the rollout, or it reads all that the creator could write. Whoever
    /// sees a rollout and may write also may fill, start and end it.
    pub(crate) fn admits(&self, identity: &Identity) -> bool {
        let reads_all = |(team, scope): (&RolloutTeam, &TokenScope)| {
            includes(scope, &team.scope) && (team.role == identity.role() || identity.has(Right::ROUTING, false))
        };
        identity.has(Right::CLUSTER, false)
            || self.name == identity.name()
            || self.team.as_ref().zip(identity.scope()).is_some_and(reads_all)
    }

    /// Whether the rollout counts towards the bound of a token. Tokens with the same role and scope share one bound.
    pub(crate) fn shares_bound_with(&self, identity: &Identity) -> bool {
        let is_same = |(team, scope): (&RolloutTeam, &TokenScope)| {
            team.role == identity.role() && includes(scope, &team.scope) && includes(&team.scope, scope)
        };
        self.name == identity.name() || self.team.as_ref().zip(identity.scope()).is_some_and(is_same)
    }
}

/// Whether all entities of `inner` are in `outer`.
fn includes(outer: &TokenScope, inner: &TokenScope) -> bool {
    // An entity needs all tags of a scope. A scope without tags has only some kinds.
    let has_tags =
        outer.tags.is_empty() == inner.tags.is_empty() && outer.tags.iter().all(|tag| inner.tags.contains(tag));
    let has_path = |path: &str| outer.paths.iter().any(|prefix| is_within(path, prefix));
    has_tags
        && covers(&outer.hosts, &inner.hosts, |host| has_host(outer, host))
        && covers(&outer.paths, &inner.paths, has_path)
}

/// An empty list sets no limit.
fn covers(outer: &[String], inner: &[String], has: impl Fn(&str) -> bool) -> bool {
    outer.is_empty() || (!inner.is_empty() && inner.iter().all(|element| has(element)))
}

fn is_within(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || prefix.ends_with('/'))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use tidegate_entity::catalog::Catalog;
    use tidegate_entity::history::format::StoredHistory;
    use tidegate_entity::rollout::notes::StartingDatabase;
    use tidegate_entity::{Doc, Entity, Kind};
    use tidegate_proto::Revision;

    use super::*;

    #[test]
    fn facts_and_aborts_in_their_first_format_are_read() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/rollouts-1/notes.json");
        let rows: Vec<(String, Doc)> = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        let entities = rows.iter().filter_map(|(kind, doc)| Entity::from_doc(Kind::named_or_record(kind)?, doc));
        let catalog = Catalog::of(entities.map(Arc::new), Revision::default());
        let draft = Draft::new(&catalog, 0);

        let rollout = StoredRollout::named(&draft, "next").unwrap();
        let entry = StoredHistory::of(&draft).newest_first(None).next().unwrap();
        for owner in [RolloutOwner::of(&rollout, &draft), RolloutOwner::in_history(entry.empty_abort().unwrap())] {
            assert_eq!((owner.name, owner.team.unwrap().scope.paths), ("ci", vec!["/shop".to_owned()]));
        }
        let database = StartingDatabase { epoch: 2, instance: Some(18_000_000_000_000_000_007) };
        assert_eq!(notes::read(&draft, rollout.id, notes::DATABASE), Some(database));
    }
}
