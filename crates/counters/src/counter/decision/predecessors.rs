//! The successor's side of a zero-downtime restart: it reserves what the requests of draining processes hold, and
//! decides the calls (*questions*) that these processes forward.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use crate::counter::Counters;
use crate::counter::admission::held::{HoldTerm, Visibility};
use crate::counter::admission::owners::Reservations;
use crate::counter::admission::running::{RunningAmounts, RunningPermits, RunningSlots, RunningUnits};
use crate::counter::budget::{BudgetClaim, BudgetShortage};
use crate::counter::decision::message::{Answer, DrainState, HeldPart, OwnerAnswers, Question, SharedCounts};
use crate::counter::decision::quota::SharedLimits;
use crate::counter::decision::rate::{RateAttempt, RateWait};
use crate::counter::decision::slot::{SlotAttempt, SlotWait};
use crate::counter::limit::Limit;
use crate::counter::period::Consistency;
use crate::counter::quota::{QuotaOutcome, QuotaRequest, QuotaUse, QuotaWait};
use crate::counter::reserved::hold::{Hold, HoldClaim};
use crate::counter::strict::ReservationWait;
use crate::in_flight::HeldSlot;

/// The draining processes of a node, by name.
pub struct Predecessors {
    counters: Arc<Counters>,
    by_name: BTreeMap<String, Predecessor>,
}

#[derive(Default)]
struct Predecessor {
    state: DrainState,
    answers: OwnerAnswers,
    /// The questions that were tried and have to wait, each with the Unix time in ms of its first try.
    waiting: BTreeMap<u64, (u64, QuestionWait)>,
}

/// Keeps a question among the waiting requests of this process, so that the node fetches permits and reports for it.
enum QuestionWait {
    Rate(Box<RateWait>),
    Slot(Box<SlotWait>),
    Quota {
        _wait: Box<QuotaWait>,
    },
    Budgets {
        _wait: ReservationWait,
    },
    /// This process is now draining too, so its own successor will answer.
    NextOwner,
}

/// An answer, with what this process has taken for the request.
#[derive(Default)]
struct Decided {
    answer: Answer,
    hold: Option<Hold>,
    _slot: Option<HeldSlot>,
}

impl Predecessors {
    pub fn new(counters: Arc<Counters>) -> Self {
        Self { counters, by_name: BTreeMap::new() }
    }

    /// Replaces the states of all draining processes, and reserves what their requests hold. `earlier_answers` returns
    /// the answers that a process got from earlier successors; those questions are not decided again.
    pub fn follow(&mut self, states: Vec<(String, DrainState)>, earlier_answers: impl Fn(&str) -> OwnerAnswers) {
        let mut before = take(&mut self.by_name);
        for (name, state) in states {
            let new = || Predecessor { answers: earlier_answers(&name), ..Predecessor::default() };
            let mut process = before.remove(&name).unwrap_or_else(new);

            let is_open = |number: &u64| state.questions.binary_search_by_key(number, |(open, _)| *open).is_ok();
            process.answers.0.retain(|number, _| is_open(number));
            process.waiting.retain(|number, _| is_open(number));
            process.state = state;
            self.by_name.insert(name, process);
        }
        self.mirror();
    }

    /// Tries to decide each call that a draining process has forwarded and that has no answer yet.
    pub fn decide(&mut self, unix_ms: u64) {
        if self.counters.has_successor() {
            return;
        }

        let mut taken = Vec::new();
        for Predecessor { state, answers, waiting } in self.by_name.values_mut() {
            for (number, question) in &state.questions {
                if answers.0.contains_key(number) {
                    continue;
                }
                let (began_ms, wait) = waiting.remove(number).unzip();
                let began_ms = began_ms.unwrap_or(unix_ms);
                let counts = self.counters.shared_counts(question, unix_ms);
                match self.counters.try_question(question, wait, (began_ms, unix_ms)) {
                    Ok(mut decided) => {
                        let held = decided.hold.as_ref().map(Hold::held_parts).unwrap_or_default();
                        answers.0.insert(*number, Answer { held, counts, ..take(&mut decided.answer) });
                        taken.push(decided);
                    }
                    Err(wait) => _ = waiting.insert(*number, (began_ms, wait)),
                }
            }
        }
        if taken.is_empty() {
            return;
        }

        // Reserve the amounts for the draining processes before this process's holds end, so that no other request
        // finds the units or the slots free in between.
        self.mirror();
        for hold in taken.into_iter().filter_map(|decided| decided.hold) {
            hold.pass_on();
        }
    }

