//! The stored form of rollouts: lists of changes that are not yet in the configuration.
//!
//! A rollout is an entity that never changes, with its `changes` and its events as further entities. So replication,
//! forwarded writes and local snapshots need no code for them, and a commit is one ordinary transaction.
//! `tidegate_cluster::core::rollout` decides when the events happen.

mod additions;
pub mod changes;
#[doc(hidden)]
pub mod concerned;
pub mod keys;
pub mod live_write;
pub mod notes;
pub mod openings;
pub mod plan;
mod records;

use serde::{Deserialize, Serialize};
use tidegate_base::order::Order;
use tidegate_proto::rollout::{GuardFigures, RolloutAbort, RolloutCourse, RolloutEvent, RolloutState};
use uuid::Uuid;

use crate::catalog::draft::{Draft, EntityEdit};
use crate::declare::rules::value_at;
use crate::history;
use crate::history::format::{HistoryAuthor, RecordedRollout};
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::rollout::records::{EventRecord, PARENT, RolloutReference, part_id, remove, write};
use crate::stored::Entity;
use crate::validate::recheck::recheck;

/// Maximum number of rollouts of one team that have not ended.
pub const OPEN_MAX: usize = 16;
/// Maximum number of those that have ended, and the time in ms for which they stay.
const ENDED_MAX: usize = 16;
const ENDED_KEPT_MS: u64 = 7 * 86_400_000;
/// Age in ms of a rollout from which its parts are deleted if it is missing.
const ORPHAN_KEPT_MS: u64 = 86_400_000;

/// An entity of the kind `rollouts`, with its events.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoredRollout {
    pub id: Uuid,
    pub name: String,
    /// Who has created the rollout.
    pub actor: String,
    pub created_ms: u64,
    #[serde(skip)]
    pub course: RolloutCourse,
}

impl StoredRollout {
    /// Returns all rollouts, the newest first.
    pub fn all(draft: &Draft<'_>) -> Vec<Self> {
        // A lookup, so that a forwarded write is decided again if this node lacks a rollout.
        draft.digest(Kind::ROLLOUTS);
        let mut all: Vec<_> = draft.peek_all(Kind::ROLLOUTS).filter_map(|entity| Self::of(entity, draft)).collect();
        all.order_by_key(|rollout| std::cmp::Reverse(rollout.created_ms));
        all
    }

    pub fn named(draft: &Draft<'_>, name: &str) -> Option<Self> {
        Self::of(&*draft.by_key(Kind::ROLLOUTS, "name", name)?, draft)
    }

    pub fn by_id(draft: &Draft<'_>, id: Uuid) -> Option<Self> {
        Self::of(&*draft.get(Kind::ROLLOUTS, id)?, draft)
    }

    /// Stores a new rollout, whose id begins with the time. The caller has checked that the name is free.
    pub fn create(draft: &mut Draft<'_>, name: &str, actor: String, created_ms: u64) -> Self {
        let [random @ .., _, _, _, _, _, _] = Uuid::new_v4().into_bytes();
        let id = uuid::Builder::from_unix_timestamp_millis(created_ms, &random).into_uuid();
        let rollout = Self { id, name: name.to_owned(), actor, created_ms, course: RolloutCourse::default() };
        write(draft, Kind::ROLLOUTS, &rollout);
        rollout
    }

    pub fn delete(&self, draft: &mut Draft<'_>) {
        for kind in [Kind::ROLLOUT_CHANGES, Kind::ROLLOUT_EVENTS] {
            draft.children(kind, PARENT, self.id).iter().for_each(|part| remove(draft, kind, part.id()));
        }
        remove(draft, Kind::ROLLOUTS, self.id);
    }

    pub fn record(&mut self, draft: &mut Draft<'_>, event: RolloutEvent) {
        let id = part_id(self.id, &event.slot());
        let text = serde_json::to_string(&event).unwrap_or_default();
        write(draft, Kind::ROLLOUT_EVENTS, &EventRecord { id, rollout: RolloutReference { id: self.id }, event: text });
        self.course.add(event);
        if self.course.state().has_ended() {
            changes::forget_keys(draft, self.id);
        }
    }

    /// Stores an abort unless it has no effect. The abort that ends the rollout also gets an entry in the history.
    pub fn abort(&mut self, draft: &mut Draft<'_>, abort: RolloutAbort, author: HistoryAuthor) {
        if !self.course.lacks(&abort) {
            return;
        }

        let was_open = !self.course.state().has_ended();
        self.record(draft, RolloutEvent::Aborted(abort));
        if was_open {
            self.add_to_history(draft, author, Vec::new());
        }
    }

    /// Adds the entry for the end of the rollout: its commit with these edits, or its abort.
    pub fn add_to_history(&self, draft: &mut Draft<'_>, author: HistoryAuthor, edits: Vec<EntityEdit>) {
        let abort = self.course.abort.as_ref().filter(|_| self.course.state() == RolloutState::Aborted);
        let verb = if abort.is_some() { "abort" } else { "rollout" };
        let author = HistoryAuthor { action: Some(format!("{verb} {}", self.name)), ..author };
        let rollout = RecordedRollout {
            id: self.id,
            name: self.name.clone(),
            author: self.actor.clone(),
            team: notes::read(draft, self.id, notes::TEAM),
            // PostgreSQL stores no null characters.
            reason: abort.map(|abort| abort.reason.replace('\0', "")),
        };
        history::record_rollout(draft, &author, edits, rollout);
    }

