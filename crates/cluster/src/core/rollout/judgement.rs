//! Decides from the requests of all nodes whether a stage has shown that each change works.
//!
//! The guard aborts when a harm is proven. A stage passes only when each harm is ruled out, and waits in between.

use tidegate_proto::trial::{PlannedChange, TallyPair, TrialCohort, TrialEvidence, TrialOutcome};
use uuid::Uuid;

use crate::core::rollout::evidence::HARMFUL;
use crate::core::rollout::guard::requests_of;
use crate::core::rollout::harm::{Comparison, Harm};
use crate::core::rollout::watch::{TRIED_MIN, is_busy};

/// The stage that is judged.
pub struct JudgedStage<'a> {
    pub plan: &'a [PlannedChange],
    /// The sum over its nodes.
    pub evidence: &'a TrialEvidence,
    pub lasted_ms: u64,
    /// Returns the name of a route.
    pub name_of: &'a dyn Fn(Uuid) -> String,
}

/// What is known about a change. The order is that in which a stage names them as its reason to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ChangeVerdict {
    /// It may let clients in that were kept out.
    Opening,
    /// Its requests do not rule out a harm.
    Doubtful,
    /// It has too few good requests.
    Untried,
    /// No request of any stage meets it.
    Untriable,
    /// The operator has accepted what is not known about it.
    Accepted,
    Passed,
}

impl ChangeVerdict {
    pub const ALL: [Self; 6] =
        [Self::Opening, Self::Doubtful, Self::Untried, Self::Untriable, Self::Accepted, Self::Passed];

    pub fn name(self) -> &'static str {
        match self {
            Self::Opening => "opening",
            Self::Doubtful => "doubtful",
            Self::Untried => "untried",
            Self::Untriable => "untriable",
            Self::Accepted => "accepted",
            Self::Passed => "passed",
        }
    }
}

