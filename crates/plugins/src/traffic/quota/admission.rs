//! Admits a request under the limits of one instance, lets it wait, or refuses it.

use std::sync::Arc;

use futures_util::FutureExt;
use tidegate_core::plugin::{Exchange, Step};
use tidegate_counters::counter::decision::{QuotaAnswer, SharedLimits};
use tidegate_counters::counter::quota::{QuotaOutcome, QuotaRequest, QuotaUse, QuotaWait};
use tidegate_plugin_kit::steps::wait_then;
use tokio::time::{Instant, sleep, timeout};

use crate::traffic::quota::bill::Bill;
use crate::traffic::quota::open_request::OpenRequest;
use crate::traffic::quota::plan::QuotaPlan;
use crate::traffic::quota::report;

/// Decides one try of a request. `began`: the time of the first try, if this is a later one. `answer`: the
/// decision of the successor, if the last try has asked for it.
pub(super) fn decide(
    plan: &Arc<QuotaPlan>,
    exchange: &mut Exchange<'_>,
    began: Option<Instant>,
    answer: Option<Box<QuotaAnswer>>,
) -> Step {
    let now_ms = exchange.now_ms;
    let bill = Bill::of(exchange);
    if let Some(rules) = plan.units.as_ref().filter(|_| began.is_none()) {
        bill.add_options(rules, plan.is_shadow, now_ms);
    }

    let (payer, limits) = plan.limits_of(exchange);
    let limits = &*limits;
    let shared = if plan.is_additional { bill.shared(limits) } else { SharedLimits::default() };
    let request = QuotaRequest {
        payer,
        limits,
        units: bill.cost(),
        is_held: true,
        is_shadow: plan.is_shadow,
        waited: began.map(|began| began.elapsed()),
        rights_wait: plan.rights_wait,
    };
    let mut few = [QuotaUse::default(); 4];
    let mut many = Vec::new();
    let uses = few.get_mut(..limits.len()).unwrap_or_else(|| {
        many.resize(limits.len(), QuotaUse::default());
        &mut many
    });
    let attempt = match answer {
        Some(answer) => Ok(answer.into_outcome(uses)),
        None => exchange.counters.decide_quota(&request, shared, uses, now_ms),
    };
    let outcome = match attempt {
        Ok(outcome) => outcome,
        Err(wait) => return decide_after(plan, began, async { Some(Box::new(wait.finish().await)) }),
    };
    let uses = &*uses;
    if uses.iter().any(|state| state.needs_name) {
        plan.name_counters(exchange, limits, uses);
    }

    match outcome {
        QuotaOutcome::Admitted(hold) => {
            if !bill.reports_at_response() {
                report::report_room(plan, exchange, (limits, uses), request.units, now_ms);
            }
            bill.add_quota(exchange, OpenRequest::new(plan, exchange, payer, shared, hold));
            Step::Continue
        }
        QuotaOutcome::Refused { .. } if plan.is_shadow => {
            if let Some(at) = uses.iter().position(|state| state.refuses).filter(|_| !bill.is_preflight()) {
                exchange.counters.shadow().record(plan.id, limits[at].subject, now_ms, || plan.name(exchange, at));
            }
            Step::Continue
        }
        // A browser needs only the head, which is free. The body may have data, for which no units are left.
        QuotaOutcome::Refused { .. } if bill.is_preflight() => {
            bill.withhold_body(exchange);
            Step::Continue
        }
        QuotaOutcome::Refused { is_provisional } => {
            if !is_provisional {
                plan.notice_refusal(exchange, limits, uses);
            }
            bill.give_back(now_ms);
            report::refusal(plan, exchange, (limits, uses), request.units, is_provisional)
        }
        QuotaOutcome::Waits(wait) => decide_after(plan, began, pause(wait).map(|()| None)),
    }
}

#[cold]
fn decide_after(
    plan: &Arc<QuotaPlan>,
    began: Option<Instant>,
    wait: impl Future<Output = Option<Box<QuotaAnswer>>> + 'static,
) -> Step {
    let plan = Arc::clone(plan);
    let began = began.or_else(|| Some(Instant::now()));
    wait_then(wait, move |exchange, answer| decide(&plan, exchange, began, answer))
}

async fn pause(mut wait: Box<QuotaWait>) {
    let longest = wait.pause;
    match &mut wait.rights {
        Some(rights) => _ = timeout(longest, rights.changed()).await,
        None => sleep(longest).await,
    }
}
