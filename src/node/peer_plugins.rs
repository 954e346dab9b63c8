//! Publishes the plugins of this node, and warns about writes of a plugin that some members cannot run, because of
//! their version or their setting `plugins`. The same for hashed API keys.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use tidegate_cluster::core::plugin_lists::{self, PeerPluginLists, lacking_hashes};
use tidegate_cluster::core::view::Cluster;
use tidegate_entity::kind::plugin_declaration::{ConfigReview, EntityReview, Plugins};
use tidegate_entity::kinds::credentials::keyauth_credential::is_hashed;
use tidegate_entity::{Doc, Kind};
use tidegate_lua::custom::registry;
use tidegate_plugins::installed;

/// Compares written plugins with those of the peers.
struct PeerPlugins(AssertUnwindSafe<Arc<dyn Cluster>>);

/// Publishes the plugins that this node runs. Returns `plugins` with the warnings about peers.
pub fn share(plugins: Plugins, cluster: &Arc<dyn Cluster>) -> Plugins {
    let names = plugins.iter().map(|plugin| plugin.name).filter(|name| installed::can_run(name));
    let names: Vec<&str> = names.chain([plugin_lists::HASHED_KEYS]).collect();
    let custom: Vec<&str> = registry::all().iter().map(|plugin| plugin.declaration.name).collect();
    cluster.publish(plugin_lists::KEY, plugin_lists::published_form(&names, &custom));
    let review = Arc::new(PeerPlugins(AssertUnwindSafe(cluster.clone())));
    plugins.with_review(review.clone()).with_entity_review(review)
}

impl EntityReview for PeerPlugins {
    fn notice(&self, kind: Kind, doc: &Doc) -> Option<&'static str> {
        let is_rejected = kind == Kind::KEYAUTH_CREDENTIALS && is_hashed(doc) && lacking_hashes(&**self.0).is_some();
        is_rejected.then_some("the cluster has nodes of an earlier version, which reject hashed keys: upgrade them")
    }
}

impl ConfigReview for PeerPlugins {
    fn warnings(&self, plugin: &str, _: &Doc) -> Vec<String> {
        // The write has another warning then.
        if !installed::can_run(plugin) {
            return Vec::new();
        }
        let view = self.0.view();
        let published = self.0.published(plugin_lists::KEY);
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
