//! The bill of one request, which all instances of `quota` and `metering` share.
//!
//! It charges the limits and the usage with one price at one moment, as soon as the price is known. Without options that
//! is when the request is sent, so peers learn of a slow request at once.

use std::any::Any;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{ACCESS_CONTROL_REQUEST_METHOD, CONTENT_LENGTH, ORIGIN, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderValue, Method};
use smallvec::SmallVec;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::body_filter::BodyFilter;
use tidegate_core::plugin::exchange::model_calls::InvoicedCall;
use tidegate_core::plugin::exchange::response_control::{BufferedTrailers, ResponseOverride};
use tidegate_core::plugin::exchange::settlement::{SettledEnd, SettledHead, Settlement};
use tidegate_core::plugin::limit_reports::withdraw_reports;
use tidegate_counters::counter::Counters;
use tidegate_counters::counter::decision::SharedLimits;
use tidegate_counters::counter::quota::QuotaLimit;
use tidegate_counters::usage::entry::{COST_SCALE, UsageCounts};
use tidegate_counters::usage::line::{UsageDoubts, UsageTotals};
use tidegate_counters::usage::{MeteredRequest, UsageMeter};
use tidegate_plugin_kit::limiting::units::{UnitRules, route_units, stated_units};
use tokio::time::Instant;

use crate::traffic::quota::open_request::OpenRequest;
use crate::traffic::quota::price::{Delivery, PriceFacts, PriceOptions, PriceStage};
use crate::traffic::quota::usage_line::{self, PlanTerms, has_customer};

pub(crate) struct Bill(RefCell<BillState>);

struct BillState {
    counters: Arc<Counters>,
    facts: PriceFacts,
    quotas: SmallVec<[OpenRequest; 1]>,
    /// Whether a quota has reported its room by the route's cost, before a later instance added options.
    is_reported_early: bool,
    usage: Option<MeteredRequest>,
    /// The cluster time in ms at which `usage` got the terms of a plan.
    terms_ms: Option<u64>,
    /// Unix time in ms of the last event.
    now_ms: u64,
    /// When the first options were added, as Unix ms and on the monotonic clock. `Exchange::now_ms` stands still in
    /// `header_filter`.
    clock: Option<(u64, Instant)>,
    /// The units that the usage and the acting instances have counted.
    charged: Option<u64>,
    /// Whether the shadows have counted too.
    is_settled: bool,
}

/// Takes the cost from the trailers of a gRPC call.
struct CostTrailers(Rc<Bill>);

impl Bill {
    /// Returns the bill of an exchange, which it creates if necessary.
    #[inline]
    pub(crate) fn of(exchange: &mut Exchange<'_>) -> Rc<Self> {
        if let Some(bill) = Self::find(exchange) {
            return bill;
        }
        let bill = Rc::new(Self(RefCell::new(BillState {
            counters: Arc::clone(exchange.counters),
            facts: PriceFacts {
                cost: route_units(exchange),
                is_preflight: is_preflight(exchange),
                ..PriceFacts::default()
            },
            quotas: SmallVec::new(),
            is_reported_early: false,
            usage: None,
            terms_ms: None,
            now_ms: exchange.now_ms,
            clock: None,
            charged: None,
            is_settled: false,
        })));
        exchange.extensions.settlement = Some(bill.clone());
        bill
    }

    #[inline]
    fn find(exchange: &Exchange<'_>) -> Option<Rc<Self>> {
        let settlement: Rc<dyn Any> = exchange.extensions.settlement.clone()?;
        settlement.downcast().ok()
    }

    /// Adds the options of an instance. Those of earlier instances take precedence.
    pub(crate) fn add_options(&self, rules: &Arc<UnitRules>, is_shadow: bool, now_ms: u64) {
        let state = &mut *self.0.borrow_mut();
        state.facts.options.push(PriceOptions { rules: Arc::clone(rules), is_shadow, stated: None });
        state.clock.get_or_insert_with(|| (now_ms, Instant::now()));
    }

    /// Makes the request part of the usage, unless it is.
    #[inline]
    pub(crate) fn record(&self, exchange: &Exchange<'_>) {
        let begin = || usage_line::begin(exchange, None, exchange.counters.cluster_ms(exchange.now_ms));
        self.0.borrow_mut().usage.get_or_insert_with(begin);
    }

    /// Delays the price until the response has passed the plugins, of which one may `refuse` it.
    pub(crate) fn await_verdict(exchange: &mut Exchange<'_>) {
        Self::of(exchange).0.borrow_mut().facts.is_judged_later = true;
    }

