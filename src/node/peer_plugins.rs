//! Warns about writes of a plugin that some members cannot run, because of their version or their setting `plugins`.
//!
//! Each node publishes by gossip how its plugins differ from those of version 0.1.0, such as `+new,-old`. That is much
//! shorter than the list, and it covers the nodes of that version, which publish nothing.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use tidegate_core::version::split_build;
use tidegate_plugins::bundled;

use crate::cluster::core::view::{Cluster, Member, MemberState};
use crate::entity::Doc;
use crate::entity::kind::plugin_declaration::{ConfigReview, Plugins};

/// The key in the gossip.
const KEY: &str = "plugins";
/// Maximum number of nodes that a warning names.
const NAMED_MAX: usize = 3;

const BASE_VERSION: &str = "0.1.0";
/// The plugins that `BASE_VERSION` runs. Part of the protocol between nodes, so the list never changes.
const BASE_PLUGINS: &str = "acl aws-lambda azure-functions basic-auth bot-detection correlation-id cors datadog \
    file-log hmac-auth http-log ip-restriction jwt key-auth ldap-auth loggly oauth2 opentelemetry post-function \
    pre-function prometheus proxy-cache rate-limiting redirect request-size-limiting request-termination \
    request-transformer response-ratelimiting response-transformer session standard-webhooks statsd syslog tcp-log \
    udp-log zipkin";

/// Compares written plugins with those of the peers.
struct PeerPlugins(AssertUnwindSafe<Arc<dyn Cluster>>);

/// Publishes the plugins that this node runs. Returns `plugins` with the warnings about peers.
pub fn share(plugins: Plugins, cluster: &Arc<dyn Cluster>) -> Plugins {
    let names: Vec<&str> = plugins.iter().map(|plugin| plugin.name).filter(|name| is_implemented(name)).collect();
    cluster.publish(KEY, difference(&names));
    plugins.with_review(Arc::new(PeerPlugins(AssertUnwindSafe(cluster.clone()))))
}

impl ConfigReview for PeerPlugins {
    fn warnings(&self, plugin: &str, _: &Doc) -> Vec<String> {
        // The write has another warning then.
        if !is_implemented(plugin) {
            return Vec::new();
        }
        let (view, published) = (self.0.view(), self.0.published(KEY));
        let peers = view.nodes.iter().filter(|node| node.node_id != view.me && node.state != MemberState::Left);
        let lacking = peers.filter(|peer| lacks(peer, &published, plugin));
        Vec::from_iter(warning(plugin, &lacking.map(|peer| peer.node_id.as_str()).collect::<Vec<_>>()))
    }
}

impl fmt::Debug for PeerPlugins {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("PeerPlugins")
    }
}

fn is_implemented(plugin: &str) -> bool {
    bundled::definition(plugin).is_some_and(|definition| definition.build.is_some())
}

/// Returns the published form of a list of plugins.
fn difference(names: &[&str]) -> String {
    let added = names.iter().filter(|name| !is_in_base(name)).map(|name| format!("+{name}"));
    let removed = BASE_PLUGINS.split(' ').filter(|name| !names.contains(name)).map(|name| format!("-{name}"));
    added.chain(removed).collect::<Vec<_>>().join(",")
}

fn is_in_base(plugin: &str) -> bool {
    BASE_PLUGINS.split(' ').any(|name| name == plugin)
}

/// Whether a peer is known not to run a plugin. The list of a peer that has just started may not have arrived.
fn lacks(peer: &Member, published: &BTreeMap<String, String>, plugin: &str) -> bool {
    let of_base = (split_build(&peer.version).0 == BASE_VERSION).then_some("");
    let Some(difference) = of_base.or(published.get(&peer.node_id).map(String::as_str)) else { return false };
    let has = |sign: char| difference.split(',').any(|entry| entry.strip_prefix(sign) == Some(plugin));
    if is_in_base(plugin) { has('-') } else { !has('+') }
}

fn warning(plugin: &str, lacking: &[&str]) -> Option<String> {
    let (named, others) = lacking.split_at(lacking.len().min(NAMED_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    (!named.is_empty()).then(|| {
        format!(
            "the plugin '{plugin}' cannot run on {}{more}, so its requests fail there or pass without it: upgrade these \
             nodes or extend their setting 'plugins', and keep the plugin disabled until then",
            named.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::core::view::Reachability;

    /// Returns which of the plugins `acl`, `cors` and `new` a peer lacks.
    fn lacking(version: &str, published: Option<&str>) -> Vec<&'static str> {
        let peer = Member {
            node_id: "b".to_owned(),
            region: String::new(),
            address: String::new(),
            state: MemberState::Alive,
            incarnation: 1,
            version: version.to_owned(),
            revision: tidegate_proto::Revision::default(),
            digest: 0,
            rtt_ms: None,
            since_last_heard_ms: 0,
            reachable: Reachability::Direct,
            hostname: String::new(),
            draining: false,
        };
        let published = published.map(|value| ("b".to_owned(), value.to_owned())).into_iter().collect();
        ["acl", "cors", "new"].into_iter().filter(|plugin| lacks(&peer, &published, plugin)).collect()
    }

    #[test]
    fn a_peer_lacks_what_its_list_or_its_version_lacks() {
        assert_eq!(lacking("0.2.0", Some(&difference(&["acl", "new"]))), ["cors"]);
        assert_eq!(lacking("0.2.0", Some("")), ["new"]);
        assert_eq!(lacking("0.1.0", None), ["new"]);
        assert!(lacking("0.2.0+0b5d4c58", None).is_empty());
    }

    #[test]
    fn the_plugins_of_the_base_version_take_no_room_and_still_run() {
        let names: Vec<&str> = BASE_PLUGINS.split(' ').collect();
        assert_eq!((names.len(), difference(&names)), (36, String::new()));
        assert!(names.into_iter().all(is_implemented));
    }

    #[test]
    fn a_warning_names_few_nodes() {
        assert_eq!(warning("acl", &[]), None);
        let text = warning("acl", &["a", "b", "c", "d", "e"]).unwrap();
        assert!(text.starts_with("the plugin 'acl' cannot run on a, b, c and 2 more, "), "{text}");
    }
}
