//! Finds the instance that has answered a request, for operators.

use uuid::Uuid;

use crate::plugin::chain::candidates::SelectedScope;
use crate::plugin::chain::{ChainRun, PluginChain, Selected};

/// In `Exchange::extensions` when an instance responds with the refusal of another one: the id of that other instance.
pub struct RefusedBy(pub Uuid);

impl Selected {
    /// Returns the instance whose `rewrite` has run last. `next`: as `PluginChain::rewrite` has left it.
    pub fn of_rewrite(next: usize) -> Option<Self> {
        Some(Self { plugin: next.checked_sub(1)?, scope: SelectedScope::AnyConsumer })
    }
}

impl ChainRun {
    /// Returns the instance that has ended `access` with a response or a failure. Call it only after such an end.
    pub fn ended_by(&self) -> Option<Selected> {
        self.ended_by
    }

    /// Returns the instance whose `response` has run last. `next`: as `PluginChain::response` has left it.
    pub fn of_response(&self, next: usize) -> Option<Selected> {
        self.selected.get(next.checked_sub(1)?).copied()
    }
}

impl PluginChain {
    /// Returns the selected instance that has diverted the request.
    pub fn diverter(&self, run: &ChainRun) -> Option<Selected> {
        let diverts = |selected: &Selected| self.instance(*selected).is_some_and(|instance| instance.plugin.diverts());
        run.selected.iter().copied().rfind(diverts)
    }

    /// Returns the selected instance with this id.
    pub fn selected_with_id(&self, run: &ChainRun, id: Uuid) -> Option<Selected> {
        run.selected.iter().copied().find(|selected| self.instance(*selected).is_some_and(|instance| instance.id == id))
    }

    /// Whether the instances that run depend on the consumer.
    pub fn depends_on_consumer(&self) -> bool {
        self.plugins.iter().any(|plugin| !plugin.route_and_consumer.0.is_empty() || plugin.consumer_only.is_some())
    }
}
