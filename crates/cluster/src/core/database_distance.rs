//! Decides from the distances of the nodes to the database which of them keep connections to it, and through which node
//! a write is fastest.
//!
//! Nodes may disagree for a moment, because distances arrive by gossip. That costs connections or time, never
//! correctness: any node can read and write by itself.

use std::time::Duration;

/// Number of nodes that keep connections and poll often. The others receive changes from these.
const KEEPERS: usize = 3;

/// Round trips of a write on an open connection.
const WRITE_ROUND_TRIPS: u32 = 3;

/// Differences below this are noise.
const NOISE: Duration = Duration::from_millis(10);

/// A node that reaches the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub node_id: String,
    /// Round trip to the database, as the node has published it.
    pub to_database: Duration,
    /// Round trip from this node; `None` for this node itself, and for a peer that cannot be asked.
    pub from_here: Option<Duration>,
}

/// Returns the distance that a node publishes next. It follows only large changes, since each is copied to all nodes.
pub fn to_publish(published: Option<Duration>, measured: Duration) -> Duration {
    let is_close = |published: &Duration| published.abs_diff(measured) < NOISE.max(*published / 4);
    published.filter(is_close).unwrap_or(Duration::from_millis(u64::try_from(measured.as_millis()).unwrap_or(0)))
}

/// Returns the nodes that keep connections. Among equally near nodes, these are the ones with the lowest ids.
pub fn keepers(mut candidates: Vec<Candidate>) -> Vec<Candidate> {
    candidates.sort_by_cached_key(|node| (node.to_database.as_millis() / NOISE.as_millis(), node.node_id.clone()));
    candidates.truncate(KEEPERS);
    candidates
}

/// Returns the keeper through which the node `me` should write; `None` if it is faster by itself. `own`: its round trip
/// to the database, `None` if it does not reach it.
///
/// A node that is no keeper always writes through one. It would need nine round trips for a new connection, and the
/// keepers are nearer than it. Round trips to peers look longer on a busy machine, when connections are scarcest.
pub fn route<'a>(keepers: &'a [Candidate], me: &str, own: Option<Duration>) -> Option<&'a Candidate> {
    let through = |peer: &'a Candidate| Some((peer.from_here? + peer.to_database * WRITE_ROUND_TRIPS, peer));
    let (time, peer) = keepers.iter().filter_map(through).min_by_key(|(time, _)| *time)?;
    let direct = own.filter(|_| keepers.iter().any(|keeper| keeper.node_id == me));
    direct.is_none_or(|own| time + NOISE < own * WRITE_ROUND_TRIPS).then_some(peer)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Returns the keepers among nodes with a name, a distance to the database, and a distance from the node `me`.
    fn keepers_of(nodes: &[(&str, u64, u64)]) -> Vec<Candidate> {
        let candidate = |&(name, to_database, from_here): &(&str, u64, u64)| Candidate {
            node_id: name.to_owned(),
            to_database: ms(to_database),
            from_here: (name != "me").then_some(ms(from_here)),
        };
        keepers(nodes.iter().map(candidate).collect())
    }

    #[test]
    fn the_three_nearest_nodes_keep_connections() {
        let keepers = keepers_of(&[("a", 280, 0), ("d", 1, 0), ("c", 7, 0), ("e", 0, 0), ("b", 12, 0), ("f", 2, 0)]);
        assert_eq!(keepers.iter().map(|node| node.node_id.as_str()).collect::<Vec<_>>(), ["c", "d", "e"]);
    }

    #[test]
    fn a_write_takes_the_fastest_way() {
        let near = [("fra", 1, 280), ("ams", 8, 270), ("cdg", 9, 290)];
        let beside = [("a", 0, 200), ("b", 0, 300), ("c", 0, 400)];
        for (nodes, own, expected) in [
            (&near[..], Some(280), Some("fra")),
            (&near[..], None, Some("fra")),
            (&[("fra", 1, 280), ("me", 280, 0)][..], Some(280), Some("fra")),
            (&[("syd", 280, 280), ("me", 1, 0)][..], Some(1), None),
            (&[("syd", 280, 1), ("me", 280, 0)][..], Some(280), None),
            (&[("a", 0, 1), ("me", 1, 0)][..], Some(1), None),
            (&beside[..], Some(0), Some("a")),
            (&[][..], None, None),
        ] {
            let keepers = keepers_of(nodes);
            let peer = route(&keepers, "me", own.map(ms)).map(|peer| peer.node_id.as_str());
            assert_eq!(peer, expected, "{nodes:?} {own:?}");
        }
    }

    #[test]
    fn small_changes_of_the_distance_are_not_published() {
        for (published, measured, expected) in
            [(None, 3, 3), (Some(3), 11, 3), (Some(3), 14, 14), (Some(280), 330, 280), (Some(280), 100, 100)]
        {
            assert_eq!(to_publish(published.map(ms), ms(measured)), ms(expected));
        }
    }
}
