//! Going back: writes the earlier states of entities to a draft, as a new change.
//!
//! A `plan` begins with the `earlier` state of each entity that an undone entry names. The other modules then leave entities
//! out. The rest is validated like an import, and written with its old timestamps.

mod bans;
mod credentials;
mod dependents;
mod earlier;
mod merge;
mod plan;
mod secrets;
mod selection;
pub mod terms;

use tidegate_base::order::Order;
use uuid::Uuid;

use crate::catalog::draft::{Draft, rank};
use crate::history::format::{HistoryEntry, StoredHistory};
use crate::history::going_back::plan::{EntityReturn, ReturnPlan, leave_out};
use crate::history::going_back::terms::{
    HistoryRefusal, HistoryTarget, NamedChange, RestoreRules, RestoreSelection, ReturnReport, StayReason,
};
use crate::history::lines::ChangeLine;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::stored::checked::Checked;
use crate::stored::{Change, Entity};
use crate::validate::recheck::recheck;
use crate::validate::rejection::Rejection;
use crate::write::{Intent, prepare_standalone, present_for_export, supported};

/// A request to go back.
pub struct GoingBack<'a> {
    pub target: HistoryTarget,
    /// Whether deleted and replaced credentials come back. In a restore, so do secrets, and bans are lifted.
    pub with_credentials: bool,
    /// Whether nodes write without having each other's latest entries, as with the embedded store.
    pub is_multi_leader: bool,
    pub plugins: &'a Plugins,
}

/// A `ReturnReport` with fewer reasons.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct WentBack {
    /// Number of entries that were undone.
    pub entries: usize,
    pub left_out: Vec<(NamedChange, LeftOutReason)>,
    /// The time of the first entry, if the requested time is earlier and no entry was ever trimmed.
    pub begins_ms: Option<u64>,
}

/// Why an entity stays as it is.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeftOutReason {
    /// It was deleted or replaced, and would give access again.
    Credential,
    /// It is newer, and its consumer would lose it without getting back the credential that it has replaced.
    Successor,
    /// Credits and strict weights only move forward, and a restore changes nothing but the configuration.
    NotRestorable,
}

