//! The steps of a chain that ask the conditions of its instances.

use uuid::Uuid;

use crate::plugin::chain::candidates::{Candidates, Requester};
use crate::plugin::chain::conditions::{MetConditions, OnRoute};
use crate::plugin::chain::{ChainRun, Instance, PluginChain, Selected};
use crate::plugin::directory::groups::GroupDirectory;
use crate::plugin::{Exchange, Step};

impl PluginChain {
    /// Returns the instances whose scope applies to a consumer, in execution order. Unlike `applicable_to`, this includes
    /// those that their condition skips on this route.
    pub fn in_scope(&self, consumer: Option<Uuid>, groups: &GroupDirectory) -> Vec<(&Instance, OnRoute<'_>)> {
        let requester = Requester::new(consumer, groups);
        let mut found = Vec::new();
        for plugin in self.plugins.iter().chain(&self.left_out) {
            found.extend(plugin.select(requester).map(|(_, instance)| (instance, plugin.on_route(instance))));
        }
        found.sort_by_key(|(instance, _)| Self::sort_key(instance));
        found
    }

    /// Returns what the route makes of the condition of one of its instances.
    pub fn on_route(&self, instance: &Instance) -> OnRoute<'_> {
        let conditions = self.plugins.iter().chain(&self.left_out).find_map(|plugin| plugin.conditions.as_ref());
        conditions.map_or(OnRoute::Runs, |conditions| conditions.of(instance.id))
    }

    /// Selects the instances for the phases after `access`, among those whose turn has not come. For exchanges that end
    /// before or during `access`.
    ///
    /// The response is already decided, so an error does not replace it by status 500. The instance then takes part,
    /// because only a false condition may cost a log line or a filter.
    pub fn select_remaining(&self, exchange: &mut Exchange<'_>, run: &mut ChainRun) {
        for (position, plugin) in (run.next..).map_while(|number| self.turn(number)) {
            if let Some((scope, instance)) = plugin.select_for(exchange)
                && (plugin.conditions.is_none() || plugin.meets_condition(instance, exchange, run).unwrap_or(true))
            {
                run.selected.push(Selected { plugin: position, scope });
            }
        }
        run.next = self.turns();
        self.restore_order(run);
    }

    /// Leaves the `MetConditions` of the instances that have run.
    pub(super) fn note_met_conditions(&self, run: &ChainRun, exchange: &mut Exchange<'_>) {
        if self.plugins.iter().any(|plugin| plugin.conditions.is_some()) {
            let met = self.selected_instances(run).filter(|it| matches!(self.on_route(it), OnRoute::Pending(_)));
            exchange.extensions.insert(MetConditions(met.map(|instance| instance.id).collect()));
        }
    }
}

impl Candidates {
    /// Whether a selected instance runs. The error is the step that fails the request. The log lines have Kong's words.
    pub(super) fn meets_condition(
        &self,
        instance: &Instance,
        exchange: &mut Exchange<'_>,
        run: &mut ChainRun,
    ) -> Result<bool, Box<Step>> {
        let Instance { id, name, .. } = instance;
        let (condition, result) = match self.on_route(instance) {
            OnRoute::Runs => return Ok(true),
            OnRoute::Skipped(condition) => (condition, Ok(false)),
            OnRoute::Pending(condition) => (condition, condition.runs_in(exchange, &mut run.condition_cost)),
        };
        match result {
            Ok(true) => {
                tracing::debug!("plugin condition matched for plugin '{name}' (ID: {id})");
                Ok(true)
            }
            Ok(false) => {
                tracing::debug!("plugin condition not matched for plugin '{name}' (ID: {id}): skipped");
                condition.remove_forged_headers(exchange);
                Ok(false)
            }
            Err(reason) => {
                let message = format!("error evaluating plugin condition for plugin '{name}' (ID: {id}): {reason}");
                Err(Box::new(Step::Fail(message.into())))
            }
        }
    }
}
