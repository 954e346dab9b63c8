//! Finds the thresholds that the counts of a customer cross, and writes their messages.

use std::sync::Arc;

use http::HeaderValue;
use serde_json::{Value, json};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::groups::ClaimedGroups;
use tidegate_counters::counter::consumption::thresholds::Threshold;
use tidegate_counters::counter::quota::{QuotaLimit, QuotaUse};
use tidegate_counters::counter::{Counters, Window};
use tidegate_entity::Entity;
use tidegate_plugin_kit::identity::CREDENTIAL_IDENTIFIER;
use tidegate_plugin_kit::limiting::subject::consumer_identifier;
use tidegate_plugin_kit::limiting::units::route_units;
use uuid::Uuid;

use crate::traffic::quota::calendar::timestamp;
use crate::traffic::quota::plan::{PlanLimit, QUOTAS, QuotaPlan, describe_consumer};

/// The customer whom a message is about.
pub(super) enum Addressee {
    /// A consumer with a plan that the configuration gives it. Reviews find only these.
    Listed(Arc<Entity>),
    /// A consumer whose token names groups.
    Claiming(Arc<Entity>),
    /// A user without a consumer: the id of its credential, and its name.
    User(Uuid, Option<HeaderValue>),
}

/// The reason for one message.
#[derive(Clone, Copy)]
struct Occasion<'a> {
    planned: &'a PlanLimit,
    limit: &'a QuotaLimit,
    used: u64,
    percent: u16,
    /// The least usage at which the message is true.
    units: u64,
    cause: Cause,
}

#[derive(Clone, Copy, PartialEq)]
enum Cause {
    /// A request to this node has crossed the threshold.
    Crossed,
    /// The counts are beyond the threshold.
    Found,
    /// The counts are below the threshold, but leave too little for a request.
    Refused,
}

impl Addressee {
    /// `None` for a request with neither a consumer nor a credential.
    pub(super) fn of(exchange: &Exchange<'_>) -> Option<Self> {
        let Some(consumer) = exchange.consumer else {
            let name = exchange.request_edits.headers.lines().find(|(name, _)| **name == CREDENTIAL_IDENTIFIER);
            return Some(Self::User(exchange.credential?.id, name.map(|(_, value)| value.clone())));
        };
        let entity = Arc::clone(&consumer.entity);
        Some(if exchange.extensions.find::<ClaimedGroups>().is_some() {
            Self::Claiming(entity)
        } else {
            Self::Listed(entity)
        })
    }

    /// Returns the member `consumer` of a message.
    pub(super) fn describe(&self) -> Value {
        match self {
            Self::Listed(consumer) | Self::Claiming(consumer) => describe_consumer(consumer),
            Self::User(id, name) => {
                let name = name.as_ref().map(|name| String::from_utf8_lossy(name.as_bytes()));
                json!({"id": id, "username": name, "custom_id": name})
            }
        }
    }

    fn id(&self) -> Uuid {
        match self {
            Self::Listed(consumer) | Self::Claiming(consumer) => consumer.id(),
            Self::User(id, _) => *id,
        }
    }

    fn consumer(&self) -> Option<&Arc<Entity>> {
        match self {
            Self::Listed(consumer) | Self::Claiming(consumer) => Some(consumer),
            Self::User(..) => None,
        }
    }
}

impl QuotaPlan {
    /// `None` if the plan sends no messages about this request.
    #[inline]
    pub(super) fn addressee(&self, exchange: &Exchange<'_>) -> Option<Addressee> {
        self.receiver.as_ref().and_then(|_| Addressee::of(exchange))
    }

    /// Passes the thresholds of a refused request to the outbox. A limit that has too little left for the request reports
    /// its highest threshold up to 100 %, also if the counts are below that.
    pub(super) fn notice_refusal(&self, exchange: &Exchange<'_>, limits: &[QuotaLimit], uses: &[QuotaUse]) {
        let Some(addressee) = self.addressee(exchange) else { return };
        let used = uses.iter().map(|state| state.used);
        self.notice(exchange.counters, &addressee, limits.iter().zip(used), None, exchange.now_ms);

        let cost = route_units(exchange).max(1);
        for ((planned, limit), &QuotaUse { used, refuses, .. }) in self.limits.iter().zip(limits).zip(uses) {
            let highest = planned.thresholds.iter().filter(|(percent, _)| *percent <= 100).max();
            // A strict limit also refuses for lack of rights, which is no message for the customer.
            let units = (limit.limit + 1).saturating_sub(cost);
            if let Some(&(percent, _)) = highest.filter(|(_, reached)| refuses && (units..*reached).contains(&used)) {
                let occasion = Occasion { planned, limit, used, percent, units, cause: Cause::Refused };
                self.post(exchange.counters, &addressee, occasion, exchange.now_ms);
            }
        }
    }

