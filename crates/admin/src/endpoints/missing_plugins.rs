//! The problem `plugin_missing`. Each node derives it for all members, from the plugins that they publish.

use tidegate_cluster::core::plugin_lists::{self, PeerPluginLists};
use tidegate_cluster::core::view::ClusterView;
use tidegate_lua::custom::registry;
use tidegate_plugins::bundled;

use crate::handles::AdminHandles;

/// Maximum number of plugins that the problem names.
const NAMED_MAX: usize = 5;

const FAILS: &str = "its requests fail with status 500";
const INSTALL: &str = "install the plugin there and add it to the setting 'plugins'";

/// Returns a sentence about the plugins that have enabled instances, and that some members lack.
pub(super) fn sentence(handles: &AdminHandles, view: &ClusterView) -> Option<String> {
    let snapshot = handles.live.load()?;
    let published = handles.cluster.published(plugin_lists::KEY);
    // Without a database, each node has a configuration of its own.
    let peers = handles.ledger.store().writable().then(|| PeerPluginLists::new(view, &published));

    let clauses = snapshot.plugin_names.iter().filter_map(|name| clause(name, &view.me, peers.as_ref()));
    let clauses = Vec::from_iter(clauses.take(NAMED_MAX));
    (!clauses.is_empty()).then(|| clauses.join("; "))
}

/// Returns where one plugin is missing, the effect and the way out. `None` if all members have the plugin.
fn clause<'a>(name: &str, me: &'a str, peers: Option<&PeerPluginLists<'a>>) -> Option<String> {
    let is_custom_here = registry::named(name).is_some();
    let is_custom = is_custom_here || peers.is_some_and(|peers| !peers.with_custom(name, true).is_empty());
    let is_bundled = bundled::definition(name).is_some();
    let entry = if bundled::without_label(name) == name { name } else { plugin_lists::LABELS };

    let (of_peers, effect, way_out) = match (is_bundled, is_custom) {
        (true, false) => (peers.map(|peers| peers.too_old_for(entry)), FAILS, "upgrade these nodes"),
        (true, true) => (peers.map(|peers| peers.with_custom(name, false)), "the bundled one runs instead", INSTALL),
        (false, true) => (peers.map(|peers| peers.lacking(name)), FAILS, INSTALL),
        (false, false) => {
            let way_out = "upgrade these nodes if a newer release bundles the plugin, or else install it there and add \
                           it to the setting 'plugins'";
            (peers.map(|peers| peers.lacking(name)), FAILS, way_out)
        }
    };
    let mut lacking = of_peers.unwrap_or_default();
    if !is_custom_here && (is_custom || !is_bundled) {
        lacking.insert(0, me);
    }

    let nodes = plugin_lists::some_nodes(&lacking)?;
    let name = name.escape_debug();
    Some(format!(
        "the plugin '{name}' is missing on {nodes}, where {effect}: {way_out}, or disable or delete its instances"
    ))
}