    /// Makes the changes in a draft without edits, as `changes::apply` does. They may come from a peer, so they are
    /// validated again.
    pub fn apply(&self, draft: &mut Draft<'_>, plugins: &Plugins) -> Result<Vec<EntityEdit>, String> {
        let edits = changes::edits(draft, self.id)?;
        if self.course.start.as_ref().is_some_and(|start| start.changes != changes::digest(draft, self.id)) {
            return Err("this node has other changes than the rollout was started with".to_owned());
        }
        for (edit, after) in edits.iter().filter_map(|edit| Some((edit, edit.after.as_ref()?))) {
            recheck(after, plugins)
                .map_err(|why| format!("{} is invalid: {}", changes::label(edit), why.message_without_values()))?;
        }
        changes::apply(draft, &edits)
    }

    /// Undoes the commit that an abort has crossed, in a draft without edits. Returns the edits for the history.
    pub fn take_back(&mut self, draft: &mut Draft<'_>) -> Vec<EntityEdit> {
        let Some((commit_ms, _)) = self.course.commit.filter(|_| self.course.needs_taking_back()) else {
            return Vec::new();
        };
        let reversed = changes::edits(draft, self.id).map(|edits| changes::reversed(draft, edits));
        let undone = reversed.and_then(|edits| changes::apply(draft, &edits)).inspect_err(|_| draft.reset());
        self.record(draft, RolloutEvent::TakenBack { commit_ms, failure: undone.as_ref().err().cloned() });
        undone.unwrap_or_default()
    }

    fn of(entity: &Entity, draft: &Draft<'_>) -> Option<Self> {
        let records = draft.children(Kind::ROLLOUT_EVENTS, PARENT, entity.id());
        // Events of newer versions are skipped, and so are the notes, which are long.
        let events = records
            .iter()
            .filter(|it| !notes::is_note(it))
            .filter_map(|it| serde_json::from_str::<RolloutEvent>(&it.read::<EventRecord>().ok()?.event).ok());
        Some(Self { course: events.collect(), ..entity.read().ok()? })
    }
}

/// Aborts a running rollout if an ordinary write changes an entity that the rollout changes too, or deletes the admin
/// token that started the rollout. `edits` are the changes of that write, and `actor` is its author.
pub fn abort_concerned(draft: &mut Draft<'_>, actor: &str, edits: &[EntityEdit], at_ms: u64) {
    // `peek` records no lookup, so a new event of a rollout does not invalidate a forwarded write. If that lets a write
    // pass unnoticed, the nodes of the stage abort when they cannot apply the changes any more.
    let has = |id: Uuid, slot: &str| draft.peek(Kind::ROLLOUT_EVENTS, part_id(id, slot)).is_some();
    let is_running =
        |id: &Uuid| !RolloutEvent::END_SLOTS.iter().any(|slot| has(*id, slot)) && has(*id, RolloutEvent::START_SLOT);
    let concerned = draft.peek_all(Kind::ROLLOUTS).map(|entity| entity.id()).filter(is_running).filter_map(|id| {
        let is_changed =
            |it: &&EntityEdit| draft.peek(Kind::ROLLOUT_CHANGES, changes::record_id(id, it.kind, it.id)).is_some();
        if let Some(edit) = edits.iter().find(is_changed) {
            let reason = format!("{} was written outside of the rollout, by {actor}", changes::label(edit));
            return Some((StoredRollout::by_id(draft, id)?, reason));
        }
        let deleted = edits.iter().filter(|edit| edit.kind == Kind::ADMIN_TOKENS && edit.after.is_none());
        deleted.filter_map(|edit| edit.before.as_ref()).find_map(|token| {
            let rollout = StoredRollout::by_id(draft, id)?;
            let starter = rollout.course.start.as_ref()?.actor.clone();
            (*value_at(&token.doc(), "name") == starter)
                .then(|| (rollout, format!("the token '{starter}', which has started it, was deleted by {actor}")))
        })
    });
    for (mut rollout, reason) in concerned.collect::<Vec<_>>() {
        let abort = RolloutAbort { at_ms, reason, overrides_commit: true, figures: GuardFigures::default() };
        rollout.abort(draft, abort, HistoryAuthor::named(actor));
    }
}

/// Deletes old rollouts that have ended, and the parts that were written while their rollout was deleted. Returns whether
/// it has deleted anything.
pub fn trim(draft: &mut Draft<'_>, now_ms: u64) -> bool {
    let all = StoredRollout::all(draft);
    let mut ended: Vec<_> = all.iter().filter_map(|rollout| Some((rollout.course.ended_ms()?, rollout))).collect();
    ended.order_by_key(|(ended_ms, _)| std::cmp::Reverse(*ended_ms));
    let kept = ended
        .iter()
        .take(ENDED_MAX)
        .take_while(|(ended_ms, _)| now_ms.saturating_sub(*ended_ms) < ENDED_KEPT_MS)
        .count();
    ended[kept..].iter().for_each(|(_, rollout)| rollout.delete(draft));
    let is_orphan = |part: &Entity| {
        let parent = part.indexed_members().get(PARENT).and_then(|it| it.get("id")?.as_str()?.parse().ok());
        // The parts of a new rollout may arrive before it.
        let is_old =
            |id: Uuid| id.get_timestamp().is_none_or(|time| time.to_unix().0 * 1_000 + ORPHAN_KEPT_MS < now_ms);
        parent.is_none_or(|id| is_old(id) && draft.get(Kind::ROLLOUTS, id).is_none())
    };
    let parts = [Kind::ROLLOUT_CHANGES, Kind::ROLLOUT_EVENTS].into_iter().flat_map(|kind| draft.peek_all(kind));
    let orphans: Vec<_> = parts.filter(|part| is_orphan(part)).cloned().collect();
    orphans.iter().for_each(|part| remove(draft, part.kind(), part.id()));
    kept < ended.len() || !orphans.is_empty()
}
