//! Seeds: configured addresses at which a node finds its first peers.
//!
//! Host names are resolved repeatedly, and their addresses are dialled, a few at a time. The peers found in this way
//! provide the addresses of all others through gossip.
//!
//! The seeds of chitchat are not used, because it resolves them only once a minute, which is too slow for nodes that
//! start at the same time.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use tidegate_core::listen::resolver;

/// Interval between two DNS lookups while fewer than `PEERS_SUFFICIENT` peers are alive.
const FEW_PEERS_LOOKUP_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between two DNS lookups, and between two attempts to dial the seeds, while enough peers are alive.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between two attempts to dial the seeds while no peer is alive.
const NO_PEERS_DIAL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between two attempts to dial the seeds while fewer than `PEERS_SUFFICIENT` peers are alive.
const FEW_PEERS_DIAL_INTERVAL: Duration = Duration::from_secs(5);
/// Number of alive peers with which gossip reliably finds all others.
const PEERS_SUFFICIENT: usize = 2;
/// Maximum time for a DNS lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of seed addresses. Further ones are ignored.
const ADDRESSES_MAX: usize = 1024;
/// Maximum number of addresses that are dialled at the same time. A name can have the addresses of all nodes, and the
/// first peers provide the others.
const DIALS_MAX: usize = 3;

/// Seeds of this node, and the times at which they are resolved and dialled next. Times are durations since the start
/// of the node.
pub struct Seeds {
    /// Configured seeds, `HOST:PORT` or `[IPV6]:PORT`.
    names: Vec<String>,
    own_addresses: BTreeSet<SocketAddr>,
    /// Resolved addresses of the seeds.
    addresses: BTreeSet<SocketAddr>,
    /// The last dialled address. The next ones follow in order, beginning with the successors of this node's own
    /// address. So the nodes dial different peers, and nodes that know all addresses form one ring.
    last_dialled: Option<SocketAddr>,
    next_lookup: Duration,
    next_dial: Duration,
}

impl Seeds {
    /// `own_addresses` are those of this node, which it does not dial.
    pub fn new(names: Vec<String>, own_addresses: BTreeSet<SocketAddr>) -> Self {
        Self {
            names,
            last_dialled: own_addresses.first().copied(),
            own_addresses,
            addresses: BTreeSet::new(),
            next_lookup: Duration::ZERO,
            next_dial: Duration::ZERO,
        }
    }

    /// Returns the configured seeds if a DNS lookup is due.
    pub fn due_to_look_up(&mut self, peers_alive: usize, now: Duration) -> Option<Vec<String>> {
        // After the loss of peers, the shorter interval applies immediately.
        let interval = if peers_alive < PEERS_SUFFICIENT { FEW_PEERS_LOOKUP_INTERVAL } else { LOOKUP_INTERVAL };
        self.next_lookup = self.next_lookup.min(now + interval);
        if self.names.is_empty() || now < self.next_lookup {
            return None;
        }
        self.next_lookup = now + interval;
        Some(self.names.clone())
    }

    /// Replaces the addresses with the result of a lookup. If the lookup found none, the old addresses are kept.
    pub fn set_addresses(&mut self, addresses: impl IntoIterator<Item = SocketAddr>) {
        let resolved: BTreeSet<_> =
            addresses.into_iter().filter(|address| !self.own_addresses.contains(address)).collect();
        if !resolved.is_empty() {
            self.addresses = resolved.into_iter().take(ADDRESSES_MAX).collect();
            self.next_dial = Duration::ZERO;
        }
    }

    /// Returns the addresses to dial now, without those in `connected`, at most `DIALS_MAX`.
    pub fn due_to_dial(&mut self, peers_alive: usize, connected: &[SocketAddr], now: Duration) -> Vec<SocketAddr> {
        let interval = match peers_alive {
            0 => NO_PEERS_DIAL_INTERVAL,
            alive if alive < PEERS_SUFFICIENT => FEW_PEERS_DIAL_INTERVAL,
            _ => LOOKUP_INTERVAL,
        };
        self.next_dial = self.next_dial.min(now + interval);
        if now < self.next_dial {
            return Vec::new();
        }
        self.next_dial = now + interval;
        let last = self.last_dialled;
        let (before, after): (Vec<SocketAddr>, _) = self.addresses.iter().partition(|address| Some(**address) <= last);
        let in_order = after.into_iter().chain(before).filter(|address| !connected.contains(address));
        let due: Vec<SocketAddr> = in_order.take(DIALS_MAX).collect();
        self.last_dialled = due.last().copied().or(last);
        due
    }
}