    /// Whether a question has no answer yet.
    pub fn has_waiting(&self) -> bool {
        self.by_name.values().any(|process| process.answers.0.len() < process.state.questions.len())
    }

    pub fn answers(&self, name: &str) -> OwnerAnswers {
        self.by_name.get(name).map(|process| process.answers.clone()).unwrap_or_default()
    }

    fn mirror(&self) {
        self.counters.inherit_amounts(&Vec::from_iter(self.by_name.values().map(Predecessor::amounts)));
    }
}

impl Predecessor {
    /// Returns what the process holds, and what it will hold when it has read its answers.
    fn amounts(&self) -> RunningAmounts {
        let mut amounts = self.state.amounts.clone();
        for (number, question) in &self.state.questions {
            let Some(answer) = self.answers.0.get(number).filter(|answer| answer.is_admitted) else { continue };
            if let Question::Slot { subject, limit, .. } = *question {
                amounts.slots.push(RunningSlots { subject, held: 1, is_shared: limit.is_shared });
            }
            for part in &answer.held {
                part.add_to(&mut amounts);
            }
        }
        amounts
    }
}

impl HeldPart {
    fn add_to(&self, amounts: &mut RunningAmounts) {
        let HoldClaim { owner, subject, consistency, limit, units } = self.claim;
        match self.term {
            HoldTerm::Rights(window) => amounts.permits.push(RunningPermits { subject, window, units }),
            HoldTerm::Window(window) => amounts.units.push(RunningUnits {
                owner: Reservations::first_owner_like(owner),
                subject,
                period: window.period.code(),
                window: window.number,
                units,
                limit: limit.limit as u64,
                spare: self.spare,
                visibility: if consistency == Consistency::Cluster {
                    Visibility::Reported
                } else {
                    Visibility::Private
                },
            }),
        }
    }
}

impl Hold {
    fn held_parts(&self) -> Vec<HeldPart> {
        let part = |&(claim, term): &(HoldClaim, HoldTerm)| {
            let shard = self.counters.reservations.of(claim.owner);
            HeldPart { claim, term, spare: shard.held.of(claim.subject, claim.limit.period).spare(term) }
        };
        self.parts.iter().map(part).collect()
    }
}

impl Counters {
    /// Makes the call that a draining process has forwarded, or continues its `wait`. `began_ms` is the time of the
    /// first try.
    fn try_question(
        self: &Arc<Self>,
        question: &Question,
        wait: Option<QuestionWait>,
        (began_ms, unix_ms): (u64, u64),
    ) -> Result<Decided, QuestionWait> {
        let waited = Duration::from_millis(unix_ms.abs_diff(began_ms));
        let is_first_try = wait.is_none();
        match wait {
            Some(QuestionWait::Rate(wait)) => return Decided::of_rate(wait.retry(unix_ms)),
            Some(QuestionWait::Slot(wait)) => return Decided::of_slot(wait.retry(waited)),
            // Quota and budget calls start again. Drop their wait first, or the request would compete with itself for
            // room.
            other => drop(other),
        }

        let time_limit = Duration::from_millis(question.wait_ms());
        match *question {
            Question::Rate { ref hit, ref limits, family, .. } => {
                Decided::of_rate(self.decide_rate(hit, limits, (family, time_limit), unix_ms))
            }
            Question::Slot { subject, limit, .. } => Decided::of_slot(self.decide_slot(subject, limit, time_limit)),
            Question::Quota { payer, ref limits, shared, units, is_held, is_shadow, .. } => {
                let waited = (!is_first_try).then_some(waited);
                let request =
                    QuotaRequest { payer, limits, units, is_held, is_shadow, waited, rights_wait: time_limit };
                self.answer_quota(&request, SharedLimits(shared), unix_ms)
            }
            Question::Budgets { ref claims, .. } => self.answer_budgets(claims, (time_limit, waited), unix_ms),
            Question::Usage { subject, consistency, ref limits } => {
                let calendar =
                    limits.iter().filter_map(|it| Some(Limit { period: it.period.calendar()?, limit: it.limit }));
                let usage = self.usage(subject, consistency, &Vec::from_iter(calendar), unix_ms).into_vec();
                Ok(Decided { answer: Answer { usage, ..Answer::default() }, ..Decided::default() })
            }
            Question::Unknown => Ok(Decided::default()),
        }
    }

