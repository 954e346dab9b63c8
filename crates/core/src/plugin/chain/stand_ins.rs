//! What the proxy needs to know of a chain to fill and outdate stored responses.

use crate::plugin::Plugin;
use crate::plugin::chain::{ChainRun, PluginChain, Selected};
use crate::plugin::exchange::body_members::MemberUse;
use crate::plugin::stand_in::StandIn;

impl PluginChain {
    /// Returns the instances that stand in for the service, for any consumer.
    pub fn stand_ins(&self) -> impl Iterator<Item = &dyn StandIn> {
        let candidates = self.roles.as_ref().and_then(|roles| self.plugins.get(roles.stand_in?));
        candidates.into_iter().flat_map(|it| it.instances()).filter_map(|instance| instance.plugin.as_stand_in())
    }

    /// Returns the selected instance that stands in for the service.
    pub fn selected_stand_in(&self, run: &ChainRun) -> Option<Selected> {
        let position = self.roles.as_ref()?.stand_in?;
        run.selected.iter().copied().find(|selected| selected.plugin == position)
    }

    /// Whether the selected instances can filter a head without what their `access` has left. Code may decide by that
    /// whether a response is private, and a translator by that which type it has.
    pub fn filters_without_state(&self, run: &ChainRun) -> bool {
        let needs_state = |plugin: &dyn Plugin| match plugin.member_use() {
            MemberUse::Translates => true,
            MemberUse::Code { response, .. } => response || plugin.phases().header_filter,
            MemberUse::None | MemberUse::RestrictsRequest(_) | MemberUse::EditsResponse(_) => false,
        };
        !self.selected_instances(run).any(|instance| needs_state(&*instance.plugin))
    }
}
