//! The plugin `quota`: a plan with several limits, from which each request of a consumer takes its units.
//!
//! `tidegate_counters::counter::quota` decides. A counter belongs to the consumer and the name of its limit, not to an
//! instance, so it outlasts a change of plan. A request without a consumer counts by its credential or its address.
//! The label of an instance is part of the names of its limits: the limit `month` of `quota.export` is `export.month`.

mod admission;
pub(super) mod bill;
mod calendar;
mod declaration;
pub(crate) mod facts;
mod listed_plans;
mod messages;
mod notifying_plans;
mod open_request;
mod periods;
mod plan;
mod price;
mod report;
mod usage_line;
pub mod webhook;

use std::sync::Arc;

use crate::traffic::quota::bill::{Bill, is_preflight};
pub use crate::traffic::quota::listed_plans::ListedPlans;
pub use crate::traffic::quota::notifying_plans::NotifyingPlans;
use crate::traffic::quota::plan::QuotaPlan;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginState, Step};
use tidegate_counters::counter::consumption::Meter;
use tidegate_counters::counter::quota::{QuotaLimit, QuotaMode};
use tidegate_counters::counter::verdict::{LimitEffect, LimitPrice, LimitRule};
use tidegate_entity::Entity;
use tidegate_plugin_kit::limiting::subject::LimitBy;
use tidegate_plugin_kit::limiting::units::{route_units, units_on};
use uuid::Uuid;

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
        Phases { header_filter: self.0.units.is_some(), ..Phases::default() }
    }

    fn may_refuse(&self) -> bool {
        !self.0.is_shadow
    }

    fn is_shadow(&self) -> bool {
        self.0.is_shadow
    }

    fn stack_key(&self) -> &str {
        &self.0.stack_key
    }

    fn charges(&self) -> bool {
        !self.0.is_shadow
    }

    fn own_path(&self) -> Option<&[u8]> {
        self.0.usage_path.as_deref()
    }

    fn set_label(&mut self, label: &str) {
        if let Some(plan) = Arc::get_mut(&mut self.0) {
            plan.set_label(label);
        }
    }

    fn set_consumer_group(&mut self, id: Uuid) {
        if let Some(plan) = Arc::get_mut(&mut self.0) {
            plan.group = Some(id);
        }
    }

    fn state(&self) -> Option<PluginState> {
        Some(self.0.clone())
    }

    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let (_, limits) = self.0.limits_of(exchange);
        let payer = LimitBy::Consumer.display_name_with(exchange, self.0.ipv6_prefix);
        let meter = |(limit, name): (&QuotaLimit, &str)| Meter {
            unit: Some(name.to_owned()),
            family: limit.family,
            period: Some(limit.period),
            ..Meter::new(limit.subject, payer.clone(), limit.consistency(), limit.limit)
        };
        limits.iter().zip(self.0.limits.iter().map(|limit| &*limit.name)).map(meter).collect()
    }

    fn limit_rule(&self, meter: &Meter, route: &Entity) -> LimitRule {
        let limit = self.0.limits.iter().find(|limit| meter.unit.as_deref() == Some(&*limit.name));
        let is_soft = limit.is_some_and(|limit| limit.template.mode == QuotaMode::Soft);
        LimitRule::ONE
            .with_price(LimitPrice::Units(units_on(route)))
            .with_effect(if is_soft { LimitEffect::Overage } else { LimitEffect::unless_shadow(self.0.is_shadow) })
            .with_permit_wait(self.0.rights_wait)
    }

    fn answer_own_path(&self, exchange: &mut Exchange<'_>, selected: &[&dyn Plugin]) -> Step {
        let plans = selected.iter().filter_map(|plugin| plugin.state()?.downcast::<QuotaPlan>().ok());
        report::usage(&Vec::from_iter(plans.filter(|plan| !plan.is_shadow)), exchange)
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        admission::decide(&self.0, exchange, None, None)
    }

    fn access_refused(&self, exchange: &mut Exchange<'_>) {
        Bill::refuse(exchange, self.0.has_statements);
    }

    fn report_room(&self, exchange: &mut Exchange<'_>) {
        if Bill::has_reported_price(exchange) {
            return;
        }
        // A preflight passes even if nothing is left.
        let cost = if is_preflight(exchange) { 0 } else { route_units(exchange) };
        report::report_counts(&self.0, exchange, cost);
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        Bill::read_head(exchange, head);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
