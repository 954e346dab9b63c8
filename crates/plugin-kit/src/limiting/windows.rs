//! Decides a request under limits in windows, and lets it wait for the permits or the reports of peers.

use std::sync::Arc;
use std::time::Duration;

use tidegate_core::plugin::chain::held_counts::HeldCounts;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{Exchange, Step};
use tidegate_counters::counter::attempt::Ruling;
use tidegate_counters::counter::decision::RateWait;
use tidegate_counters::counter::strict::CounterFamily;
use tidegate_counters::counter::{AnyLimit, Consistency, LimitHit};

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
        match exchange.counters.decide_rate(hit, &self.limits, self.strict, exchange.now_ms) {
            Ok(mut ruling) => conclude(rules, exchange, &mut ruling),
            Err(wait) => conclude_later(rules, wait, conclude),
        }
    }
}

#[cold]
fn conclude_later<R: 'static>(
    rules: &Arc<R>,
    wait: Box<RateWait>,
    conclude: impl FnOnce(&Arc<R>, &mut Exchange<'_>, &mut Ruling) -> Step + 'static,
) -> Step {
    let rules = Arc::clone(rules);
    wait_then(wait.finish(), move |exchange, mut ruling| conclude(&rules, exchange, &mut ruling))
}