    /// Gives back what a refused request holds. With `is_recorded`, the refusal of a customer counts even if the turn of
    /// the instance had not come. Other refusals never count, so that failed logins make no rows.
    pub(crate) fn refuse(exchange: &mut Exchange<'_>, is_recorded: bool) {
        let has_customer = has_customer(exchange);
        if is_recorded && has_customer {
            Self::of(exchange).record(exchange);
        }
        let Some(bill) = Self::find(exchange) else { return };
        let state = &mut *bill.0.borrow_mut();
        if state.facts.delivery == Delivery::Calling {
            state.facts.delivery = Delivery::Unsent;
        } else if state.charged.is_none() {
            state.facts.delivery = Delivery::Refused;
            if let Some(usage) = state.usage.as_mut().filter(|_| !has_customer) {
                usage.ignore();
            }
        }
        state.charge(PriceStage::End);
    }

    /// Reads the status and the cost of a response, and reports the room under the quotas. Each instance calls it;
    /// calls after the first only remove the cost headers.
    pub(crate) fn read_head(exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let Some(bill) = Self::find(exchange) else { return };
        let BillState { facts, quotas, is_reported_early, is_settled, clock: Some((began_ms, began)), .. } =
            &mut *bill.0.borrow_mut()
        else {
            return;
        };
        if facts.status.is_none() {
            facts.status = Some(head.status.as_u16());
            facts.read_costs(|name| stated_units(name, head.fields().values(name)));
            if let Some(BufferedTrailers(trailers)) = exchange.extensions.find() {
                read_trailers(facts, trailers);
            }
            let now_ms = *began_ms + began.elapsed().as_millis() as u64;
            if *is_reported_early && !*is_settled && facts.counts(false).units < facts.cost {
                withdraw_reports(exchange);
            }
            for quota in quotas.iter().filter(|_| facts.has_options(false)) {
                quota.report_room(exchange, facts.cost, facts.counts(false).units, now_ms);
            }
        }
        for name in facts.hidden_headers() {
            head.fields_mut().remove(name);
        }
    }

    /// Whether `read_head` has reported the room under the quotas, by a price that the counters do not have yet.
    pub(super) fn has_reported_price(exchange: &Exchange<'_>) -> bool {
        Self::find(exchange).is_some_and(|bill| {
            let state = bill.0.borrow();
            state.facts.status.is_some() && state.facts.has_options(false) && !state.is_settled
        })
    }

    /// Gives back the units of the earlier instances because a later one refuses the request.
    pub(super) fn give_back(&self, now_ms: u64) {
        let state = &mut *self.0.borrow_mut();
        for mut quota in state.quotas.drain(..) {
            quota.settle(&state.counters, 0, false, now_ms);
        }
    }

    /// Returns the units of the route.
    pub(super) fn cost(&self) -> u64 {
        self.0.borrow().facts.cost
    }

    pub(super) fn is_preflight(&self) -> bool {
        self.0.borrow().facts.is_preflight
    }

    /// Makes a preflight free by dropping the body of its response.
    pub(super) fn withhold_body(&self, exchange: &mut Exchange<'_>) {
        self.0.borrow_mut().facts.is_body_withheld = true;
        exchange.extensions.insert(ResponseOverride::Body(Bytes::new()));
    }

    /// Whether `read_head` reports the room under the quotas.
    pub(super) fn reports_at_response(&self) -> bool {
        self.0.borrow().facts.has_options(false)
    }

    /// Returns those of the limits whose counters an earlier instance has.
    pub(super) fn shared(&self, limits: &[QuotaLimit]) -> SharedLimits {
        let state = self.0.borrow();
        SharedLimits::of(
            limits.iter().map(|limit| state.quotas.iter().any(|quota| quota.counts_in(&state.counters, limit))),
        )
    }

    /// Adds an instance that has admitted the request.
    #[inline]
    pub(super) fn add_quota(&self, exchange: &Exchange<'_>, quota: OpenRequest) {
        let state = &mut *self.0.borrow_mut();
        if let Some(terms) = PlanTerms::of(exchange, &quota.plan, quota.shared) {
            let now_ms = exchange.counters.cluster_ms(exchange.now_ms);
            match &mut state.usage {
                Some(usage) => state
                    .counters
                    .meter()
                    .add_terms(usage, terms.variant(exchange, now_ms), now_ms, || terms.list(exchange, now_ms)),
                None => state.usage = Some(usage_line::begin(exchange, Some(&terms), now_ms)),
            }
            state.terms_ms.get_or_insert(now_ms);
        }
        state.now_ms = exchange.now_ms;
        state.is_reported_early |= !state.facts.has_options(false);
        state.quotas.push(quota);
    }
}

impl BillState {
    /// Counts the prices that are known at this stage.
    fn charge(&mut self, stage: PriceStage) {
        if stage < self.facts.known_at(false) {
            return;
        }
        let counts = self.facts.counts(false);
        let is_late = self.terms_ms.is_some_and(|ms| UsageMeter::is_late(ms, self.counters.cluster_ms(self.now_ms)));
        if is_late {
            self.renew_periods();
        }
        if let Some(usage) = &mut self.usage {
            usage.settle(&counts.into());
        }
        self.charged.get_or_insert(counts.units);

        self.is_settled = stage >= self.facts.known_at(true);
        for quota in &mut self.quotas {
            if !quota.plan.is_shadow {
                quota.settle(&self.counters, counts.units, is_late, self.now_ms);
            } else if self.is_settled {
                quota.settle(&self.counters, self.facts.counts(true).units, is_late, self.now_ms);
            }
        }
    }

