//! The evidence of a rollout in the answers of the Admin API.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tidegate_base::order::Order;
use tidegate_cluster::core::rollout::judgement::JudgedStage;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::rollout::plan::change_id;
use tidegate_proto::trial::{AGES_MS, ExchangeTally, TallyPair, TrialCharges, TrialOutcome};

use crate::answers::history::ShownChange;
use crate::answers::rollouts::{ChangeEvidence, ChargedConsumer, ComparedOutcome, ComparedRequests};
use crate::caller::Caller;

/// Index of the age from which a request is shown as slow: the first at which the guard finds a harm.
const SLOW: usize = 1;

/// Returns the evidence for the changes that the caller sees.
pub(super) fn of_changes(stage: &JudgedStage<'_>, changes: &[ShownChange]) -> Vec<ChangeEvidence> {
    let plan = BTreeMap::from_iter(stage.plan.iter().zip(stage.verdicts()).map(|judged| (judged.0.id, judged)));
    let show = |ShownChange { entity, .. }: &ShownChange| {
        let (change, (verdict, reason)) = plan.get(&change_id(Kind::named(&entity.kind)?, entity.id))?.clone();
        let pair = stage.evidence.changes.get(&change.id).cloned().unwrap_or_default();
        Some(ChangeEvidence {
            kind: entity.kind.clone(),
            id: entity.id,
            label: change.label.clone(),
            verdict: verdict.into(),
            reason,
            tried: pair.new.tried,
            old: requests(&pair.old),
            new: requests(&pair.new),
        })
    };
    let mut shown = Vec::from_iter(changes.iter().filter_map(show));
    shown.order_by_key(|change| change.verdict.known());
    shown
}

/// Returns a warning about each change that no number of requests lets pass.
pub(super) fn warnings(evidence: &[ChangeEvidence]) -> impl Iterator<Item = String> {
    let reasons = evidence.iter().filter_map(ChangeEvidence::caution);
    reasons.map(|reason| {
        format!("{reason}; unless 'accept' covers this at its start, the rollout waits for a commit by hand")
    })
}

pub(super) fn requests(tally: &ExchangeTally) -> ComparedRequests {
    ComparedRequests { requests: tally.begun, failed: tally.failed(), slow: tally.beyond(SLOW) }
}

/// Returns no rows before the first request with the changes.
pub(super) fn outcomes(all: &TallyPair) -> Vec<ComparedOutcome> {
    if all.new.begun == 0 {
        return Vec::new();
    }

    let row = |outcome: &str, count: &dyn Fn(&ExchangeTally) -> u64| ComparedOutcome {
        outcome: outcome.to_owned(),
        old: count(&all.old),
        new: count(&all.new),
    };
    let mut rows = vec![row("requests", &|tally| tally.begun)];
    rows.extend(TrialOutcome::failures().map(|outcome| row(outcome.text(), &|tally| tally.of(outcome))));
    rows.push(row(&format!("over {} s", AGES_MS[SLOW] as f64 / 1e3), &|tally| tally.beyond(SLOW)));
    rows
}

pub(super) fn charged(charges: &TrialCharges, caller: &Caller, draft: &Draft<'_>) -> Vec<ChargedConsumer> {
    let mut rows = BTreeMap::<_, ChargedConsumer>::new();
    for (id, charge) in &charges.0 {
        let consumer = draft.get(Kind::CONSUMERS, *id).filter(|consumer| caller.sees(consumer, draft));
        let row = rows.entry(consumer.as_ref().map(|_| *id)).or_default();
        if let Some(consumer) = consumer {
            row.consumer = Some(*id);
            row.username = value_at(&consumer.indexed_members(), "username").as_str().map(str::to_owned);
        }
        row.requests = row.requests.saturating_add(charge.requests);
        row.units = row.units.saturating_add(charge.units);
    }
    let mut rows = Vec::from_iter(rows.into_values());
    rows.order_by_key(|row| Reverse(row.units));
    rows
}
