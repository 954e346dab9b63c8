//! Publishes the plugins of this node, and warns about writes of a plugin that some members cannot run, because of
//! their version or their setting `plugins`. The same for hashed API keys, blocks, and newer options of limits.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use serde_json::Value;
use tidegate_cluster::core::plugin_lists::{self, PeerPluginLists, lacking_blocks, lacking_hashes};
use tidegate_cluster::core::view::Cluster;
use tidegate_entity::kind::plugin_declaration::{ConfigReview, EntityReview, Plugins};
use tidegate_entity::kinds::credentials::keyauth_credential::is_hashed;
use tidegate_entity::{Doc, Kind};
use tidegate_lua::custom::registry;
use tidegate_plugins::installed;

/// A published entry that is no plugin: the node knows `stack`, and classes in `count_statuses`.
const PLAN_OPTIONS: &str = "quota.stack";
/// A published entry that is no plugin: the limits of the node support `ipv6_prefix`.
const IPV6_PREFIX: &str = "limits.ipv6_prefix";
/// A published entry that is no plugin: the node applies the blocks of users to `jwt`, `oauth2` and `mtls-auth`.
const VERIFIED_USERS: &str = "blocks.verified_users";
/// A published entry that is no plugin: `key-auth` knows `forward_name_and_tags`.
const KEY_TAGS: &str = "key-auth.tags";

/// Compares written plugins with those of the peers.
struct PeerPlugins(AssertUnwindSafe<Arc<dyn Cluster>>);

/// Publishes the plugins that this node runs. Returns `plugins` with the warnings about peers.
pub fn share(plugins: Plugins, cluster: &Arc<dyn Cluster>) -> Plugins {
    let names = plugins.iter().map(|plugin| plugin.name).filter(|name| installed::can_run(name));
    let names: Vec<&str> = names
        .chain([plugin_lists::HASHED_KEYS, plugin_lists::BLOCKS, PLAN_OPTIONS, IPV6_PREFIX, VERIFIED_USERS, KEY_TAGS])
        .chain([plugin_lists::LABELS])
        .collect();
    let custom: Vec<&str> = registry::all().iter().map(|plugin| plugin.declaration.name).collect();
    cluster.publish(plugin_lists::KEY, plugin_lists::published_form(&names, &custom));
    let review = Arc::new(PeerPlugins(AssertUnwindSafe(cluster.clone())));
    plugins.with_review(review.clone()).with_entity_review(review)
}

impl EntityReview for PeerPlugins {
    fn notice(&self, kind: Kind, doc: &Doc) -> Option<&'static str> {
        if kind == Kind::BLOCKS && lacking_blocks(&**self.0).is_some() {
            return Some("the cluster has nodes of an earlier version, which admit blocked clients: upgrade them");
        }
        if kind == Kind::BLOCKS && doc.get("subject").is_some_and(Value::is_string) {
            let view = self.0.view();
            let published = self.0.published(plugin_lists::KEY);
            if !PeerPluginLists::new(&view, &published).lacking(VERIFIED_USERS).is_empty() {
                return Some(
                    "the cluster has nodes of an earlier version, which admit this user with jwt, oauth2 and \
                     mtls-auth: upgrade them",
                );
            }
        }
        let is_rejected = kind == Kind::KEYAUTH_CREDENTIALS && is_hashed(doc) && lacking_hashes(&**self.0).is_some();
        is_rejected.then_some("the cluster has nodes of an earlier version, which reject hashed keys: upgrade them")
    }
}

impl ConfigReview for PeerPlugins {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        // The write has another warning then.
        if !installed::can_run(plugin) {
            return Vec::new();
        }
        let view = self.0.view();
        let published = self.0.published(plugin_lists::KEY);
        let lists = PeerPluginLists::new(&view, &published);
        let lacking = plugin_lists::some_nodes(&lists.lacking(plugin));
        if let Some(effect) = effect_without_plan_options(plugin, config).filter(|_| lacking.is_none())
            && let Some(nodes) = plugin_lists::some_nodes(&lists.lacking(PLAN_OPTIONS))
        {
            return vec![format!(
                "the earlier version on {nodes} {effect}: undo this write until all nodes are upgraded"
            )];
        }
        if lacking.is_none()
            && registry::named(plugin).is_none()
            && config.get("ipv6_prefix").is_some_and(Value::is_number)
            && let Some(nodes) = plugin_lists::some_nodes(&lists.lacking(IPV6_PREFIX))
        {
            return vec![format!(
                "the earlier version on {nodes} ignores ipv6_prefix, and counts each IPv6 address separately: upgrade \
                 these nodes"
            )];
        }
        if plugin == "key-auth"
            && config.get("forward_name_and_tags") == Some(&Value::Bool(true))
            && let Some(nodes) = plugin_lists::some_nodes(&lists.lacking(KEY_TAGS))
        {
            return vec![format!(
                "the earlier version on {nodes} passes on the X-Credential-Name and X-Credential-Tags that a client \
                 sends: upgrade these nodes before your app trusts these headers"
            )];
        }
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

/// Returns what a node without `PLAN_OPTIONS` does with a config that needs them.
fn effect_without_plan_options(plugin: &str, config: &Doc) -> Option<&'static str> {
    let mut statuses = config.get("count_statuses").and_then(Value::as_array).into_iter().flatten();
    match plugin {
        "quota" | "metering" if statuses.any(Value::is_string) => {
            Some("cannot run an instance with a class in count_statuses")
        }
        "quota" if config.get("stack") == Some(&Value::Bool(true)) => Some("ignores stack, and runs only one quota"),
        _ => None,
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
