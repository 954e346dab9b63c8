//! The plugin `ai-rate-limiting-advanced`: budgets of tokens or money for the calls that the other plugins of this
//! category make. `budget` decides them.
//!
//! Departures from Kong: a call reserves before it is sent, and budgets can be strict. The strategies `cluster` and
//! `redis` both use the counts that nodes exchange. Counts by Lua functions are refused.

mod config;
mod declaration;
pub mod facts;

use std::sync::Arc;

use serde::Deserialize;
use tidegate_core::plugin::limits::DeclaredLimits;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, Step};
use tidegate_counters::counter::consumption::Meter;
use tidegate_counters::counter::verdict::{LimitPrice, LimitRule};
use tidegate_entity::Entity;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_plugin_kit::limiting::strict;
use uuid::Uuid;

use crate::ai_rate_limiting_advanced::config::BudgetConfig;
use crate::budget::admission::ExchangeBudgets;
use crate::budget::rules::BudgetRules;

/// The definition of `ai-rate-limiting-advanced`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &declaration::DECLARATION, credentials: None, build: Some(build) };

struct BudgetPlugin(Arc<BudgetRules>);

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = BudgetConfig::deserialize(build.config).map_err(|error| error.to_string())?;
    let mut rules = config.rules(ConfigView(build.config), build.id, build.scope)?;
    config::add_headers(&mut rules);
    Ok(Box::new(BudgetPlugin(Arc::new(rules))))
}

impl Plugin for BudgetPlugin {
    fn limits(&self) -> DeclaredLimits {
        let limits = self.0.policies.iter().flat_map(|policy| &policy.limits);
        DeclaredLimits::of(self.0.consistency, limits.map(|limit| (self.0.family(limit), limit.limit)))
    }

    fn set_label(&mut self, label: &str) {
        if let Some(rules) = Arc::get_mut(&mut self.0) {
            rules.identifier.namespace = strict::labelled(rules.identifier.namespace, label);
        }
    }

    fn set_consumer_group(&mut self, id: Uuid) {
        if let Some(rules) = Arc::get_mut(&mut self.0) {
            rules.identifier.set_consumer_group(id);
        }
    }

    fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        self.0.meters(exchange)
    }

    fn limit_rule(&self, _: &Meter, _: &Entity) -> LimitRule {
        LimitRule::ONE.with_price(LimitPrice::OfCall).with_permit_wait(self.0.strict_wait)
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.0.identifier.forward_only_subject(exchange);
        ExchangeBudgets::add(exchange, &self.0);
        Step::Continue
    }

    /// The plugin that makes the call reports the wait, because the budgets depend on its model.
    fn report_room(&self, exchange: &mut Exchange<'_>) {
        ExchangeBudgets::add(exchange, &self.0);
    }
}
