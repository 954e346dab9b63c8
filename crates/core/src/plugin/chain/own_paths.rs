//! The paths at which a plugin answers for all its instances on a route, also to consumers who have none.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::plugin::chain::candidates::Candidates;
use crate::plugin::chain::{ChainRun, PluginChain, Selected};
use crate::plugin::{Exchange, Step};

/// Sets `Candidates::own_paths`.
pub(super) fn assign(plugins: &mut [Candidates]) {
    for entries in plugins.chunk_by_mut(|a, b| a.name() == b.name()) {
        let mut by_path = BTreeMap::new();
        for instance in entries.iter().flat_map(Candidates::instances) {
            by_path.extend(instance.plugin.own_path().map(|path| (path, instance)));
        }
        entries[0].own_paths = by_path.into_values().map(Arc::clone).collect();
    }
}

impl PluginChain {
    /// Ends `access` if the plugin at a position answers the path of the request.
    #[inline(never)]
    pub(super) fn answer_own_path(
        &self,
        position: usize,
        exchange: &mut Exchange<'_>,
        run: &mut ChainRun,
    ) -> Option<Step> {
        let first = self.plugins.get(position)?;
        let at = first.own_paths.binary_search_by_key(&Some(exchange.path), |it| it.plugin.own_path()).ok()?;

        let mut selected = Vec::new();
        let mut ended_by = None;
        for (plugin, entry) in self.plugins.iter().enumerate().filter(|(_, entry)| entry.name() == first.name()) {
            if let Some((scope, instance)) = entry.select_for(exchange) {
                selected.push(&*instance.plugin);
                ended_by.get_or_insert(Selected { plugin, scope });
            }
        }

        let step = first.own_paths[at].plugin.answer_own_path(exchange, &selected);
        if matches!(step, Step::Continue) {
            return None;
        }
        let step = self.select_rest(step, exchange, run);
        run.ended_by = ended_by;
        Some(step)
    }
}
