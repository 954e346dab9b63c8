//! The watch over one cohort of requests on one node.
//!
//! It compares the *latest* requests with the changes, so that hours without failures do not hide a late rise. If they
//! look worse than earlier ones, the cause may be an outage that the old configuration has too. So a rise needs a
//! *control*: old requests since the doubt began. A node that has too few serves the old configuration until it has them.
//!
//! The chosen clients may also differ from the others: one of them may send a wrong key all day. So refusals are compared
//! with what the same clients get during such a *pause*.

use tidegate_proto::trial::{Concern, ExchangeTally, TallyPair, TrialCohort, TrialOutcome};

use crate::core::rollout::harm::{Comparison, Harm, HarmFigures, Symptom};

/// Number of good requests that each change needs in each stage.
pub(super) const TRIED_MIN: u64 = 50;
/// Time in ms after its last failure for which a doubt lasts. A route that gets no more requests decides nothing.
pub(super) const DOUBT_MS: u64 = 60_000;
/// The mean time in ms between its requests up to which a stage waits for a route that needs no evidence of its own.
const BUSY_INTERVAL_MS: u64 = 2_000;
/// Minimum number of failures for a rise. Real failures come in bursts, such as the retries of one client.
const FAILURES_MIN: u64 = 30;
/// Minimum number of failures for a doubt.
const DOUBT_FAILURES: u64 = 5;
/// Number of recent old requests from which earlier ones are ignored.
const RECENT_MIN: u64 = 10;
/// Number of requests after which the latest ones are counted anew, unless they look worse.
const WINDOW_REQUESTS: u64 = 100;
/// Number of old requests from which more would hardly help to rule out a harm.
const BASELINE_MAX: u64 = 2_000;
/// The share of failures below which a harm can be ruled out without any old request.
const SMALL_SHARE: f64 = 0.05;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GuardVerdict {
    /// More requests will decide.
    Doubt,
    /// Only more requests under the old configuration can decide.
    NeedsOld,
    Rise,
}

#[derive(Default)]
pub(super) struct CohortWatch {
    /// The requests before the rollout.
    pub before: ExchangeTally,
    /// The old requests of all stages, and the new ones of this stage.
    pub total: TallyPair,
    latest: ExchangeTally,
    /// The old requests since `recent_from_ms`.
    recent: ExchangeTally,
    recent_from_ms: u64,
    control: ExchangeTally,
    /// The old requests of the clients that this stage has chosen, and those of them that are part of `control`.
    chosen: ExchangeTally,
    chosen_control: ExchangeTally,
    pub has_doubt: bool,
    /// Whether a rise was found that has to show again.
    has_risen: bool,
    /// Whether the node serves the old configuration until the stage can rule out a harm.
    gathers_baseline: bool,
    /// Time of the last new request that failed or was late.
    pub failed_at_ms: u64,
}

impl CohortWatch {
    /// Adds requests, and returns whether they begin another comparison. While the trial `is_paused`, only the slowest new
    /// requests still end, so they are left out of the latest ones.
    pub(super) fn add(&mut self, requests: &TallyPair, is_paused: bool, now_ms: u64) -> bool {
        if !self.has_doubt {
            self.clear_control();
        }
        self.total.add(requests);
        self.recent.add(&requests.old);
        self.control.add(&requests.old);
        if is_paused {
            return false;
        }

        if requests.new.failed() > 0 || !requests.new.late.is_empty() {
            self.failed_at_ms = now_ms;
        }
        let begins = self.latest.begun == 0 && requests.new.begun > 0;
        self.latest.add(&requests.new);
        begins
    }

    /// Adds old requests of the chosen clients, after `add`.
    pub(super) fn add_withheld(&mut self, requests: &ExchangeTally) {
        for tally in
            [&mut self.total.old, &mut self.recent, &mut self.control, &mut self.chosen, &mut self.chosen_control]
        {
            tally.add(requests);
        }
    }

    pub(super) fn begin_stage(&mut self) {
        self.total.new = ExchangeTally::default();
        self.chosen = ExchangeTally::default();
    }

