//! Admits a request under the limits of one instance, lets it wait, or refuses it.

use std::sync::Arc;

use tidegate_core::plugin::{Exchange, Step};
use tidegate_counters::counter::Counters;
use tidegate_counters::counter::quota::{QuotaLimit, QuotaMode, QuotaOutcome, QuotaRequest, QuotaUse, QuotaWait};
use tidegate_plugin_kit::steps::wait_then;
use tokio::time::{Instant, sleep, timeout};

use crate::traffic::quota::bill::Bill;
use crate::traffic::quota::open_request::OpenRequest;
use crate::traffic::quota::plan::{LimitSet, QuotaPlan};
use crate::traffic::quota::report;

/// Decides one try of a request. `began`: the time of the first try, if this is a later one.
pub(super) fn decide(plan: &Arc<QuotaPlan>, exchange: &mut Exchange<'_>, began: Option<Instant>) -> Step {
    let now_ms = exchange.now_ms;
    let bill = Bill::of(exchange);
    if let Some(rules) = plan.units.as_ref().filter(|_| began.is_none()) {
        bill.add_options(rules, plan.is_shadow, now_ms);
    }

    let (payer, limits) = plan.limits_of(exchange);
    let limits = &*limits;
    let shared = if plan.stack_key.is_empty() { LimitSet::default() } else { bill.shared(limits) };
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
    let outcome = match request.units > 0 && shared == LimitSet::default() {
        true => exchange.counters.take_quota(&request, uses, now_ms),
        false => take_partly(exchange.counters, &request, shared, uses, now_ms),
    };
    let uses = &*uses;
    if uses.iter().any(|state| state.needs_name) {
        plan.name_counters(exchange, limits, uses);
    }

    match outcome {
        QuotaOutcome::Admitted(hold) => {
            if !bill.adds_headers() {
                report::add_headers(plan, exchange, (limits, uses), now_ms);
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
            bill.give_back(exchange);
            report::refusal(plan, exchange, (limits, uses), is_provisional)
        }
        QuotaOutcome::Waits(wait) => {
            let plan = Arc::clone(plan);
            let began = began.or_else(|| Some(Instant::now()));
            wait_then(pause(wait), move |exchange, ()| decide(&plan, exchange, began))
        }
    }
}

/// Like `take_quota` for a request that costs nothing, or whose units an earlier instance holds in the `shared` limits.
/// Those limits are only checked.
#[inline(never)]
fn take_partly(
    counters: &Arc<Counters>,
    request: &QuotaRequest<'_>,
    shared: LimitSet,
    uses: &mut [QuotaUse],
    now_ms: u64,
) -> QuotaOutcome {
    let QuotaRequest { payer, limits, units, .. } = *request;
    for (at, (limit, state)) in limits.iter().zip(&mut *uses).enumerate() {
        *state = counters.quota_use(payer, limit, now_ms);
        if shared.contains(at) && limit.mode != QuotaMode::Soft {
            let without_own = QuotaLimit { limit: limit.limit + units, mode: QuotaMode::Hard, ..*limit };
            let room = counters.quota_use(payer, &without_own, now_ms).remaining;
            state.refuses = room < units;
            state.remaining = room.checked_sub(units).unwrap_or(room);
        }
    }
    if uses.iter().any(|state| state.refuses) {
        let has_room = |(limit, state): (&QuotaLimit, &QuotaUse)| !state.refuses || state.used + units <= limit.limit;
        return QuotaOutcome::Refused { is_provisional: limits.iter().zip(&*uses).all(has_room) };
    }

    let positions = || (0..limits.len()).filter(|at| units > 0 && !shared.contains(*at));
    let own = Vec::from_iter(positions().map(|at| limits[at]));
    if own.is_empty() {
        return QuotaOutcome::Admitted(None);
    }
    let mut own_uses = vec![QuotaUse::default(); own.len()];
    let outcome = counters.take_quota(&QuotaRequest { limits: &own, ..*request }, &mut own_uses, now_ms);
    for (at, state) in positions().zip(own_uses) {
        uses[at] = state;
    }
    outcome
}

async fn pause(mut wait: Box<QuotaWait>) {
    let longest = wait.pause;
    match &mut wait.rights {
        Some(rights) => _ = timeout(longest, rights.changed()).await,
        None => sleep(longest).await,
    }
}
