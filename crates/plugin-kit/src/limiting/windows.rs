//! Decides a request under limits in windows, and lets it wait for the permits or the reports of peers.

use std::sync::Arc;
use std::time::Duration;

use tidegate_core::plugin::chain::held_counts::HeldCounts;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{Exchange, Step};
use tidegate_counters::counter::attempt::{ReportWait, Ruling};
use tidegate_counters::counter::strict::{CounterFamily, StrictSubject};
use tidegate_counters::counter::{AnyLimit, Consistency, LimitHit};
use tokio::time::{Instant, sleep};

use crate::steps::wait_then;

/// The limits of one instance.
pub struct WindowLimits {
    /// Shortest window first.
    pub limits: Box<[AnyLimit]>,
    /// Only for strict limits: their family, and the longest wait for a permit.
    pub strict: (CounterFamily, Duration),
}

impl WindowLimits {
    pub fn declared(&self, consistency: Consistency) -> DeclaredLimits {
        DeclaredLimits::of(consistency, self.limits.iter().map(|limit| (self.strict.0, *limit)))
    }

    /// Continues with `then` when the request is decided. `rules` is the part of the instance that `then` needs.
    #[inline]
    pub fn decide<R: 'static>(
        &self,
        rules: &Arc<R>,
        exchange: &mut Exchange<'_>,
        hit: &LimitHit,
        then: impl FnOnce(&Arc<R>, &mut Exchange<'_>, &Ruling) -> Step + 'static,
    ) -> Step {
        self.decide_holding(rules, exchange, hit, |rules, exchange, ruling| {
            if let Some(hold) = ruling.hold.take() {
                HeldCounts::add(exchange, hold);
            }
            then(rules, exchange, ruling)
        })
    }

    /// Like `decide`, for a caller that takes the hold of the ruling and settles it itself.
    #[inline]
    pub fn decide_holding<R: 'static>(
        &self,
        rules: &Arc<R>,
        exchange: &mut Exchange<'_>,
        hit: &LimitHit,
        conclude: impl FnOnce(&Arc<R>, &mut Exchange<'_>, &mut Ruling) -> Step + 'static,
    ) -> Step {
        let counters = exchange.counters;
        let now_ms = exchange.now_ms;
        let (family, timeout) = self.strict;
        if hit.consistency != Consistency::Strict {
            return match counters.try_hit(hit, &self.limits, now_ms) {
                Ok(mut ruling) => conclude(rules, exchange, &mut ruling),
                Err(wait) => conclude_later(rules, wait_for_reports(wait, now_ms), conclude),
            };
        }

        let is_held = hit.is_held || counters.has_holds_without_rights(hit.subject, &self.limits, now_ms);
        let hit = &LimitHit { is_held, ..*hit };
        let subject = StrictSubject { hash: hit.subject, family };
        match counters.strict().try_hit(subject, &self.limits, (!timeout.is_zero(), hit.is_held), now_ms) {
            Ok(verdict) => conclude(rules, exchange, &mut counters.hold_rights(hit, &self.limits, verdict)),
            Err(wait) => {
                let counters = Arc::clone(counters);
                let hit = *hit;
                let limits = self.limits.clone();
                let ruling =
                    async move { counters.hold_rights(&hit, &limits, counters.strict().wait(wait, timeout).await) };
                conclude_later(rules, ruling, conclude)
            }
        }
    }
}

#[cold]
fn conclude_later<R: 'static>(
    rules: &Arc<R>,
    ruling: impl Future<Output = Ruling> + 'static,
    conclude: impl FnOnce(&Arc<R>, &mut Exchange<'_>, &mut Ruling) -> Step + 'static,
) -> Step {
    let rules = Arc::clone(rules);
    wait_then(ruling, move |exchange, mut ruling| conclude(&rules, exchange, &mut ruling))
}

/// `unix_ms`: the time of the first try.
async fn wait_for_reports(mut wait: Box<ReportWait>, unix_ms: u64) -> Ruling {
    let began = Instant::now();
    loop {
        sleep(Duration::from_millis(wait.pause_ms)).await;
        match wait.retry(unix_ms + began.elapsed().as_millis() as u64) {
            Ok(ruling) => return ruling,
            Err(next) => wait = next,
        }
    }
}