/// Resolves all names and returns all their addresses. Failed lookups are logged.
pub async fn look_up(names: Vec<String>) -> Vec<SocketAddr> {
    let each = names.into_iter().map(|name| async move {
        match tokio::time::timeout(LOOKUP_TIMEOUT, addresses(&name)).await {
            Ok(Ok(found)) => found,
            Ok(Err(error)) => {
                tracing::debug!(seed = name, %error, "cannot resolve cluster seed");
                Vec::new()
            }
            Err(_) => {
                tracing::debug!(seed = name, "cannot resolve cluster seed: timeout");
                Vec::new()
            }
        }
    });
    futures_util::future::join_all(each).await.concat()
}

/// Resolves `HOST:PORT` or `[IPV6]:PORT`.
async fn addresses(seed: &str) -> Result<Vec<SocketAddr>, String> {
    let parts =
        seed.rsplit_once(':').and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)));
    let (host, port) = parts.ok_or("expected HOST:PORT")?;
    resolver::addresses(host, port).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    const fn at(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn seeds() -> Seeds {
        Seeds::new(vec!["gate.internal:8005".to_owned()], BTreeSet::from([address(1)]))
    }

    #[test]
    fn lookups_are_more_frequent_with_few_peers() {
        let mut seeds = seeds();
        let mut lookups = Vec::new();
        for ms in (0..12_000).step_by(100) {
            if seeds.due_to_look_up(1, at(ms)).is_some() {
                lookups.push(ms);
            }
        }
        assert_eq!(lookups, [0, 5_000, 10_000]);
        assert!(seeds.due_to_look_up(2, at(15_000)).is_some());
        assert!(seeds.due_to_look_up(2, at(60_000)).is_none());
        assert!(seeds.due_to_look_up(1, at(60_000)).is_none());
        assert!(seeds.due_to_look_up(1, at(65_000)).is_some(), "the shorter interval applies after the loss of a peer");
    }

    #[test]
    fn own_and_connected_addresses_are_not_dialled() {
        let mut seeds = seeds();
        seeds.set_addresses([address(1), address(2), address(3)]);
        assert_eq!(seeds.due_to_dial(0, &[], at(0)), [address(2), address(3)]);
        assert!(seeds.due_to_dial(0, &[], at(499)).is_empty());
        assert_eq!(seeds.due_to_dial(0, &[address(2)], at(500)), [address(3)]);
        assert!(seeds.due_to_dial(1, &[address(2)], at(999)).is_empty());
    }

    #[test]
    fn nodes_that_know_all_addresses_dial_their_successors_in_turn() {
        let mut seeds = Seeds::new(Vec::new(), BTreeSet::from([address(5)]));
        seeds.set_addresses((1..=8).map(address));
        assert_eq!(seeds.due_to_dial(0, &[], at(0)), [address(6), address(7), address(8)]);
        assert_eq!(seeds.due_to_dial(0, &[], at(500)), [address(1), address(2), address(3)]);
        assert_eq!(seeds.due_to_dial(0, &[], at(1_000)), [address(4), address(6), address(7)]);
    }

    #[test]
    fn addresses_are_kept_when_a_lookup_finds_none() {
        let mut seeds = seeds();
        seeds.set_addresses([address(2)]);
        seeds.set_addresses([]);
        seeds.set_addresses([address(1)]);
        assert_eq!(seeds.due_to_dial(0, &[], at(0)), [address(2)]);
    }

    #[tokio::test]
    async fn ip_addresses_need_no_dns() {
        assert_eq!(look_up(vec!["127.0.0.1:5".to_owned(), "[::1]:6".to_owned()]).await.len(), 2);
    }
}