impl GoingBack<'_> {
    /// Makes the changes in `draft`, which must have no others.
    pub fn execute_within(
        &self,
        rules: &RestoreRules<'_>,
        draft: &mut Draft<'_>,
    ) -> Result<ReturnReport, HistoryRefusal> {
        let history = StoredHistory::of(draft);
        let mut report = ReturnReport { entries: 1, ..ReturnReport::default() };
        let mut plan = match self.target {
            HistoryTarget::Revert(id) => self.plan_revert(&history, id, draft)?,
            HistoryTarget::Restore(_) | HistoryTarget::RestoreTime(_) => {
                self.plan_restore(&history, rules, draft, &mut report)?
            }
        };

        for (&(kind, id), planned) in plan.iter().filter(|(_, planned)| !planned.is_hidden) {
            if let Some(reason) = planned.stays.or(planned.keeps_config.then_some(StayReason::Secret)) {
                report.left_out.push((NamedChange { kind, id, names: planned.names.clone() }, reason));
            }
        }
        report.left_out.order_by_key(|(_, reason)| *reason);

        plan.retain(|_, planned| planned.stays.is_none());
        self.write(plan, draft)?;
        Ok(report)
    }

    /// As `execute_within`, for all entities, and with no other secrets than credentials.
    #[doc(hidden)]
    pub fn execute(&self, draft: &mut Draft<'_>) -> Result<WentBack, HistoryRefusal> {
        let rules = RestoreRules { selection: &RestoreSelection::default(), scope: None, secrets: &|_| Vec::new() };
        let ReturnReport { entries, left_out, begins_ms, .. } = self.execute_within(&rules, draft)?;
        let released = |(change, reason)| match reason {
            StayReason::NotRestorable => (change, LeftOutReason::NotRestorable),
            StayReason::Successor | StayReason::Dependent => (change, LeftOutReason::Successor),
            _ => (change, LeftOutReason::Credential),
        };
        Ok(WentBack { entries, left_out: left_out.into_iter().map(released).collect(), begins_ms })
    }

    /// The caller has named this very change, so a ban or the secret of a plugin is undone too.
    fn plan_revert(&self, history: &StoredHistory, id: Uuid, draft: &Draft<'_>) -> Result<ReturnPlan, HistoryRefusal> {
        // A lookup, so that a forwarded write is decided again if this node lacks the entry.
        draft.get(Kind::HISTORY_ENTRIES, id);
        let entry = history.entry(id).ok_or(HistoryRefusal::NoEntry(id))?;
        let mut plan = earlier::without_entry(history, &entry, self.with_credentials, draft)?;
        earlier::compare(&mut plan, draft);

        leave_out(&mut plan, |_, kind, _| only_advances(kind).then_some(StayReason::NotRestorable));
        if !self.with_credentials {
            credentials::keep_revoked(&mut plan);
            credentials::keep_successors(&mut plan);
        }
        Ok(plan)
    }

    fn plan_restore(
        &self,
        history: &StoredHistory,
        rules: &RestoreRules<'_>,
        draft: &mut Draft<'_>,
        report: &mut ReturnReport,
    ) -> Result<ReturnPlan, HistoryRefusal> {
        // A lookup, so that a forwarded write is decided again after any new entry.
        draft.digest(Kind::HISTORY_ENTRIES);
        let later = earlier::later_entries(history, self.target, draft.beginning().1, report)?;
        let mut plan = earlier::before_entries(history, &later)?;
        if let Some(first) = later.last().filter(|_| self.is_multi_leader) {
            earlier::correct_outdated(history, first.id, &mut plan);
        }
        let mut undone = Vec::from_iter(later.iter().filter(|entry| rules.selection.has_author_of(entry)));
        if undone.len() < later.len() {
            earlier::narrow(&mut plan, history, &undone, draft)?;
        }
        if !self.with_credentials {
            bans::return_with_consumers(&mut plan, history, &later, draft)?;
        }
        earlier::compare(&mut plan, draft);

        if let Some(scope) = rules.scope {
            selection::keep_outside(&mut plan, scope, draft);
        }
        leave_out(&mut plan, |_, kind, _| {
            (only_advances(kind) || !kind.is_configuration()).then_some(StayReason::NotRestorable)
        });
        selection::keep_unselected(&mut plan, rules.selection, draft);
        if !self.with_credentials {
            credentials::keep_revoked(&mut plan);
            bans::keep_bans(&mut plan, draft);
            credentials::keep_successors(&mut plan);
            credentials::keep_rotations(&mut plan, history, draft);
            secrets::keep_secrets(&mut plan, history, &later, rules, draft)?;
        }
        if undone.len() < later.len() {
            dependents::keep_contradictory(&mut plan, draft);
        }
        dependents::keep_dependents(&mut plan);

        if rules.scope.is_some() || *rules.selection != RestoreSelection::default() {
            undone.retain(|entry| undoes_part_of(&plan, history, entry));
        }
        report.entries = undone.len();
        report.of_customers =
            plan.values().filter(|it| it.stays.is_none() && selection::is_of_customer(&plan, it)).count();
        Ok(plan)
    }

    /// Writes the states. Entities that get another state are removed first, because unique keys and references can
    /// move between them.
    fn write(&self, states: ReturnPlan, draft: &mut Draft<'_>) -> Result<(), HistoryRefusal> {
        let mut states: Vec<_> = states.into_iter().collect();
        states.sort_by_cached_key(|((kind, _), _)| rank(*kind));
        let (puts, deletions): (Vec<_>, Vec<_>) = states.into_iter().partition(|(_, state)| state.earlier.is_some());
        draft.apply(
            &puts.iter().map(|((kind, id), _)| Change { kind: *kind, id: *id, entity: None }).collect::<Vec<_>>(),
        );
        let (_, now_s) = draft.beginning();
        for ((kind, id), EntityReturn { earlier, names, .. }) in deletions.into_iter().rev().chain(puts) {
            let written = match earlier {
                Some(entity) => self.checked(&entity, now_s).and_then(|checked| draft.put(checked)).map(drop),
                None => draft.delete(kind, id).map(drop),
            };
            written.map_err(|why| HistoryRefusal::Rejected(Box::new((NamedChange { kind, id, names }, why))))?;
        }
        Ok(())
    }

    /// Validates an earlier state with the rules and plugins of today.
    fn checked(&self, entity: &Entity, now_s: i64) -> Result<Checked, Rejection> {
        let kind = entity.kind();
        let doc = entity.doc();
        if kind.is_configuration() {
            let input = present_for_export(kind, doc.clone(), self.plugins);
            let intent = Intent::Document { hashes_secrets: false };
            supported(prepare_standalone(kind, input, intent, self.plugins, now_s)?, self.plugins)?;
        }
        recheck(entity, self.plugins).map_err(Rejection::Schema)?;
        Entity::from_doc(kind, &doc).map(Checked::new).ok_or(Rejection::InvalidPrimaryKey)
    }
}

fn only_advances(kind: Kind) -> bool {
    [Kind::LIMIT_CREDITS, Kind::STRICT_WEIGHTS].contains(&kind)
}

fn undoes_part_of(plan: &ReturnPlan, history: &StoredHistory, entry: &HistoryEntry) -> bool {
    let planned = |text: &str| {
        let line = ChangeLine::parse(text)?;
        plan.get(&(Kind::named_or_record(line.kind)?, line.id))
    };
    history.chunks(entry).flatten().any(|chunk| chunk.lines().filter_map(planned).any(|it| it.stays.is_none()))
}