    /// Returns the old requests with which a stage compares its new ones.
    pub(super) fn baseline(&self, cohort: TrialCohort) -> ExchangeTally {
        if self.has_unusual_clients() {
            return self.chosen.clone();
        }

        let since = Comparison { old: &self.before, new: &self.total.old };
        let until = Comparison { old: &self.total.old, new: &self.before };
        // The changes may be the cause, for example by using up a limit.
        if matches!(cohort, TrialCohort::Route(Some(_))) && since.shows(Harm::Failing) {
            return self.before.clone();
        }

        let differs = |it: Comparison<'_>| Harm::aborting(cohort, it.new).any(|harm| it.shows(harm));
        let mut baseline = self.total.old.clone();
        if !differs(since) && !differs(until) {
            baseline.add(&self.before);
        }
        baseline
    }

    /// Returns the gravest verdict about the latest requests. `threshold` is the evidence that a rise needs.
    pub(super) fn judge(
        &mut self,
        cohort: TrialCohort,
        threshold: f64,
        now_ms: u64,
    ) -> Option<(GuardVerdict, HarmFigures)> {
        if Harm::aborting(cohort, &self.latest).all(|harm| harm.sample(&self.latest).failures < DOUBT_FAILURES) {
            self.has_doubt = false;
            self.renew_window(now_ms);
            return None;
        }

        let controlled = Comparison { old: &self.control, new: &self.latest };
        let is_explained = |harm| controlled.samples(harm)[0].requests >= RECENT_MIN && !controlled.suggests(harm);
        if self.has_doubt && Harm::aborting(cohort, &self.latest).all(is_explained) {
            self.recent = self.control.clone();
            self.recent_from_ms = now_ms;
        }

        let reference =
            if self.has_recent() && !self.has_unusual_clients() { self.recent.clone() } else { self.baseline(cohort) };
        let usual = Comparison { old: &reference, new: &self.latest };
        let verdicts =
            Harm::aborting(cohort, &self.latest).filter_map(|harm| self.verdict(cohort, usual, harm, threshold));
        let gravest = verdicts.max_by_key(|(verdict, _)| *verdict);
        let looks_well = Harm::aborting(cohort, &self.latest).all(|harm| usual.suspicion(harm) == 0.0);

        self.has_doubt = gravest.is_some();
        match gravest {
            // No change is known to concern these requests, so a short outage is the likelier cause.
            Some((GuardVerdict::Rise, figures)) if self.total.concern == Concern::None && !self.has_risen => {
                self.has_risen = true;
                self.clear_control();
                self.latest = ExchangeTally::default();
                Some((GuardVerdict::Doubt, figures))
            }
            None if looks_well => {
                self.renew_window(now_ms);
                None
            }
            gravest => gravest,
        }
    }

    /// Returns the figures of a harm that only more old requests can rule out. The node then gathers as many as there are
    /// new ones, and does so again when those have doubled.
    pub(super) fn lack_of_baseline(&mut self, cohort: TrialCohort, lasted_ms: u64) -> Option<HarmFigures> {
        let new = &self.total.new;
        let wanted = if std::mem::take(&mut self.gathers_baseline) { new.ended() } else { new.ended() / 2 };
        let is_awaited = matches!(cohort, TrialCohort::Change(_)) || is_busy(new, lasted_ms);
        if !is_awaited || self.total.concern == Concern::None {
            return None;
        }
        let wanted = wanted.min(BASELINE_MAX);
        if new.ended() < TRIED_MIN || self.chosen.ended() >= wanted {
            return None;
        }

        let baseline = self.baseline(cohort);
        let stage = Comparison { old: &baseline, new };
        let harm =
            stage.possible_harm(cohort, false).filter(|harm| !Comparison { old: &self.chosen, new }.shows(*harm))?;
        let figures = stage.figures(harm);
        let needs_old = harm == Harm::Opening || harm.sample(new).share() >= SMALL_SHARE;
        let needs_chosen = figures.symptom.is_of_clients() && stage.suggests(harm);
        self.gathers_baseline = needs_chosen || (needs_old && baseline.ended() < wanted);
        self.gathers_baseline.then_some(figures)
    }

