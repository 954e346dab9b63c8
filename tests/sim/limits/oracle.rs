//! The oracle of the simulation: records all decisions and checks what nodes report about them.
//!
//! The true count of each key and window is a `crdts::GCounter` with one actor per process. Each slot that a node sends
//! is checked: a process's own slot never decreases, and no slot exceeds the requests that its process admitted in that
//! window. The usage returned to clients never falls within a window. With `TrafficRun::keep_mirrors`, the oracle
//! also merges all slots that each process receives into a second counter, for comparison.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crdts::{CmRDT, Dot, GCounter};

/// Encoded size of one slot in bytes: key, demand and count.
const SLOT_LEN: u64 = 12;

/// A process, identified by the index of its node and its incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Actor {
    pub node: u16,
    pub incarnation: u64,
}

/// A counter: index of its key in the simulation, and number of its window.
pub type CounterWindow = (u16, u32);

/// Decisions in one window of one key.
#[derive(Debug, Default)]
pub struct WindowTotals {
    /// Number of admitted requests by process.
    pub truth: GCounter<Actor>,
    /// Processes that have admitted requests.
    pub actors: BTreeSet<Actor>,
    /// Number of requests in this window by the true clock.
    pub offered: u64,
    pub admitted: u64,
    pub refused: u64,
    /// Time at which the limit was reached.
    pub limit_reached_us: Option<u64>,
    /// Number of requests above the limit that each node has admitted, by node index.
    pub admitted_after_limit: BTreeMap<u16, u64>,
    /// Admitted requests of crashed processes that were not sent to all peers.
    pub unsent: u64,
}

/// A decision about one request.
#[derive(Clone, Copy, Debug)]
pub struct Decision {
    pub actor: Actor,
    pub key: u16,
    /// Number of the window by the node's clock.
    pub window: u32,
    /// Number of the window by the true clock.
    pub true_window: u32,
    pub admitted: bool,
    /// Number of requests admitted earlier in this window, as the node reports it in response headers.
    pub usage: u64,
    pub limit: u64,
    pub now_us: u64,
}

/// The last usage that a process returned to clients for a key.
#[derive(Clone, Copy, Debug)]
struct LastUsage {
    window: u32,
    usage: u64,
    /// Whether the process has rejected a request in this window. From then on it reports the usage of a full window.
    refused: bool,
}

#[derive(Default)]
pub struct LimitsOracle {
    pub totals_by_window: HashMap<CounterWindow, WindowTotals>,
    pub decisions: u64,
    /// Number of decisions in another window than the true one.
    pub wrong_window_decisions: u64,
    /// Last sent value of each process's own slots.
    last_sent: HashMap<(Actor, CounterWindow), u64>,
    /// Last value of each process's own slots that was sent to all its peers.
    sent_to_all: HashMap<(Actor, CounterWindow), u64>,
    last_usages: HashMap<(Actor, u16), LastUsage>,
    /// For each process and window, all slots that the process has received, merged.
    mirrors: HashMap<(Actor, CounterWindow), GCounter<Actor>>,
}

impl LimitsOracle {
    /// Records a decision, and checks the usage that the node reports with it.
    pub fn decided(&mut self, decision: &Decision) {
        let Decision { actor, key, window, true_window, admitted, usage, .. } = *decision;
        self.decisions += 1;
        self.wrong_window_decisions += u64::from(window != true_window);
        self.totals_by_window.entry((key, true_window)).or_default().offered += 1;
        let last = self.last_usages.entry((actor, key)).or_insert(LastUsage { window, usage: 0, refused: false });
        if last.window != window {
            *last = LastUsage { window, usage: 0, refused: false };
        }
        assert!(
            usage >= last.usage,
            "{actor:?} returned a usage of {} and then of {usage} in window {window} of key {key}",
            last.usage
        );
        last.usage = usage;
        last.refused |= !admitted;
        let refused = last.refused;
        let totals = self.totals_by_window.entry((key, window)).or_default();
        if !admitted {
            totals.refused += 1;
            return;
        }
        assert!(
            refused || usage <= totals.admitted,
            "{actor:?} returned a usage of {usage} in window {window} of key {key}, but {} requests were admitted",
            totals.admitted
        );
        let dot = totals.truth.inc(actor);
        if dot.counter == 1 {
            totals.actors.insert(actor);
        }
        totals.truth.apply(dot);
        totals.admitted += 1;
        if totals.admitted == decision.limit {
            totals.limit_reached_us = Some(decision.now_us);
        }
        if totals.admitted > decision.limit {
            *totals.admitted_after_limit.entry(actor.node).or_default() += 1;
        }
    }