    #[cold]
    fn renew_periods(&mut self) {
        let Some(usage) = &mut self.usage else { return };
        let periods = Vec::from_iter(self.quotas.iter().flat_map(|quota| quota.periods(&self.counters, self.now_ms)));
        self.counters.meter().renew(usage, &periods, self.counters.cluster_ms(self.now_ms));
    }
}

impl Settlement for Bill {
    fn reached(&self, now_ms: u64) {
        let state = &mut *self.0.borrow_mut();
        if state.charged.is_none() {
            state.facts.delivery = Delivery::Reached;
            state.now_ms = now_ms;
            state.charge(PriceStage::Sent);
        }
    }

    fn calls_function(&self) {
        self.0.borrow_mut().facts.delivery = Delivery::Calling;
    }

    fn awaits_cost(&self) -> bool {
        self.0.borrow().facts.hidden_headers().next().is_some()
    }

    fn awaits_response(&self) -> bool {
        !self.0.borrow().is_settled
    }

    fn responded(self: Rc<Self>, response: SettledHead, now_ms: u64) -> Option<Box<dyn BodyFilter>> {
        let state = &mut *self.0.borrow_mut();
        state.now_ms = now_ms;
        state.facts.call_status = response.call_status;
        let has_trailers = response.is_call && response.call_status.is_none();
        state.charge(if has_trailers { PriceStage::CallHead } else { PriceStage::Head });

        let reads_cost = has_trailers && state.facts.options.iter().any(|options| options.rules.header().is_some());
        reads_cost.then(|| Box::new(CostTrailers(Rc::clone(&self))) as Box<dyn BodyFilter>)
    }

    fn model_call_ended(&self, call: &InvoicedCall) {
        let scaled = |cost: f64| (cost * COST_SCALE).round() as u64;
        let counts = UsageCounts {
            prompt_tokens: call.tokens.prompt,
            completion_tokens: call.tokens.completion,
            cost: scaled(call.cost),
            ..UsageCounts::default()
        };
        let estimated_cost = scaled(call.estimated_cost);
        let doubts = UsageDoubts { estimated_tokens: call.estimated_tokens, estimated_cost, ..UsageDoubts::default() };
        if let Some(usage) = &self.0.borrow().usage {
            usage.add_totals(&UsageTotals { counts, doubts });
        }
    }

    fn ended(&self, end: SettledEnd, clock: fn() -> u64) {
        let state = &mut *self.0.borrow_mut();
        state.facts.end = Some(end);
        state.facts.call_status = end.call_status.or(state.facts.call_status);
        if !state.is_settled {
            state.now_ms = clock();
        }
    }

    fn units(&self) -> u64 {
        let state = self.0.borrow();
        state.charged.unwrap_or_else(|| state.facts.counts(false).units)
    }
}

impl Drop for BillState {
    fn drop(&mut self) {
        if !self.is_settled {
            // A caller that reports nothing about its requests must not make them free.
            if self.facts.end.is_none() {
                self.facts.delivery = Delivery::Reached;
            }
            self.charge(PriceStage::End);
        }
        if let Some(usage) = self.usage.as_ref().filter(|_| self.facts.has_failed()) {
            let doubts = UsageDoubts { failed: 1, failed_units: self.charged.unwrap_or(0), ..UsageDoubts::default() };
            usage.add_totals(&UsageTotals { doubts, ..UsageTotals::default() });
        }
    }
}

impl BodyFilter for CostTrailers {
    fn filter(&mut self, chunk: &[u8], _: bool, out: &mut Vec<u8>) {
        out.extend_from_slice(chunk);
    }

    fn trailers(&mut self, trailers: &mut Option<HeaderMap>) {
        let Some(trailers) = trailers else { return };
        let facts = &mut self.0.0.borrow_mut().facts;
        read_trailers(facts, trailers);
        for name in facts.hidden_headers() {
            trailers.remove(name);
        }
    }

    fn keeps_length(&self) -> bool {
        true
    }
}

fn read_trailers(facts: &mut PriceFacts, trailers: &HeaderMap) {
    facts.read_costs(|name| stated_units(name, trailers.get_all(name).iter().map(HeaderValue::as_bytes)));
}

/// Whether a request is a preflight as browsers send it, without a body.
#[inline]
pub(super) fn is_preflight(exchange: &Exchange<'_>) -> bool {
    let fields = || exchange.request.fields();
    exchange.method() == Method::OPTIONS
        && fields().has(&ORIGIN)
        && fields().has(&ACCESS_CONTROL_REQUEST_METHOD)
        && !fields().has(&TRANSFER_ENCODING)
        && fields().first(&CONTENT_LENGTH).is_none_or(|length| length == b"0")
}
