//! The reference for sliding windows: one central counter that decides the same requests with the same formula.

use std::collections::BTreeMap;

use tidegate_limits::counter::{AnyPeriod, Window, WindowCounts};

/// Number of turns that refused requests can get on each node, before they have the penalty.
const TURNS: u64 = 64;

/// The central counter of one key, and what the cluster decided beside it.
#[derive(Debug)]
pub struct CentralCounter {
    pub has_penalty: bool,
    length_ms: u64,
    /// By the number of the window.
    pub windows: BTreeMap<u64, CentralWindow>,
    /// By the node.
    queues: BTreeMap<usize, TurnQueue>,
}

/// The turns that one node has given to refused requests. Times are in µs.
#[derive(Debug, Default)]
struct TurnQueue {
    last_us: u64,
    /// The time at which the limit has room, as of the last refusal.
    room_us: u64,
    is_full: bool,
}

impl TurnQueue {
    /// Returns whether a refused request gets a turn.
    fn join(&mut self, now_us: u64, room_us: u64, pace_us: u64) -> bool {
        if now_us < self.room_us {
            // Penalties at other nodes postpone the room, and all turns with it.
            self.last_us += room_us.saturating_sub(self.room_us);
        } else if self.is_full {
            *self = Self::default();
        }
        self.room_us = room_us;
        self.last_us = room_us.max(self.last_us + pace_us);
        self.is_full |= self.last_us >= room_us + TURNS * pace_us;
        !self.is_full
    }
}

/// The requests of one window, by the true clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct CentralWindow {
    /// The count of the central counter, with the penalty.
    count: u64,
    pub admitted: u64,
    pub admitted_by_cluster: u64,
}

impl CentralCounter {
    pub fn new(length_s: u64, has_penalty: bool) -> Self {
        Self { has_penalty, length_ms: length_s * 1_000, windows: BTreeMap::new(), queues: BTreeMap::new() }
    }

    /// Decides a request that a node of the cluster has decided too.
    pub fn decide(&mut self, node: usize, limit: u64, unix_ms: u64, is_admitted_by_cluster: bool) {
        let (number, left_ms) = (unix_ms / self.length_ms, self.length_ms - unix_ms % self.length_ms);
        let previous = self.windows.get(&(number - 1)).map_or(0, |window| window.count);
        let window = self.windows.entry(number).or_default();
        let is_admitted = (window.count + 1) * self.length_ms + previous * left_ms <= limit * self.length_ms;

        let period = AnyPeriod::sliding(self.length_ms / 1_000).unwrap();
        let counts = WindowCounts {
            window: Window::at(period, unix_ms / 1_000),
            current: window.count,
            previous,
            at_ms: unix_ms,
        };
        let room_us = (unix_ms + counts.wait_ms(limit)) * 1_000;
        let pace_us = self.length_ms * 1_000 / limit.max(TURNS / 2);
        let gets_turn = !is_admitted && self.queues.entry(node).or_default().join(unix_ms * 1_000, room_us, pace_us);

        window.count += u64::from(is_admitted || self.has_penalty && !gets_turn);
        window.admitted += u64::from(is_admitted);
        window.admitted_by_cluster += u64::from(is_admitted_by_cluster);
    }
}
