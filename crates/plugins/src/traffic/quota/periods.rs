//! Finds the counters of a customer: one for each limit of the plan, in the period that is running.

use std::sync::Arc;

use tidegate_core::plugin::Exchange;
use tidegate_counters::counter::Counters;
use tidegate_counters::counter::quota::QuotaLimit;
use tidegate_counters::usage::context::LimitPeriod;
use tidegate_entity::Entity;
use tidegate_plugin_kit::limiting::subject::LimitBy;
use uuid::Uuid;

use crate::traffic::quota::plan::{PayerLimits, PlanLimit, QuotaPlan};

impl QuotaPlan {
    /// Returns the payer of a request, and its limits.
    #[inline]
    pub(super) fn limits_of(&self, exchange: &Exchange<'_>) -> (u64, PayerLimits) {
        let identifier = LimitBy::Consumer.identifier_with(exchange, self.ipv6_prefix);
        let payer = exchange.counters.subject(self.namespace, Uuid::nil(), &identifier);
        let consumer = exchange.consumer.map(|consumer| &consumer.entity);
        (payer, self.limits_at(exchange.counters, (payer, consumer), exchange.now_ms))
    }

    #[inline]
    pub(super) fn limits_at(
        &self,
        counters: &Counters,
        (payer, consumer): (u64, Option<&Arc<Entity>>),
        unix_ms: u64,
    ) -> PayerLimits {
        let mut limits = PayerLimits::new();
        for PlanLimit { template, is_shifted, .. } in &self.limits {
            let period = match is_shifted {
                true => {
                    let now_s = counters.cluster_ms(unix_ms) / 1_000;
                    self.calendar.running(template.period, (consumer, counters.anchors()), now_s).window.period
                }
                false => template.period,
            };
            limits.push(QuotaLimit { subject: payer ^ template.subject, period, ..*template });
        }
        limits
    }

    /// Returns the period of a limit at `at_s`, in cluster time. After a change of the billing day it begins at the end of
    /// the period before, which is later than the window of its counter.
    pub(super) fn period_of(
        &self,
        limit: &PlanLimit,
        counters: &Counters,
        consumer: Option<&Arc<Entity>>,
        at_s: u64,
    ) -> LimitPeriod {
        let running = self.calendar.running(limit.template.period, (consumer, counters.anchors()), at_s);
        let mut period = LimitPeriod::new(&limit.name, running.window);
        period.start_s = running.start_s;
        period
    }
}
