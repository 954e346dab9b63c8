//! What the changes must not do to requests. Each harm is a share of the requests, so one test serves for all.

use tidegate_proto::trial::{AGES_MS, ExchangeTally, TrialCohort, TrialOutcome};

use crate::core::rollout::evidence::{FailureSample, evidence, rules_out_rise, suspicion};

/// The suspicion from which a difference is more than chance usually causes.
const NOTABLE_SUSPICION: f64 = 5.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    /// More exchanges are not good.
    Failing,
    /// More fail in a way that no request deserves: by anything but a status from 400 to 498.
    Breaking,
    /// More reach the age with this index than have reached the age before it.
    Slowing(usize),
    /// Fewer get 401 or 403.
    Opening,
}

/// The same cohort under both configurations.
#[derive(Clone, Copy)]
pub(super) struct Comparison<'a> {
    pub old: &'a ExchangeTally,
    pub new: &'a ExchangeTally,
}

/// The numbers that show a harm to people.
#[derive(Clone, Copy, Debug)]
pub(super) struct HarmFigures {
    pub symptom: Symptom,
    old: FailureSample,
    new: FailureSample,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Symptom {
    Got(TrialOutcome),
    /// The index of an age.
    Took(usize),
}

impl Harm {
    /// Returns the harms that abort a rollout. `new` are the requests with the changes.
    pub(super) fn aborting(cohort: TrialCohort, new: &ExchangeTally) -> impl Iterator<Item = Self> + use<> {
        // Requests that had no route were refused already, and at once.
        let is_unrouted = cohort == TrialCohort::Route(None);
        let last_age = if is_unrouted { 0 } else { new.late.len().clamp(1, AGES_MS.len() - 1) };
        let failing = if is_unrouted { Self::Breaking } else { Self::Failing };
        std::iter::once(failing).chain((1..=last_age).map(Self::Slowing))
    }

    /// Returns the exchanges for which it is known whether they show this harm, and those that do.
    pub(super) fn sample(self, tally: &ExchangeTally) -> FailureSample {
        let of_ended = |failures| FailureSample { failures, requests: tally.ended() };
        let broken = [TrialOutcome::ServerError, TrialOutcome::Abandoned, TrialOutcome::Incomplete];
        match self {
            Self::Failing => of_ended(tally.failed()),
            Self::Breaking => {
                of_ended(broken.map(|outcome| tally.of(outcome)).into_iter().fold(0, u64::saturating_add))
            }
            Self::Opening => of_ended(tally.of(TrialOutcome::Denied)),
            Self::Slowing(age) => FailureSample {
                failures: tally.beyond(age),
                requests: tally.beyond(age).saturating_add(tally.within(age)),
            },
        }
    }
}

impl Comparison<'_> {
    /// Returns two samples, of which the second has the greater share if there is this harm.
    pub(super) fn samples(self, harm: Harm) -> [FailureSample; 2] {
        match harm {
            Harm::Failing | Harm::Breaking => [harm.sample(self.old), harm.sample(self.new)],
            Harm::Opening => [harm.sample(self.new), harm.sample(self.old)],
            Harm::Slowing(age) => {
                // A slow success is no worse than the quick failure that it replaces.
                let [failed, fails] = self.samples(Harm::Failing).map(FailureSample::share);
                let mut old = Harm::Slowing(age - 1).sample(self.old);
                let mended = ((failed - fails).max(0.0) * old.requests as f64) as u64;
                old.failures = old.failures.saturating_add(mended).min(old.requests);
                [old, harm.sample(self.new)]
            }
        }
    }

    pub(super) fn suspicion(self, harm: Harm) -> f64 {
        let [lower, higher] = self.samples(harm);
        suspicion(lower, higher)
    }

    pub(super) fn suggests(self, harm: Harm) -> bool {
        self.suspicion(harm) >= NOTABLE_SUSPICION
    }

    /// Whether the harm is probable, although the share under the old configuration is uncertain too.
    pub(super) fn shows(self, harm: Harm) -> bool {
        let [lower, higher] = self.samples(harm);
        evidence(lower, higher) > 0.0
    }

    /// Returns the evidence for a harm that aborts. Old requests that are still running may yet show it too.
    pub(super) fn evidence(self, harm: Harm) -> f64 {
        let [old, new] = self.samples(harm);
        evidence(with_running(old, self.old), new)
    }

    /// Returns a harm that is not ruled out yet.
    pub(super) fn possible_harm(self, cohort: TrialCohort, may_open: bool) -> Option<Harm> {
        let can_open = self.new.rechecked > 0 || self.old.of(TrialOutcome::Denied) > 0;
        let opening = (can_open && !may_open && cohort != TrialCohort::Route(None)).then_some(Harm::Opening);
        Harm::aborting(cohort, self.new).chain(opening).find(|harm| {
            let [lower, higher] = self.samples(*harm);
            let is_slowing = matches!(harm, Harm::Slowing(_));
            !rules_out_rise(lower, if is_slowing { with_running(higher, self.new) } else { higher })
        })
    }

    /// Of several outcomes, returns the one whose share has grown most.
    pub(super) fn figures(self, harm: Harm) -> HarmFigures {
        let of_outcome = |outcome| {
            let [old, new] =
                [self.old, self.new].map(|it| FailureSample { failures: it.of(outcome), requests: it.ended() });
            HarmFigures { symptom: Symptom::Got(outcome), old, new }
        };
        let growth = |figures: &HarmFigures| figures.new.share() - figures.old.share();
        match harm {
            Harm::Opening => of_outcome(TrialOutcome::Denied),
            Harm::Slowing(age) => {
                HarmFigures { symptom: Symptom::Took(age), old: harm.sample(self.old), new: harm.sample(self.new) }
            }
            Harm::Failing | Harm::Breaking => {
                let occurring = TrialOutcome::failures().map(of_outcome).filter(|figures| figures.new.failures > 0);
                let most = occurring.max_by(|one, other| growth(one).total_cmp(&growth(other)));
                most.unwrap_or_else(|| of_outcome(TrialOutcome::ServerError))
            }
        }
    }
}

impl Symptom {
    /// Whether it may depend on who the clients are. Not 429: the changes may have used up the limit for good.
    pub(super) fn is_of_clients(self) -> bool {
        matches!(self, Self::Got(TrialOutcome::Denied | TrialOutcome::NotFound | TrialOutcome::OtherClientError))
    }
}

impl HarmFigures {
    /// `requests` names the cohort.
    pub(super) fn describe(&self, requests: &str) -> String {
        let Self { symptom, old, new } = self;
        let symptom = match symptom {
            Symptom::Got(outcome) => format!("got {}", outcome.text()),
            Symptom::Took(age) => format!("took over {} s", AGES_MS[*age] as f64 / 1e3),
        };
        format!(
            "{} of {} {requests} {symptom} with the changes, and {} of {} without them",
            new.failures, new.requests, old.failures, old.requests
        )
    }
}

/// Adds to a sample, as failures, the exchanges of its tally that it lacks because they are still running.
fn with_running(sample: FailureSample, tally: &ExchangeTally) -> FailureSample {
    let running = tally.begun.saturating_sub(sample.requests);
    FailureSample { failures: sample.failures.saturating_add(running), requests: sample.requests + running }
}
