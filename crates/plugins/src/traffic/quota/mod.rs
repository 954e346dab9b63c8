//! The plugin `quota`: a plan with several limits, from which each request of a consumer takes its units.
//!
//! `tidegate_limits::counter::quota` decides. A counter belongs to the consumer and the name of its limit, not to an
//! instance, so it outlasts a change of plan. A request without a consumer counts by its credential or its address.

mod calendar;
mod declaration;
mod messages;
mod notifying_plans;
mod open_request;
mod periods;
mod plan;
mod report;
pub mod webhook;

use std::sync::Arc;

pub use crate::traffic::quota::notifying_plans::NotifyingPlans;
use crate::traffic::quota::open_request::OpenRequest;
use crate::traffic::quota::plan::QuotaPlan;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginState, Step};
use tidegate_limits::counter::consumption::Meter;
use tidegate_limits::counter::quota::{QuotaLimit, QuotaOutcome, QuotaRequest, QuotaUse, QuotaWait};
use tidegate_plugin_kit::limiting::subject::LimitBy;
use tidegate_plugin_kit::limiting::units::route_units;
use tidegate_plugin_kit::steps::wait_then;
use tokio::time::{Instant, sleep, timeout};

/// The definition of `quota`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &declaration::DECLARATION, credentials: None, build: Some(build) };

/// An instance of the plugin. Requests that wait or are not counted yet share its plan.
struct Quota(Arc<QuotaPlan>);

fn build(build: BuildContext<'_>) -> BuildResult {
    Ok(Box::new(Quota(Arc::new(QuotaPlan::new(build.id, build.scope, build.config)?))))
}

impl Plugin for Quota {
    fn limits(&self) -> DeclaredLimits {
        self.0.declared()
    }

    fn reads_request_map(&self) -> bool {
        false
    }

    fn reads_response_map(&self) -> bool {
        false
    }

    fn phases(&self) -> Phases {
        Phases { header_filter: self.0.units.needs_response(), ..Phases::default() }
    }

    fn may_refuse(&self) -> bool {
        !self.0.is_shadow
    }

    fn is_shadow(&self) -> bool {
        self.0.is_shadow
    }

    fn state(&self) -> Option<PluginState> {
        Some(self.0.clone())
    }

    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let (_, limits) = self.0.limits_of(exchange);
        let meter = |(limit, name): (&QuotaLimit, &str)| Meter {
            unit: Some(name.to_owned()),
            family: limit.family,
            period: Some(limit.period),
            ..Meter::new(limit.subject, LimitBy::Consumer.display_name(exchange), limit.consistency(), limit.limit)
        };
        limits.iter().zip(self.0.limits.iter().map(|limit| &*limit.name)).map(meter).collect()
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        decide(&self.0, exchange, false, None)
    }

    fn access_before_checks(&self, exchange: &mut Exchange<'_>) -> Step {
        decide(&self.0, exchange, true, None)
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let units = self.0.units.take_units(exchange, head);
        OpenRequest::responded(&self.0, exchange, if self.0.units.counts(head.status) { units } else { Some(0) });
    }
}

/// Decides one try of a request. `is_checked_later`: whether a later plugin may refuse it. `began`: the time of the first
/// try, if this is a later one.
fn decide(plan: &Arc<QuotaPlan>, exchange: &mut Exchange<'_>, is_checked_later: bool, began: Option<Instant>) -> Step {
    let (payer, limits) = plan.limits_of(exchange);
    if plan.usage_path.as_deref() == Some(exchange.path) {
        return report::usage(plan, exchange, payer, &limits);
    }
    let cost = route_units(exchange);
    let now_ms = exchange.now_ms;
    // A request whose service names the cost is not free beforehand, or it would pass any limit.
    let units = cost.max(plan.has_cost_header.into());
    if units == 0 {
        report::add_current_headers(plan, exchange, (payer, &limits), now_ms);
        return Step::Continue;
    }
    let request = QuotaRequest {
        payer,
        limits: &limits,
        units,
        is_held: is_checked_later || plan.units.needs_response(),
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
    let outcome = exchange.counters.take_quota(&request, uses, now_ms);
    let limits = &*limits;
    let uses = &*uses;
    if uses.iter().any(|state| state.needs_name) {
        plan.name_counters(exchange, limits, uses);
    }
    match outcome {
        QuotaOutcome::Admitted(hold) => {
            if !plan.units.needs_response() {
                report::add_headers(plan, exchange, (limits, uses), now_ms);
            }
            if let Some(hold) = hold {
                OpenRequest::hold(plan, exchange, (payer, cost), hold, is_checked_later);
            } else if let Some(addressee) = plan.addressee(exchange) {
                let used = uses.iter().map(|state| state.used);
                plan.notice(exchange.counters, &addressee, limits.iter().zip(used), Some(units), now_ms);
            }
            Step::Continue
        }
        QuotaOutcome::Refused { .. } if plan.is_shadow => {
            if let Some(at) = uses.iter().position(|state| state.refuses) {
                exchange.counters.shadow().record(plan.id, limits[at].subject, now_ms, || plan.name(exchange, at));
            }
            Step::Continue
        }
        QuotaOutcome::Refused { is_provisional } => {
            if !is_provisional {
                plan.notice_refusal(exchange, limits, uses);
            }
            report::refusal(plan, exchange, (limits, uses), is_provisional)
        }
        QuotaOutcome::Waits(wait) => {
            let plan = Arc::clone(plan);
            let began = began.or_else(|| Some(Instant::now()));
            wait_then(pause(wait), move |exchange, ()| decide(&plan, exchange, is_checked_later, began))
        }
    }
}

async fn pause(mut wait: Box<QuotaWait>) {
    let longest = wait.pause;
    match &mut wait.rights {
        Some(rights) => _ = timeout(longest, rights.changed()).await,
        None => sleep(longest).await,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
