//! Which plugins the members of a cluster run.
//!
//! Each node publishes by gossip how its plugins differ from those of version 0.1.0, such as `+new,-old,*custom`. That
//! is much shorter than the list, and it covers the nodes of that version, which publish nothing.

use std::collections::BTreeMap;

use tidegate_base::version::{VERSION, split_build};

use crate::core::view::{Cluster, ClusterView, Member, MemberState};

/// The key in the gossip.
pub const KEY: &str = "plugins";
/// An entry that is no plugin: the node accepts API keys that are stored as hashes.
pub const HASHED_KEYS: &str = "key-auth.hash_key";
/// An entry that is no plugin: the node enforces blocks.
pub const BLOCKS: &str = "entities.blocks";
/// An entry that is no plugin: the node runs plugins whose names have labels.
pub const LABELS: &str = "plugins.labels";
/// Maximum number of nodes that a text names.
const NAMED_MAX: usize = 3;

const BASE_VERSION: &str = "0.1.0";
/// The plugins that `BASE_VERSION` runs. Part of the protocol between nodes, so the list never changes.
pub const BASE_PLUGINS: &str = "acl aws-lambda azure-functions basic-auth bot-detection correlation-id cors \
    datadog file-log hmac-auth http-log ip-restriction jwt key-auth ldap-auth loggly oauth2 opentelemetry \
    post-function pre-function prometheus proxy-cache rate-limiting redirect request-size-limiting \
    request-termination request-transformer response-ratelimiting response-transformer session standard-webhooks \
    statsd syslog tcp-log udp-log zipkin";

/// Returns the published form of the plugins of a node. `custom`: those of `names` that are custom plugins.
pub fn published_form(names: &[&str], custom: &[&str]) -> String {
    let added = names.iter().filter(|name| !is_in_base(name)).map(|name| format!("+{name}"));
    let removed = BASE_PLUGINS.split(' ').filter(|name| !names.contains(name)).map(|name| format!("-{name}"));
    let custom = custom.iter().map(|name| format!("*{name}"));
    added.chain(removed).chain(custom).collect::<Vec<_>>().join(",")
}

/// The peers with their published plugins. The list of a peer that has just started may be missing.
pub struct PeerPluginLists<'a>(Vec<(&'a Member, &'a str)>);

impl<'a> PeerPluginLists<'a> {
    pub fn new(view: &'a ClusterView, published: &'a BTreeMap<String, String>) -> Self {
        let list = |peer: &'a Member| {
            let of_base = (split_build(&peer.version).0 == BASE_VERSION).then_some("");
            Some((peer, of_base.or(published.get(&peer.node_id).map(String::as_str))?))
        };
        let peers = view.nodes.iter().filter(|node| node.node_id != view.me && node.state != MemberState::Left);
        Self(peers.filter_map(list).collect())
    }

    /// Returns the peers that do not run a plugin.
    pub fn lacking(&self, plugin: &str) -> Vec<&'a str> {
        if is_in_base(plugin) { self.with_entry('-', plugin, true) } else { self.with_entry('+', plugin, false) }
    }

    /// Returns the peers that are too old for a plugin which this release bundles. Not all that are `lacking` it: a
    /// node also runs the stored instances of a bundled plugin that its setting `plugins` leaves out.
    pub fn too_old_for(&self, bundled: &str) -> Vec<&'a str> {
        if is_in_base(bundled) {
            return Vec::new();
        }
        let older = self.0.iter().filter(|(peer, _)| release_numbers(&peer.version) < release_numbers(VERSION));
        Self(older.copied().collect()).lacking(bundled)
    }

    /// Returns the peers that have a custom plugin of this name, or those that have none.
    pub fn with_custom(&self, plugin: &str, has_it: bool) -> Vec<&'a str> {
        self.with_entry('*', plugin, has_it)
    }

    fn with_entry(&self, sign: char, plugin: &str, has_it: bool) -> Vec<&'a str> {
        let has = |list: &str| list.split(',').any(|entry| entry.strip_prefix(sign) == Some(plugin));
        self.0.iter().filter(|(_, list)| has(list) == has_it).map(|(peer, _)| peer.node_id.as_str()).collect()
    }
}

