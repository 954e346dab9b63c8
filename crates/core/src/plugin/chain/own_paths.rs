//! The paths at which a plugin answers for all its instances on a route, also to consumers who have none.

use crate::plugin::chain::{ChainRun, PluginChain, Selected};
use crate::plugin::{Exchange, Step};

impl PluginChain {
    /// Whether the plugin at a position answers a path, so that its `access` would not run.
    pub(super) fn answers_path(&self, position: usize, path: &[u8]) -> bool {
        let name = self.plugins.get(position).and_then(|plugin| plugin.name());
        let mut entries = self.plugins.iter().filter(|entry| !entry.own_paths.is_empty() && entry.name() == name);
        entries.any(|entry| entry.own_paths.binary_search_by_key(&Some(path), |it| it.plugin.own_path()).is_ok())
    }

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
            if let Some((scope, instance)) = entry.select_for(exchange)
                && !entry.on_route(instance).is_skipped()
            {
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
