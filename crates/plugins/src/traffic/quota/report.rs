//! What clients learn about their quota: the response headers, a refusal, and the response at `usage_path`.

use std::sync::Arc;

use http::header::{ALLOW, CACHE_CONTROL};
use http::{HeaderValue, Method, StatusCode};
use serde_json::json;
use tidegate_core::plugin::limit_headers::room::LimitRoom;
use tidegate_core::plugin::limit_headers::state::LimitRefusal;
use tidegate_core::plugin::limit_reports::{report, report_refusal};
use tidegate_core::plugin::{Exchange, PluginResponse, Step};
use tidegate_counters::counter::Window;
use tidegate_counters::counter::quota::{QuotaLimit, QuotaMode, QuotaUse};
use tidegate_counters::usage::context::LimitPeriod;
use tidegate_plugin_kit::steps::refuse;

use crate::traffic::quota::calendar::timestamp;
use crate::traffic::quota::messages::Addressee;
use crate::traffic::quota::plan::QuotaPlan;

/// The limits of a payer, and their states in the same order.
type States<'a> = (&'a [QuotaLimit], &'a [QuotaUse]);

/// Reports the room that is left for further requests that cost `cost` units.
#[inline]
pub(super) fn report_room(
    plan: &QuotaPlan,
    exchange: &mut Exchange<'_>,
    (limits, uses): States<'_>,
    cost: u64,
    now_ms: u64,
) {
    if plan.is_shadow {
        return;
    }
    let now_s = exchange.counters.cluster_ms(now_ms) / 1_000;
    report(exchange, &plan.labels, &|at| room(&limits[at], &uses[at], cost, reset_s(&limits[at], now_s)));
}

/// Reports the room for a request that another plugin has refused.
#[cold]
pub(super) fn report_counts(plan: &QuotaPlan, exchange: &mut Exchange<'_>, cost: u64) {
    if plan.is_shadow {
        return;
    }
    let counters = exchange.counters;
    let now_ms = exchange.now_ms;
    let now_s = counters.cluster_ms(now_ms) / 1_000;
    let (payer, limits) = plan.limits_of(exchange);
    report(exchange, &plan.labels, &|at| {
        let limit = &limits[at];
        let state = counters.quota_use(payer, limit, now_ms);
        // Units that running requests hold, and the permits of peers, may be available in a moment.
        let is_provisional = lacks_room(limit, &state, cost) && state.used + cost <= limit.limit;
        room(limit, &state, cost, if is_provisional { 1 } else { reset_s(limit, now_s) })
    });
}

/// Refuses a request that costs `cost` units. The message names the limit that refuses it for the longest time.
#[cold]
pub(super) fn refusal(
    plan: &QuotaPlan,
    exchange: &mut Exchange<'_>,
    (limits, uses): States<'_>,
    cost: u64,
    is_provisional: bool,
) -> Step {
    let now_s = exchange.counters.cluster_ms(exchange.now_ms) / 1_000;
    let refusing = || (0..limits.len()).filter(|at| uses[*at].refuses);
    let mut refusal = LimitRefusal::new(plan.has_client_headers);
    refusal.never_fits = !is_provisional && refusing().any(|at| limits[at].limit < cost);
    report_refusal(exchange, refusal);
    report(exchange, &plan.labels, &|at| {
        let limit = &limits[at];
        let state = &uses[at];
        let is_brief = (is_provisional || !state.refuses) && lacks_room(limit, state, cost);
        room(limit, state, cost, if is_brief { 1 } else { reset_s(limit, now_s) })
    });

    let longest = refusing().map(|at| (at, reset_s(&limits[at], now_s))).max_by_key(|(_, reset_s)| *reset_s);
    let status = StatusCode::TOO_MANY_REQUESTS;
    match longest.filter(|(at, _)| !is_provisional && LimitPeriod::has_statements(limits[*at].period)) {
        None => refuse(status, "API rate limit exceeded"),
        Some(_) if !plan.has_client_headers => refuse(status, "API quota exceeded"),
        Some((at, reset_s)) => {
            let end = timestamp((now_s + reset_s).cast_signed());
            refuse(status, format!("API quota exceeded: the limit '{}' renews at {end}", plan.limits[at].name))
        }
    }
}

/// Responds to a request for a `usage_path`. `plans`: the acting instances that apply to the request.
#[cold]
pub(super) fn usage(plans: &[Arc<QuotaPlan>], exchange: &mut Exchange<'_>) -> Step {
    if exchange.credential.is_none() {
        // The plans of groups are on all routes, also on those of services that have no customers.
        let is_own = plans.iter().any(|plan| plan.usage_path.as_deref() == Some(exchange.path));
        return if is_own { refuse(StatusCode::UNAUTHORIZED, "Unauthorized") } else { Step::Continue };
    }
    if ![Method::GET, Method::HEAD].contains(exchange.method()) {
        let status = StatusCode::METHOD_NOT_ALLOWED;
        let headers = vec![(ALLOW, HeaderValue::from_static("GET, HEAD"))];
        return Step::Respond(PluginResponse::Error { status, message: "Method not allowed".into(), headers });
    }
    let counters = exchange.counters;
    let now_ms = exchange.now_ms;
    let now_s = counters.cluster_ms(now_ms) / 1_000;
    let entity = exchange.consumer.map(|consumer| &consumer.entity);
    let mut rows = Vec::new();
    for plan in plans {
        let (payer, limits) = plan.limits_of(exchange);
        let uses = Vec::from_iter(limits.iter().map(|limit| counters.quota_use(payer, limit, now_ms)));
        for ((planned, limit), state) in plan.limits.iter().zip(&limits).zip(&uses) {
            let (counted, credit) = counters.quota_totals(payer, limit, now_ms);
            let mut row = planned.describe((limit, state.used), now_s);
            row["window_start"] = plan.period_of(planned, counters, entity, now_s).start_s.into();
            row["remaining"] = state.remaining.into();
            row["counted"] = counted.into();
            row["credit"] = credit.into();
            let (held, absent) = counters.quota_withheld(payer, limit, now_ms);
            row["held"] = held.into();
            row["absent"] = absent.into();
            rows.push(row);
        }
        report_room(plan, exchange, (&limits, &uses), 1, now_ms);
    }

    let consumer = Addressee::of(exchange).map(|customer| customer.describe());
    let mut response = PluginResponse::json(StatusCode::OK, &json!({"consumer": consumer, "limits": rows}));
    if let PluginResponse::Exit { headers, .. } = &mut response {
        headers.push((CACHE_CONTROL, HeaderValue::from_static("no-store")));
    }
    Step::Respond(response)
}

/// Returns the room under a limit for a request that costs `cost` units.
#[inline]
fn room(limit: &QuotaLimit, state: &QuotaUse, cost: u64, reset_s: u64) -> LimitRoom {
    let remaining = state.remaining.min(limit.limit) as f64;
    if limit.mode == QuotaMode::Soft || cost == 0 {
        LimitRoom::unenforced(remaining, reset_s)
    } else if lacks_room(limit, state, cost) {
        LimitRoom::full(remaining, reset_s)
    } else {
        LimitRoom::open(remaining, reset_s)
    }
}

#[inline]
fn lacks_room(limit: &QuotaLimit, state: &QuotaUse, cost: u64) -> bool {
    limit.mode != QuotaMode::Soft && (state.refuses || state.remaining < cost)
}

/// Returns the seconds until the window ends.
#[inline]
fn reset_s(limit: &QuotaLimit, now_s: u64) -> u64 {
    Window::at(limit.period, now_s).end_s().saturating_sub(now_s).max(1)
}