/// Returns the peers that reject hashed API keys, as a text; `None` if there are none.
pub fn lacking_hashes(cluster: &dyn Cluster) -> Option<String> {
    some_nodes(&PeerPluginLists::new(&cluster.view(), &cluster.published(KEY)).lacking(HASHED_KEYS))
}

/// Returns the peers that store blocks without enforcing them, as a text; `None` if there are none.
pub fn lacking_blocks(cluster: &dyn Cluster) -> Option<String> {
    some_nodes(&PeerPluginLists::new(&cluster.view(), &cluster.published(KEY)).lacking(BLOCKS))
}

/// Returns the first few nodes as a text; `None` if there are none.
pub fn some_nodes(nodes: &[&str]) -> Option<String> {
    let (named, others) = nodes.split_at(nodes.len().min(NAMED_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    (!named.is_empty()).then(|| format!("{}{more}", named.join(", ")))
}

/// Returns the numbers of a version such as `0.5.0+8cfb4549`, which sort as the releases do.
fn release_numbers(version: &str) -> Vec<u64> {
    version.split(['.', '-', '+']).take(3).map(|number| number.parse().unwrap_or_default()).collect()
}

fn is_in_base(plugin: &str) -> bool {
    BASE_PLUGINS.split(' ').any(|name| name == plugin)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::view::Reachability;

    const PLUGINS: [&str; 3] = ["acl", "cors", "new"];

    /// Returns a view with the peer `b`, and what that peer has published.
    fn with_peer(version: &str, published: Option<&str>) -> (ClusterView, BTreeMap<String, String>) {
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
        let view = ClusterView {
            cluster_id: String::new(),
            me: "a".to_owned(),
            vector: tidegate_proto::VersionVector::default(),
            converged: true,
            nodes: vec![peer],
        };
        (view, published.map(|value| ("b".to_owned(), value.to_owned())).into_iter().collect())
    }

    /// Returns which of `PLUGINS` a peer lacks, and which it has as custom ones.
    fn of_peer(version: &str, published: Option<&str>) -> [Vec<&'static str>; 2] {
        let (view, published) = with_peer(version, published);
        let lists = PeerPluginLists::new(&view, &published);
        let plugins = PLUGINS.into_iter();
        [
            plugins.clone().filter(|plugin| lists.lacking(plugin) == ["b"]).collect(),
            plugins.filter(|plugin| lists.with_custom(plugin, true) == ["b"]).collect(),
        ]
    }

    #[test]
    fn a_peer_lacks_what_its_list_or_its_version_lacks() {
        assert_eq!(of_peer("0.2.0", Some(&published_form(&["acl", "new"], &["acl"]))), [["cors"], ["acl"]]);
        assert_eq!(of_peer("0.2.0", Some("")), [vec!["new"], vec![]]);
        assert_eq!(of_peer("0.1.0", None), [vec!["new"], vec![]]);
        assert!(of_peer("0.2.0+0b5d4c58", None).concat().is_empty());
    }

    #[test]
    fn only_an_earlier_release_is_too_old_for_a_bundled_plugin() {
        for (version, list, expected) in [
            ("0.1.0", None, &["new"][..]),
            ("0.4.0+0b5d4c58", Some("-cors,+other"), &["new"]),
            ("0.4.0", Some("+new"), &[]),
            ("0.4.0", None, &[]),
            (VERSION, Some("-cors"), &[]),
            ("0.100.0", Some(""), &[]),
        ] {
            let (view, published) = with_peer(version, list);
            let lists = PeerPluginLists::new(&view, &published);
            let found = Vec::from_iter(PLUGINS.into_iter().filter(|plugin| lists.too_old_for(plugin) == ["b"]));
            assert_eq!(found, expected, "{version} {list:?}");
        }
    }

    #[test]
    fn the_plugins_of_the_base_version_take_no_room() {
        let names: Vec<&str> = BASE_PLUGINS.split(' ').collect();
        assert_eq!((names.len(), published_form(&names, &[])), (36, String::new()));
    }

    #[test]
    fn a_text_names_few_nodes() {
        assert_eq!(some_nodes(&[]), None);
        assert_eq!(some_nodes(&["a", "b", "c", "d", "e"]).as_deref(), Some("a, b, c and 2 more"));
    }
}