    /// Passes all thresholds that the counts of a consumer have reached to the outbox.
    pub(super) fn review(&self, counters: &Counters, consumer: &Arc<Entity>, unix_ms: u64) {
        let payer = counters.subject(self.namespace, Uuid::nil(), &consumer_identifier(consumer.id()));
        let limits = self.limits_at(counters, (payer, Some(consumer)), unix_ms);
        let used = limits.iter().map(|limit| (limit, counters.quota_use(payer, limit, unix_ms).used));
        let is_superseded = |limit, used| used > 0 && had_higher_limit(counters, limit, unix_ms);
        let used = used.map(|(limit, used)| (limit, if is_superseded(limit, used) { 0 } else { used }));
        self.notice(counters, &Addressee::Listed(Arc::clone(consumer)), used, None, unix_ms);
    }

    /// Passes thresholds to the outbox. `used` has the limits of a customer, each with its used units. With `added`, the
    /// thresholds that these units of a request have not crossed are left to the review, if that finds the customer.
    pub(super) fn notice<'l>(
        &self,
        counters: &Counters,
        addressee: &Addressee,
        used: impl Iterator<Item = (&'l QuotaLimit, u64)>,
        added: Option<u64>,
        unix_ms: u64,
    ) {
        for (planned, (limit, used)) in self.limits.iter().zip(used) {
            for &(percent, units) in planned.thresholds.iter().filter(|(_, units)| *units <= used) {
                let cause = match added {
                    Some(added) if used.saturating_sub(added) < units => Cause::Crossed,
                    Some(_) if matches!(addressee, Addressee::Listed(_)) => continue,
                    Some(_) | None => Cause::Found,
                };
                self.post(counters, addressee, Occasion { planned, limit, used, percent, units, cause }, unix_ms);
            }
        }
    }

    /// Passes one message to the outbox, which drops it if it is a repetition.
    #[cold]
    fn post(&self, counters: &Counters, addressee: &Addressee, occasion: Occasion<'_>, unix_ms: u64) {
        let Occasion { planned, limit, used, percent, units, cause } = occasion;
        let now_s = counters.cluster_ms(unix_ms) / 1_000;
        let window = Window::at(limit.period, now_s);
        let credit = credit_of(counters, limit, now_s);
        // The credit may have arrived after the usage was read.
        let payer = limit.subject ^ planned.template.subject;
        if credit > 0 && counters.quota_use(payer, limit, unix_ms).used < units {
            return;
        }

        let is_refusal = cause == Cause::Refused;
        let first = Threshold::new(limit.subject, window, percent);
        let is_first = !is_refusal && counters.outbox().claim_first(first, [limit.limit, credit], unix_ms);
        let threshold = if is_first { first } else { first.under(&[limit.limit, credit, is_refusal.into()]) };

        counters.outbox().add((threshold, cause != Cause::Found), unix_ms, || {
            let terms = if is_first { String::new() } else { format!(" {} {credit} {is_refusal}", limit.limit) };
            let start_s = window.start_s();
            let event = format!("{} {} {} {start_s} {percent}{terms}", addressee.id(), planned.name, limit.period);
            let id = format!("msg_{}", Uuid::new_v5(&QUOTAS, event.as_bytes()).simple());

            let mut data = planned.describe((limit, used), now_s);
            data["window_start"] = self.period_of(planned, counters, addressee.consumer(), now_s).start_s.into();
            data["credit"] = credit.into();
            data["threshold"] = percent.into();
            data["refused"] = is_refusal.into();
            data["consumer"] = addressee.describe();
            let time = timestamp(now_s.cast_signed()).to_string();
            let body = json!({"type": "quota.threshold_crossed", "timestamp": time, "data": data});
            (self.id, id, body.to_string())
        });
    }
}

/// Whether the last request of a counter had a higher limit, as from a token or in a rollout.
fn had_higher_limit(counters: &Counters, limit: &QuotaLimit, unix_ms: u64) -> bool {
    let now_ms = counters.cluster_ms(unix_ms);
    let last = counters.last_limit(Counters::key(limit.subject, limit.period), limit.consistency(), now_ms);
    // A counter has a limit of at least 1.
    let excess = last.unwrap_or(0).saturating_sub(limit.limit.max(1));
    excess > 0 && excess > credit_of(counters, limit, now_ms / 1_000)
}

fn credit_of(counters: &Counters, limit: &QuotaLimit, now_s: u64) -> u64 {
    let key = Counters::key(limit.subject, limit.period);
    counters.credits().in_window(key, Window::at(limit.period, now_s)).on_node(None)
}
