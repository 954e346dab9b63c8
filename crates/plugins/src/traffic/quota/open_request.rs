//! A request that an instance of `quota` has admitted. Its units are held until its price is known.

use std::sync::Arc;

use smallvec::SmallVec;
use tidegate_core::plugin::Exchange;
use tidegate_counters::counter::Counters;
use tidegate_counters::counter::decision::SharedLimits;
use tidegate_counters::counter::quota::{QuotaHold, QuotaLimit, QuotaUse};
use tidegate_counters::usage::context::LimitPeriod;
use tidegate_entity::Entity;

use crate::traffic::quota::messages::Addressee;
use crate::traffic::quota::plan::{PayerLimits, QuotaPlan};
use crate::traffic::quota::report;

pub(super) struct OpenRequest {
    pub plan: Arc<QuotaPlan>,
    /// The limits that an earlier instance counts.
    pub shared: SharedLimits,
    payer: u64,
    consumer: Option<Arc<Entity>>,
    addressee: Option<Addressee>,
    /// Unix time in ms.
    admitted_ms: u64,
    /// `None` if the route costs nothing.
    hold: Option<Box<QuotaHold>>,
    is_settled: bool,
}

impl OpenRequest {
    #[inline]
    pub(super) fn new(
        plan: &Arc<QuotaPlan>,
        exchange: &Exchange<'_>,
        payer: u64,
        shared: SharedLimits,
        hold: Option<Box<QuotaHold>>,
    ) -> Self {
        Self {
            plan: Arc::clone(plan),
            shared,
            payer,
            consumer: exchange.consumer.map(|consumer| Arc::clone(&consumer.entity)),
            addressee: plan.addressee(exchange),
            admitted_ms: exchange.now_ms,
            hold,
            is_settled: false,
        }
    }

    /// Counts `units`, unless the request is settled: in the periods of the admission, or if `is_late` in the present ones.
    #[inline]
    pub(super) fn settle(&mut self, counters: &Counters, units: u64, is_late: bool, now_ms: u64) {
        if std::mem::replace(&mut self.is_settled, true) {
            return;
        }
        match self.hold.take() {
            _ if units == 0 => return,
            Some(hold) if is_late => hold.settle(&self.limits_at(counters, now_ms), units, now_ms),
            Some(mut hold) => hold.settle_as_admitted(units, now_ms),
            None => self.spend(counters, units, is_late, now_ms),
        }

        if let Some(addressee) = &self.addressee {
            let limits = self.limits_at(counters, now_ms);
            let used = limits.iter().map(|limit| (limit, counters.quota_use(self.payer, limit, now_ms).used));
            self.plan.notice(counters, addressee, used, Some(units), now_ms);
        }
    }

    /// Reports the room that is left once `units` have taken the place of the route's `cost`.
    pub(super) fn report_room(&self, exchange: &mut Exchange<'_>, cost: u64, units: u64, now_ms: u64) {
        if self.plan.is_shadow {
            return;
        }
        let limits = self.limits_at(exchange.counters, now_ms);
        let mut uses = SmallVec::<[QuotaUse; 4]>::new();
        for limit in &limits {
            let mut state = exchange.counters.quota_use(self.payer, limit, now_ms);
            if !self.is_settled && state.used < limit.limit {
                state.remaining = (state.remaining + cost).saturating_sub(units);
            }
            uses.push(state);
        }
        report::report_room(&self.plan, exchange, (&limits, &uses), cost, now_ms);
    }

    /// Returns the period of each limit at the admission, and now.
    pub(super) fn periods(&self, counters: &Counters, now_ms: u64) -> impl Iterator<Item = (LimitPeriod, LimitPeriod)> {
        let periods_at = move |unix_ms| {
            let now_s = counters.cluster_ms(unix_ms) / 1_000;
            let consumer = self.consumer.as_ref();
            self.plan.limits.iter().map(move |limit| self.plan.period_of(limit, counters, consumer, now_s))
        };
        periods_at(self.admitted_ms).zip(periods_at(now_ms))
    }

    /// Whether the request takes its units from the counter of this limit.
    pub(super) fn counts_in(&self, counters: &Counters, limit: &QuotaLimit) -> bool {
        let is_same = |own: &QuotaLimit| own.subject == limit.subject && own.period == limit.period;
        self.limits_at(counters, self.admitted_ms).iter().any(is_same)
    }

    /// Counts the units that the service has stated for a route that costs nothing.
    #[cold]
    fn spend(&self, counters: &Counters, units: u64, is_late: bool, now_ms: u64) {
        let limits = self.limits_at(counters, now_ms);
        for (at, (limit, (admitted, present))) in limits.iter().zip(self.periods(counters, now_ms)).enumerate() {
            let is_due = is_late || admitted == present || !limit.period.is_lasting();
            if is_due && !self.shared.contains(at) {
                counters.spend_quota(self.payer, limit, units, now_ms);
            }
        }
    }

    fn limits_at(&self, counters: &Counters, unix_ms: u64) -> PayerLimits {
        self.plan.limits_at(counters, (self.payer, self.consumer.as_ref()), unix_ms)
    }
}
