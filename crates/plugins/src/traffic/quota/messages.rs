//! Finds the thresholds that the counts of a customer cross, and writes their messages.

use std::sync::Arc;

use serde_json::json;
use tidegate_core::plugin::Exchange;
use tidegate_entity::Entity;
use tidegate_limits::counter::consumption::thresholds::Threshold;
use tidegate_limits::counter::quota::{QuotaLimit, QuotaUse};
use tidegate_limits::counter::{Counters, Window};
use tidegate_plugin_kit::limiting::subject::consumer_identifier;
use uuid::Uuid;

use crate::traffic::quota::calendar::timestamp;
use crate::traffic::quota::plan::{PlanLimit, QUOTAS, QuotaPlan, describe_consumer};

/// The customer whom a message is about.
pub(super) type Addressee = Arc<Entity>;

impl QuotaPlan {
    /// `None` if the plan sends no messages about this request.
    pub(super) fn addressee(&self, exchange: &Exchange<'_>) -> Option<Addressee> {
        self.receiver.as_ref().and(exchange.consumer).map(|consumer| Arc::clone(&consumer.entity))
    }

    /// Passes the thresholds of a refused request to the outbox.
    pub(super) fn notice_refusal(&self, exchange: &Exchange<'_>, limits: &[QuotaLimit], uses: &[QuotaUse]) {
        let Some(addressee) = self.addressee(exchange) else { return };
        let used = uses.iter().map(|state| state.used);
        self.notice(exchange.counters, &addressee, limits.iter().zip(used), None, exchange.now_ms);
    }

    /// Passes all thresholds that the counts of a consumer have reached to the outbox.
    pub(super) fn review(&self, counters: &Counters, consumer: &Arc<Entity>, unix_ms: u64) {
        let payer = counters.subject(self.namespace, Uuid::nil(), &consumer_identifier(consumer.id()));
        let limits = self.limits_at(counters, (payer, Some(consumer)), unix_ms);
        let used = limits.iter().map(|limit| (limit, counters.quota_use(payer, limit, unix_ms).used));
        self.notice(counters, consumer, used, None, unix_ms);
    }

    /// Passes thresholds to the outbox. `used` has the limits of a consumer, each with its used units. With `added`, only
    /// the thresholds that these units of a request have crossed.
    pub(super) fn notice<'l>(
        &self,
        counters: &Counters,
        consumer: &Addressee,
        used: impl Iterator<Item = (&'l QuotaLimit, u64)>,
        added: Option<u64>,
        unix_ms: u64,
    ) {
        for (planned, (limit, used)) in self.limits.iter().zip(used) {
            let before = added.map_or(0, |added| used.saturating_sub(added));
            for &(percent, _) in planned.thresholds.iter().filter(|(_, units)| before < *units && *units <= used) {
                let now_s = counters.cluster_ms(unix_ms) / 1_000;
                let threshold = Threshold::new(limit.subject, Window::at(limit.period, now_s), percent);
                counters.outbox().add((threshold, added.is_some()), unix_ms, || {
                    let (id, body) = planned.message(consumer, (limit, used), percent, now_s);
                    (self.id, id, body)
                });
            }
        }
    }
}

impl PlanLimit {
    /// Returns the id and the body of the message about a threshold.
    fn message(&self, consumer: &Entity, used: (&QuotaLimit, u64), percent: u16, now_s: u64) -> (String, String) {
        let mut data = self.describe(used, now_s);
        let period = used.0.period;
        let event = format!("{} {} {period} {} {percent}", consumer.id(), self.name, data["window_start"]);
        (data["threshold"], data["consumer"]) = (percent.into(), describe_consumer(consumer));
        let time = timestamp(now_s.cast_signed()).to_string();
        let body = json!({"type": "quota.threshold_crossed", "timestamp": time, "data": data});
        (format!("msg_{}", Uuid::new_v5(&QUOTAS, event.as_bytes()).simple()), body.to_string())
    }
}
