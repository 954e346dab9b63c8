//! Finds the *home* of a client in windows below 10 s: the one node at which it sends its bursts. In longer windows, all
//! counts reach the peers, and the home is where a client has its only counts (`confirmation`).
//!
//! A window of a few seconds can be used up before any report arrives, so a node normally admits only an even part of
//! the limit at once (`caps::BurstCap`). The home may admit the whole limit instead. Its peers, the *guests*, admit
//! only a few requests before they wait for reports. A client that then bursts at all nodes gets little more than its
//! limit, and loses its home.
//!
//! No message is needed. Each node draws the same conclusion from the counts that it receives anyway.

use tidegate_counters::burst::BurstRole;

use crate::counter::guest_cap;
use crate::sync::caps::even_part;
use crate::sync::conditions::Conditions;
use crate::sync::sources::SourceIndex;

/// Time in ms after a client's last burst for which the node that received it stays the client's home. Long enough for
/// a job that runs every two minutes.
const HOME_MS: u64 = 130_000;

/// A process that counts requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counting {
    Me,
    Peer(SourceIndex),
}

/// The home of one client, as this node infers it from the counts; `None` if the client has none.
#[derive(Debug, Default)]
pub(crate) struct Home(Option<Residence>);

#[derive(Clone, Copy, Debug)]
struct Residence {
    process: Counting,
    first_burst_ms: u64,
    last_burst_ms: u64,
}

impl Home {
    pub(crate) fn is_known(&self) -> bool {
        self.0.is_some()
    }

    /// Updates the client's home, and returns this node's role. `counts` has, for each process, the greater of its
    /// counts in the current and the previous window.
    pub(crate) fn update(
        &mut self,
        counts: impl Iterator<Item = (Counting, u64)>,
        limit: u64,
        conditions: &Conditions,
    ) -> BurstRole {
        let Conditions { now_ms, nodes, .. } = *conditions;
        let burst = even_part(limit, nodes);
        self.0.take_if(|home| now_ms > home.last_burst_ms + HOME_MS || burst >= limit);

        let mut busy = counts.filter(|(_, count)| burst < limit && *count >= guest_cap(limit, nodes));
        match (busy.next(), busy.next()) {
            (None, _) => {}
            (Some((process, count)), None) => {
                self.0.take_if(|home| home.process != process);
                if count >= burst {
                    let first_burst_ms = self.0.map_or(now_ms, |home| home.first_burst_ms);
                    self.0 = Some(Residence { process, first_burst_ms, last_burst_ms: now_ms });
                }
            }
            (Some(_), Some(_)) => self.0 = None,
        }

        match self.0 {
            Some(Residence { process: Counting::Peer(_), .. }) => BurstRole::Guest,
            // Become the home only a round trip after the first burst. By then, any peer that is busy too has reported
            // it.
            Some(home) if now_ms >= home.first_burst_ms + conditions.round_interval_ms() => BurstRole::Home,
            _ => BurstRole::Equal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step has a time in ms, the counts of this node and of two peers, and the expected role. The limit is 100.
    fn check(steps: &[(u64, [u64; 3], BurstRole)]) {
        let mut home = Home::default();
        for &(now_ms, counts, role) in steps {
            let conditions = Conditions { now_ms, nodes: 3, delay_ms: 100, releases_reserve: true, random: 0.5 };
            let counts = [Counting::Me, Counting::Peer(0), Counting::Peer(1)].into_iter().zip(counts);
            assert_eq!(home.update(counts, 100, &conditions), role, "at {now_ms} ms");
        }
    }

    #[test]
    fn a_burst_makes_a_home_after_one_round_trip_and_for_two_minutes() {
        let idle = [0; 3];
        check(&[
            (0, [34, 0, 0], BurstRole::Equal),
            (220, [80, 0, 0], BurstRole::Home),
            (120_000, idle, BurstRole::Home),
        ]);
        check(&[(0, [34, 0, 0], BurstRole::Equal), (131_000, idle, BurstRole::Equal)]);
        check(&[(0, [32, 0, 0], BurstRole::Equal), (1_000, idle, BurstRole::Equal)]);
    }

    #[test]
    fn stray_requests_leave_a_home_and_a_second_busy_node_ends_it() {
        check(&[
            (0, [80, 0, 0], BurstRole::Equal),
            (500, [80, 7, 1], BurstRole::Home),
            (600, [80, 8, 0], BurstRole::Equal),
        ]);
        check(&[
            (0, [0, 80, 0], BurstRole::Guest),
            (5_000, [1, 0, 0], BurstRole::Guest),
            (9_000, [8, 0, 0], BurstRole::Equal),
        ]);
    }

    #[test]
    fn the_home_follows_the_client() {
        check(&[
            (0, [0, 80, 0], BurstRole::Guest),
            (5_000, [80, 0, 0], BurstRole::Equal),
            (6_000, [0; 3], BurstRole::Home),
        ]);
    }
}
