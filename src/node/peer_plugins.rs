//! Publishes the plugins of this node, and warns about writes of a plugin that some members cannot run, because of
//! their version or their setting `plugins`.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use tidegate_cluster::core::plugin_lists::{self, PeerPluginLists};
use tidegate_cluster::core::view::Cluster;
use tidegate_core::entity::Doc;
use tidegate_core::entity::kind::plugin_declaration::{ConfigReview, Plugins};
use tidegate_plugins::installed;
use tidegate_plugins::lua::custom::registry;

/// Compares written plugins with those of the peers.
struct PeerPlugins(AssertUnwindSafe<Arc<dyn Cluster>>);

/// Publishes the plugins that this node runs. Returns `plugins` with the warnings about peers.
pub fn share(plugins: Plugins, cluster: &Arc<dyn Cluster>) -> Plugins {
    let names: Vec<&str> = plugins.iter().map(|plugin| plugin.name).filter(|name| installed::can_run(name)).collect();
    let custom: Vec<&str> = registry::all().iter().map(|plugin| plugin.declaration.name).collect();
    cluster.publish(plugin_lists::KEY, plugin_lists::published_form(&names, &custom));
    plugins.with_review(Arc::new(PeerPlugins(AssertUnwindSafe(cluster.clone()))))
}

impl ConfigReview for PeerPlugins {
    fn warnings(&self, plugin: &str, _: &Doc) -> Vec<String> {
        // The write has another warning then.
        if !installed::can_run(plugin) {
            return Vec::new();
        }
        let (view, published) = (self.0.view(), self.0.published(plugin_lists::KEY));
        let lacking = plugin_lists::some_nodes(&PeerPluginLists::new(&view, &published).lacking(plugin));
        Vec::from_iter(lacking.map(|nodes| {
            if registry::named(plugin).is_some() {
                return format!(
                    "the plugin '{plugin}' is missing on {nodes}, where its requests fail with status 500: install it \
                     there and add it to the setting 'plugins', and keep the instance disabled until then"
                );
            }
            format!(
                "the plugin '{plugin}' cannot run on {nodes}, so its requests fail there or pass without it: upgrade \
                 these nodes or extend their setting 'plugins', and keep the plugin disabled until then"
            )
        }))
    }
}

impl fmt::Debug for PeerPlugins {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("PeerPlugins")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plugins_of_the_base_version_still_run() {
        assert!(plugin_lists::BASE_PLUGINS.split(' ').all(installed::can_run));
    }
}
