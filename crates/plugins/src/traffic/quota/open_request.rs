//! An admitted request whose units are held, until later plugins have passed it and its response has settled its cost.

use std::sync::Arc;
use std::time::Instant;

use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::chain::held_counts::{HeldCounts, HeldUnits};
use tidegate_entity::Entity;
use tidegate_limits::counter::Counters;
use tidegate_limits::counter::quota::QuotaHold;

use crate::traffic::quota::messages::Addressee;
use crate::traffic::quota::plan::{PayerLimits, QuotaPlan};
use crate::traffic::quota::report;

/// The request counts with the cost of its route if the value is dropped early, as when the client leaves: the service
/// may have done the work.
pub(super) struct OpenRequest {
    plan: Arc<QuotaPlan>,
    counters: Arc<Counters>,
    payer: u64,
    consumer: Option<Arc<Entity>>,
    addressee: Option<Addressee>,
    cost: u64,
    /// The time of the admission, as Unix ms and on the monotonic clock.
    admitted: (u64, Instant),
    /// `None` once the units are counted or given back.
    hold: Option<Box<QuotaHold>>,
}

/// In `Exchange::extensions`: the requests of the acting instance and of the shadow that wait for the response.
#[derive(Default)]
struct AwaitingResponse([Option<Box<OpenRequest>>; 2]);

impl OpenRequest {
    /// `cost`: the units of the route.
    pub(super) fn hold(
        plan: &Arc<QuotaPlan>,
        exchange: &mut Exchange<'_>,
        (payer, cost): (u64, u64),
        hold: Box<QuotaHold>,
        is_checked_later: bool,
    ) {
        let request = Box::new(Self {
            plan: Arc::clone(plan),
            counters: Arc::clone(exchange.counters),
            payer,
            consumer: exchange.consumer.map(|consumer| Arc::clone(&consumer.entity)),
            addressee: plan.addressee(exchange),
            cost,
            admitted: (exchange.now_ms, Instant::now()),
            hold: Some(hold),
        });
        if is_checked_later { HeldCounts::add_units(exchange, request) } else { request.checked(exchange, false) }
    }

    /// Counts the request of an instance, if it has one, and adds the headers. `units`: `None` for the cost of the route.
    pub(super) fn responded(plan: &QuotaPlan, exchange: &mut Exchange<'_>, units: Option<u64>) {
        let awaiting = exchange.extensions.find_mut::<AwaitingResponse>();
        let Some(mut request) = awaiting.and_then(|it| it.0[usize::from(plan.is_shadow)].take()) else { return };
        let (limits, now_ms) = request.settle(units.unwrap_or(request.cost));
        report::add_current_headers(plan, exchange, (request.payer, &limits), now_ms);
    }

    /// Counts `units` unless the request is settled. Returns the limits and the time.
    fn settle(&mut self, units: u64) -> (PayerLimits, u64) {
        let plan = &self.plan;
        let counters = &self.counters;
        let payer = self.payer;
        let now_ms = self.admitted.0 + self.admitted.1.elapsed().as_millis() as u64;
        let limits = plan.limits_at(counters, (payer, self.consumer.as_ref()), now_ms);
        if let Some(hold) = self.hold.take() {
            hold.settle(&limits, units, now_ms);
            if let Some(addressee) = &self.addressee {
                let used = limits.iter().map(|limit| (limit, counters.quota_use(payer, limit, now_ms).used));
                plan.notice(counters, addressee, used, Some(units), now_ms);
            }
        }
        (limits, now_ms)
    }
}

impl HeldUnits for OpenRequest {
    fn checked(mut self: Box<Self>, exchange: &mut Exchange<'_>, is_refused: bool) {
        if is_refused {
            self.hold = None;
        }
        if self.plan.units.needs_response() {
            let mut awaiting = exchange.extensions.remove::<AwaitingResponse>().unwrap_or_default();
            let at = usize::from(self.plan.is_shadow);
            awaiting.0[at] = Some(self);
            exchange.extensions.insert(awaiting);
        }
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        if self.hold.is_some() {
            self.settle(self.cost);
        }
    }
}
