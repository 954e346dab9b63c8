//! What clients learn about their quota: the response headers, a refusal, and the response at `usage_path`.

use std::sync::Arc;

use http::header::{ALLOW, CACHE_CONTROL};
use http::{HeaderValue, Method, StatusCode};
use serde_json::json;
use tidegate_core::plugin::values::short_value;
use tidegate_core::plugin::{Exchange, PluginResponse, Step};
use tidegate_counters::counter::Window;
use tidegate_counters::counter::quota::{QuotaLimit, QuotaMode, QuotaUse};
use tidegate_counters::usage::context::LimitPeriod;
use tidegate_plugin_kit::steps::refuse;

use crate::traffic::quota::calendar::timestamp;
use crate::traffic::quota::messages::Addressee;
use crate::traffic::quota::plan::QuotaPlan;
use crate::traffic::rate_limiting::response_headers::RETRY_AFTER;

/// The limits of a payer, and their states in the same order.
type States<'a> = (&'a [QuotaLimit], &'a [QuotaUse]);

/// Adds the headers of an admitted request. The tightest limit has the fewest remaining units, and of several such the
/// longest period. A soft limit binds nobody, so it comes last.
#[inline]
pub(super) fn add_headers(
    plan: &QuotaPlan,
    exchange: &mut Exchange<'_>,
    states @ (limits, uses): States<'_>,
    now_ms: u64,
) {
    if !plan.has_client_headers {
        return;
    }
    let mut tightest = 0;
    let mut least = None;
    for (at, (limit, state)) in limits.iter().zip(uses).enumerate() {
        // The highest bit is free, because no limit has that many units.
        let rank = state.remaining.min(limit.limit) | u64::from(limit.mode == QuotaMode::Soft) << 63;
        let is_longer = || limit.period.length_s() > limits[tightest].period.length_s();
        if least.is_none_or(|least| rank < least || rank == least && is_longer()) {
            tightest = at;
            least = Some(rank);
        }
    }
    let reset_s = reset_s(&limits[tightest], exchange.counters.cluster_ms(now_ms) / 1_000);
    push_headers(plan, exchange, states, (tightest, reset_s));
}

/// Refuses a request. Its headers describe the limit that refuses it for the longest time.
#[cold]
pub(super) fn refusal(
    plan: &QuotaPlan,
    exchange: &mut Exchange<'_>,
    states @ (limits, uses): States<'_>,
    is_provisional: bool,
) -> Step {
    let now_s = exchange.counters.cluster_ms(exchange.now_ms) / 1_000;
    let refusing = (0..limits.len()).filter(|at| uses[*at].refuses).map(|at| (at, reset_s(&limits[at], now_s)));
    let longest = refusing.max_by_key(|(_, reset_s)| *reset_s);
    if let Some((at, reset_s)) = longest.filter(|_| plan.has_client_headers) {
        let reset_s = if is_provisional { 1 } else { reset_s };
        push_headers(plan, exchange, states, (at, reset_s));
        exchange.response_headers.push((&RETRY_AFTER, short_value::number(reset_s)));
    }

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
            rows.push(row);
        }
        add_headers(plan, exchange, (&limits, &uses), now_ms);
    }

    let consumer = Addressee::of(exchange).map(|customer| customer.describe());
    let mut response = PluginResponse::json(StatusCode::OK, &json!({"consumer": consumer, "limits": rows}));
    if let PluginResponse::Exit { headers, .. } = &mut response {
        headers.push((CACHE_CONTROL, HeaderValue::from_static("no-store")));
    }
    Step::Respond(response)
}

/// `tightest`: the position of the limit that `RateLimit-*` describe, and the seconds until its reset.
#[inline]
fn push_headers(plan: &QuotaPlan, exchange: &mut Exchange<'_>, (limits, uses): States<'_>, tightest: (usize, u64)) {
    let has_rivals = !exchange.response_headers.is_empty();
    exchange.response_headers.reserve(2 * limits.len() + 4);
    for (at, ((planned, limit), state)) in plan.limits.iter().zip(limits).zip(uses).enumerate() {
        let reset_s = (at == tightest.0).then_some(tightest.1);
        planned.headers.add(state.remaining.min(limit.limit), reset_s, has_rivals, exchange.response_headers);
    }
}

/// Returns the seconds until the window ends.
#[inline]
fn reset_s(limit: &QuotaLimit, now_s: u64) -> u64 {
    Window::at(limit.period, now_s).end_s().saturating_sub(now_s).max(1)
}