    /// Records the decision about a request that has waited beyond the end of its window. No slot counts it.
    pub fn decided_overdue(&mut self, counter_window: CounterWindow, admitted: bool) {
        self.decisions += 1;
        let totals = self.totals_by_window.entry(counter_window).or_default();
        totals.offered += 1;
        totals.admitted += u64::from(admitted);
        totals.refused += u64::from(!admitted);
    }

    /// Returns the number of requests that `actor` has admitted in a window.
    pub fn slot(&self, actor: Actor, counter_window: CounterWindow) -> u64 {
        self.totals_by_window.get(&counter_window).map_or(0, |totals| totals.truth.inc(actor).counter - 1)
    }

    pub fn admitted(&self, counter_window: CounterWindow) -> u64 {
        self.totals_by_window.get(&counter_window).map_or(0, |totals| totals.admitted)
    }

    /// Returns the minimum count that all nodes must have: all admitted requests, except slots of at most `withheld`
    /// and the requests of crashed processes that were not sent to all peers.
    pub fn minimum_count(&self, counter_window: CounterWindow, withheld: u64) -> u64 {
        let Some(totals) = self.totals_by_window.get(&counter_window) else { return 0 };
        let small: u64 =
            totals.actors.iter().map(|actor| self.slot(*actor, counter_window)).filter(|slot| *slot <= withheld).sum();
        totals.admitted - small.min(totals.admitted) - totals.unsent.min(totals.admitted - small)
    }

    /// Returns the encoded size of all slots in a window, in bytes.
    pub fn state_len(&self, window: u32) -> u64 {
        let totals_by_window = self.totals_by_window.iter().filter(|((_, of), _)| *of == window);
        totals_by_window.map(|(_, totals)| totals.actors.len() as u64 * SLOT_LEN).sum()
    }

    /// Checks a slot of `actor` that `sender` sends. `to_all`: the frame goes to all peers.
    pub fn sent(&mut self, sender: Actor, actor: Actor, counter_window: CounterWindow, count: u64, to_all: bool) {
        let truth = self.slot(actor, counter_window);
        assert!(
            count <= truth,
            "{sender:?} sends a count of {count} for {actor:?} at {counter_window:?}, but {truth} requests were admitted"
        );
        if sender == actor {
            let before = self.last_sent.insert((actor, counter_window), count).unwrap_or(0);
            assert!(count >= before, "{actor:?} sent a count of {before} and then of {count} at {counter_window:?}");
            if to_all {
                self.sent_to_all.insert((actor, counter_window), count);
            }
        }
    }

    /// Records that `receiver` has received a slot of `actor`.
    pub fn received(&mut self, receiver: Actor, actor: Actor, counter_window: CounterWindow, count: u64) {
        self.mirrors.entry((receiver, counter_window)).or_default().apply(Dot::new(actor, count));
    }

    /// Returns the sum of all slots that `receiver` has received, without its own.
    pub fn mirror(&self, receiver: Actor, counter_window: CounterWindow) -> Option<u64> {
        let mirror = self.mirrors.get(&(receiver, counter_window))?;
        let own = mirror.inc(receiver).counter - 1;
        Some(u64::try_from(mirror.read()).expect("a sum that fits") - own)
    }

    /// Records a crash. The requests that the process had admitted and not sent to all peers may be missing on some
    /// nodes.
    pub fn crashed(&mut self, actor: Actor) {
        for (counter_window, totals) in &mut self.totals_by_window {
            let slot = totals.truth.inc(actor).counter - 1;
            let sent = self.sent_to_all.get(&(actor, *counter_window)).copied().unwrap_or(0);
            totals.unsent += slot - sent.min(slot);
        }
    }

    /// Returns all windows of a key in order.
    pub fn windows(&self, key: u16) -> Vec<(u32, &WindowTotals)> {
        let mut windows: Vec<_> = self
            .totals_by_window
            .iter()
            .filter(|((of, _), _)| *of == key)
            .map(|((_, window), totals)| (*window, totals))
            .collect();
        windows.sort_by_key(|(window, _)| *window);
        windows
    }
}