impl JudgedStage<'_> {
    /// Returns why the stage cannot end. A change that no stage can try holds only the last one.
    pub fn lack(&self, is_last: bool) -> Option<String> {
        let holding = self.verdicts().filter(|(verdict, _)| is_last || *verdict != ChangeVerdict::Untriable);
        let lacks = Vec::from_iter(holding.filter_map(|(verdict, lack)| Some((verdict, lack?))));
        let Some((verdict, lack)) = lacks.iter().min_by_key(|(verdict, _)| *verdict) else {
            return self.lack_of_routes().or_else(|| self.evidence.doubt.as_deref().map(doubt));
        };

        let others = match lacks.len() - 1 {
            0 => String::new(),
            1 => ", and 1 more change waits".to_owned(),
            count => format!(", and {count} more changes wait"),
        };
        let way_out = match verdict {
            ChangeVerdict::Untried => "send more, or commit",
            ChangeVerdict::Doubtful => "wait for more requests, or abort",
            _ => "commit or abort by hand",
        };
        Some(format!("{lack}{others}; {way_out}"))
    }

    /// Returns the verdict about each change of the plan, and unless it may be committed the reason.
    pub fn verdicts(&self) -> impl Iterator<Item = (ChangeVerdict, Option<String>)> {
        let is_explained = self.is_opening_explained();
        self.plan.iter().map(move |change| self.verdict(change, is_explained))
    }

    fn verdict(&self, change: &PlannedChange, is_opening_explained: bool) -> (ChangeVerdict, Option<String>) {
        let label = &change.label;
        let may_open = change.accepts_opening || is_opening_explained;
        let opening = change.opening.clone().or_else(|| self.seen_opening(change).filter(|_| !is_opening_explained));
        if let Some(how) = opening.as_ref().filter(|_| !change.accepts_opening) {
            return (ChangeVerdict::Opening, Some(format!("the change of {label} may open access: {how}")));
        }
        if !change.is_triable && !change.accepts_untried && opening.is_none() {
            return (ChangeVerdict::Untriable, Some(format!("no stage can try the change of {label}")));
        }

        let none = TallyPair::default();
        let pair = self.evidence.changes.get(&change.id).unwrap_or(&none);
        let cohort = TrialCohort::Change(change.id);
        let tried = pair.new.tried;
        let failed = pair.new.failed_at_target;
        let tries = tried.saturating_add(failed);
        if failed > 0 && failed as f64 >= HARMFUL * tries as f64 {
            return (ChangeVerdict::Doubtful, Some(format!("{failed} of {tries} tries at {label} have failed")));
        }

        let needs_requests = change.is_triable && !change.accepts_untried;
        let harm = match needs_requests {
            true if tried >= TRIED_MIN => compare(pair).possible_harm(cohort, may_open),
            true => suggested_harm(cohort, pair),
            false => self.awaited_harm(cohort, pair, may_open),
        };
        if let Some(harm) = harm {
            return (ChangeVerdict::Doubtful, Some(not_ruled_out(harm, pair, &requests_of(cohort, |_| label.clone()))));
        }
        if needs_requests && tried < TRIED_MIN {
            let mut lack =
                format!("not enough requests: {tried} of {TRIED_MIN} have succeeded with the change of {label}");
            if let others @ 1.. = pair.new.of(TrialOutcome::Good).saturating_sub(tried) {
                lack += &format!(" (a cache, a plugin or another target has answered {others} more)");
            }
            return (ChangeVerdict::Untried, Some(lack));
        }

        let is_proven = tried >= TRIED_MIN && compare(pair).possible_harm(cohort, false).is_none();
        (if is_proven && opening.is_none() { ChangeVerdict::Passed } else { ChangeVerdict::Accepted }, None)
    }

    fn seen_opening(&self, change: &PlannedChange) -> Option<String> {
        seen_opening(self.evidence.changes.get(&change.id)?, || "requests".to_owned())
    }

    /// Whether changes that are known or accepted to open access account for what the requests show. The other changes of
    /// the same requests are then not suspected of it.
    fn is_opening_explained(&self) -> bool {
        let expected = self.plan.iter().filter(|change| change.opening.is_some() || change.accepts_opening);
        let causes = expected.filter(|change| self.seen_opening(change).is_some());
        let explained =
            causes.filter_map(|change| self.evidence.changes.get(&change.id)).map(|pair| pair.new.unguarded);
        let seen = self.evidence.routes.values().map(|pair| pair.new.unguarded).fold(0, u64::saturating_add);
        explained.reduce(u64::saturating_add).is_some_and(|explained| explained >= seen)
    }

    /// A change may concern many routes, and harm only one of them.
    fn lack_of_routes(&self) -> Option<String> {
        let may_open = self.plan.iter().all(|change| change.accepts_opening) || self.is_opening_explained();
        self.evidence.routes.iter().find_map(|(id, pair)| {
            let cohort = TrialCohort::of_route(*id);
            let requests = || requests_of(cohort, self.name_of);
            if !may_open && let Some(how) = seen_opening(pair, requests) {
                return Some(format!("the changes may open access: {how}; commit or abort by hand"));
            }
            let harm = self.awaited_harm(cohort, pair, may_open)?;
            Some(not_ruled_out(harm, pair, &requests()))
        })
    }

    /// Returns the harm for which a stage waits although the cohort needs no requests: any that a busy one can soon rule
    /// out, and one that the few requests of a quiet one suggest.
    fn awaited_harm(&self, cohort: TrialCohort, pair: &TallyPair, may_open: bool) -> Option<Harm> {
        if is_busy(&pair.new, self.lasted_ms) {
            compare(pair).possible_harm(cohort, may_open)
        } else {
            suggested_harm(cohort, pair)
        }
    }
}

pub(super) fn doubt(figures: &str) -> String {
    format!("not enough requests to rule out a rise: {figures}")
}

fn not_ruled_out(harm: Harm, pair: &TallyPair, requests: &str) -> String {
    if pair.new.ended() == 0 {
        return doubt(&format!("none of {} {requests} has ended", pair.new.begun));
    }
    let figures = compare(pair).figures(harm).describe(requests);
    if harm == Harm::Opening {
        format!("not enough requests to rule out fewer refusals: {figures}")
    } else {
        doubt(&figures)
    }
}

fn compare(pair: &TallyPair) -> Comparison<'_> {
    Comparison { old: &pair.old, new: &pair.new }
}

/// Without any old request, refusals and long durations may be usual.
fn suggested_harm(cohort: TrialCohort, pair: &TallyPair) -> Option<Harm> {
    let is_suggested = |harm: &Harm| compare(pair).suggests(*harm);
    match pair.old.ended() {
        0 => Some(Harm::Breaking).filter(is_suggested),
        _ => Harm::aborting(cohort, &pair.new).find(is_suggested),
    }
}

/// Returns how the requests show that access is opened.
fn seen_opening(pair: &TallyPair, requests: impl Fn() -> String) -> Option<String> {
    let unguarded = pair.new.unguarded;
    if unguarded > 0 {
        return Some(format!("{unguarded} of {} {} have lost a login or a restriction", pair.new.begun, requests()));
    }
    // Clients that get another error in place of 401 are not let in.
    let [failed, fails] = compare(pair).samples(Harm::Failing).map(|sample| sample.share());
    let is_opened = fails < failed && compare(pair).shows(Harm::Opening);
    is_opened.then(|| compare(pair).figures(Harm::Opening).describe(&requests()))
}
