//! Refuses the deletion of a credential that exists only in the changes of a rollout.
//!
//! The deletion would find nothing and succeed, while the stage accepts the credential and the commit stores it.

use http::StatusCode;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_entity::Kind;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::rollout::{StoredRollout, changes};
use tidegate_proto::Revision;
use tidegate_proto::rollout::RolloutState;

use crate::access::team::RolloutOwner;
use crate::caller::Caller;
use crate::entities::address::EntityAddress;
use crate::entities::writer::ParentInPath;

/// The entity that a request deletes.
pub(super) struct DeletionTarget {
    pub kind: Kind,
    pub parent: Option<ParentInPath>,
    pub address: EntityAddress,
}

impl DeletionTarget {
    /// Returns the response if the entity gives access, and only a rollout that has not ended has it.
    pub(super) fn refusal(&self, caller: &Caller, draft: &Draft<'_>, now_s: i64) -> Option<Reply> {
        if !self.kind.gives_access() || caller.rollout.is_some() || self.exists(draft) {
            return None;
        }

        let mut open = StoredRollout::all(draft).into_iter().filter(|rollout| !rollout.course.state().has_ended());
        let rollout = open.find(|rollout| self.is_staged(rollout, draft, now_s))?;
        let is_seen = RolloutOwner::of(&rollout, draft).admits(&caller.identity);
        let name = if is_seen { format!("'{}'", rollout.name) } else { "of another token".to_owned() };
        let way_out = match rollout.course.state() == RolloutState::Running {
            true => "abort the rollout to revoke it",
            false => "delete it with the header Tidegate-Rollout, or delete the rollout",
        };
        let text = format!("nothing was deleted, because only the rollout {name} has this entity: {way_out}");
        Some(reply::message(StatusCode::CONFLICT, &text))
    }

    fn is_staged(&self, rollout: &StoredRollout, draft: &Draft<'_>, now_s: i64) -> bool {
        let edits = changes::edits(draft, rollout.id).unwrap_or_default();
        let live_parent = self.parent.as_ref().and_then(|parent| parent.address.find(parent.kind, draft));
        let catalog = Catalog::of(Vec::from_iter(live_parent), Revision::default());
        self.exists(&Draft::following(&catalog, &changes::states(edits), now_s))
    }

    fn exists(&self, draft: &Draft<'_>) -> bool {
        match &self.parent {
            Some(parent) => parent.child(self.kind, &self.address, draft).is_some(),
            None => self.address.find(self.kind, draft).is_some(),
        }
    }
}