    fn answer_quota(
        self: &Arc<Self>,
        request: &QuotaRequest<'_>,
        shared: SharedLimits,
        unix_ms: u64,
    ) -> Result<Decided, QuestionWait> {
        let mut uses = vec![QuotaUse::default(); request.limits.len()];
        let outcome = self.decide_quota(request, shared, &mut uses, unix_ms).map_err(|_| QuestionWait::NextOwner)?;

        let mut decided = Decided { answer: Answer { uses, ..Answer::default() }, ..Decided::default() };
        match outcome {
            QuotaOutcome::Admitted(hold) => {
                decided.answer.is_admitted = true;
                decided.hold = hold.map(|held| held.hold);
            }
            QuotaOutcome::Refused { is_provisional } => decided.answer.is_used_up = !is_provisional,
            QuotaOutcome::Waits(wait) => return Err(QuestionWait::Quota { _wait: wait }),
        }
        Ok(decided)
    }

    fn answer_budgets(
        self: &Arc<Self>,
        claims: &[BudgetClaim],
        (permit_wait, waited): (Duration, Duration),
        unix_ms: u64,
    ) -> Result<Decided, QuestionWait> {
        let balances = claims.iter().map(|claim| self.balance(&claim.budget, unix_ms)).collect();
        let mut decided = Decided { answer: Answer { balances, ..Answer::default() }, ..Decided::default() };
        match self.decide_budgets(claims, permit_wait, unix_ms).map_err(|_| QuestionWait::NextOwner)? {
            Ok(reservation) => {
                decided.answer.is_admitted = true;
                decided.hold = Some(reservation.into_hold());
            }
            Err(BudgetShortage { wait: Some(wait), .. }) if waited < wait.time_limit(permit_wait) => {
                return Err(QuestionWait::Budgets { _wait: wait });
            }
            Err(BudgetShortage { position, .. }) => {
                self.refuse(&claims[position], unix_ms);
                decided.answer.position = position;
            }
        }
        Ok(decided)
    }

    fn shared_counts(&self, question: &Question, unix_ms: u64) -> Vec<SharedCounts> {
        let read = |(subject, limit): (u64, Limit<_>)| {
            let counts = self.estimated.counts(subject, Consistency::Cluster, limit.period, unix_ms);
            let limit = limit.max_requests();
            SharedCounts { subject, window: counts.window, limit, previous: counts.previous, current: counts.current }
        };
        question.shared_limits().into_iter().map(read).collect()
    }
}

impl Decided {
    fn of_rate(attempt: RateAttempt) -> Result<Self, QuestionWait> {
        let ruling = attempt.map_err(QuestionWait::Rate)?;
        let answer = Answer {
            is_admitted: ruling.verdict.admitted,
            is_used_up: !ruling.is_provisional,
            usage: ruling.verdict.usage.into_vec(),
            at_ms: ruling.verdict.at_ms,
            ..Answer::default()
        };
        Ok(Self { answer, hold: ruling.hold.map(|held| held.hold), _slot: None })
    }

    fn of_slot(attempt: SlotAttempt) -> Result<Self, QuestionWait> {
        let (slot, free_slots) = attempt.map_err(QuestionWait::Slot)?.unzip();
        let answer = Answer { is_admitted: slot.is_some(), free_slots: free_slots.unwrap_or(0), ..Answer::default() };
        Ok(Self { answer, hold: None, _slot: slot })
    }
}