    /// `usual` compares the latest requests with the best knowledge about the old configuration.
    fn verdict(
        &self,
        cohort: TrialCohort,
        usual: Comparison<'_>,
        harm: Harm,
        threshold: f64,
    ) -> Option<(GuardVerdict, HarmFigures)> {
        // Long durations may be usual on a route, as those of event streams are. Without a change, nothing says otherwise.
        let is_unchanged_route = matches!(cohort, TrialCohort::Route(_)) && self.total.concern == Concern::None;
        if is_unchanged_route && matches!(harm, Harm::Slowing(_)) && harm.sample(usual.old).requests == 0 {
            return None;
        }

        let latest = harm.sample(&self.latest);
        // The service may have been broken before the rollout, and mended since.
        let mostly_fails = !matches!(harm, Harm::Slowing(_))
            && self.total.concern > Concern::None
            && self.total.old.ended() < RECENT_MIN
            && latest.failures >= FAILURES_MIN
            && latest.share() > 0.5;
        if latest.failures < DOUBT_FAILURES || !(usual.suggests(harm) || mostly_fails) {
            return None;
        }
        let figures = usual.figures(harm);
        if latest.failures < FAILURES_MIN || !(usual.suspicion(harm) >= threshold || mostly_fails) {
            return Some((GuardVerdict::Doubt, figures));
        }

        let control = if figures.symptom.is_of_clients() { &self.chosen_control } else { &self.control };
        let controlled = Comparison { old: control, new: &self.latest };
        Some(if controlled.evidence(harm) >= threshold {
            (GuardVerdict::Rise, controlled.figures(harm))
        } else if self.is_prompt(cohort, figures.symptom) && usual.evidence(harm) >= threshold {
            (GuardVerdict::Rise, figures)
        } else if controlled.samples(harm)[0].requests < latest.requests {
            (GuardVerdict::NeedsOld, figures)
        } else {
            (GuardVerdict::Doubt, figures)
        })
    }

    /// Whether a changed route has had other statuses from its first requests on. That needs no control, which the changes
    /// may have spoilt by then.
    fn is_prompt(&self, cohort: TrialCohort, symptom: Symptom) -> bool {
        matches!(cohort, TrialCohort::Route(_))
            && matches!(symptom, Symptom::Got(outcome) if outcome != TrialOutcome::Incomplete)
            && self.total.concern == Concern::Direct
            && self.latest.begun == self.total.new.begun
            && !self.has_recent()
    }

    /// Whether the old configuration refuses the chosen clients notably more or less often than the others.
    fn has_unusual_clients(&self) -> bool {
        let mut others = ExchangeTally::default();
        for outcome in TrialOutcome::ALL {
            others.count(outcome, self.total.old.of(outcome).saturating_sub(self.chosen.of(outcome)));
        }
        let is_worse = |old, new| {
            let clients = Comparison { old, new };
            clients.suggests(Harm::Failing) && clients.figures(Harm::Failing).symptom.is_of_clients()
        };
        self.chosen.ended() >= RECENT_MIN
            && others.ended() >= TRIED_MIN
            && (is_worse(&others, &self.chosen) || is_worse(&self.chosen, &others))
    }

    fn clear_control(&mut self) {
        self.control = ExchangeTally::default();
        self.chosen_control = ExchangeTally::default();
    }

    fn has_recent(&self) -> bool {
        self.recent.begun.max(self.recent.ended()) >= RECENT_MIN
    }

    fn renew_window(&mut self, now_ms: u64) {
        if self.latest.ended() < WINDOW_REQUESTS {
            return;
        }

        self.latest = ExchangeTally::default();
        self.has_risen = false;
        if self.recent.ended() >= WINDOW_REQUESTS || now_ms >= self.recent_from_ms + DOUBT_MS {
            self.recent = ExchangeTally::default();
            self.recent_from_ms = now_ms;
        }
    }
}

/// Whether a cohort gets enough requests to rule out a harm soon. `new` are those of a stage that has `lasted_ms`.
pub(super) fn is_busy(new: &ExchangeTally, lasted_ms: u64) -> bool {
    new.begun.saturating_mul(BUSY_INTERVAL_MS) > lasted_ms
}
