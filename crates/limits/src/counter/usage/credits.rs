//! Credits and resets: amounts that an operator gives back to one counter in one window.
//!
//! A count is never lowered, because peers keep the highest one. The credits of a window are a second total, by which
//! the limit is raised. They form a set that only grows until the window ends, so nodes may receive them in any order
//! and several times. Credits add up. Of several resets the greatest counts, so two at the same time act as one.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use foldhash::fast::FixedState;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use uuid::Uuid;

use crate::counter::calendar::AnyWindow;
use crate::counter::keys::key_of;
use crate::counter::sliding::WindowCounts;
use crate::lock::Lock;

/// Maximum number of credits and resets in current windows.
pub const CREDITS_MAX: usize = 100_000;

/// One credit or reset, with the members of an entity of the kind `limit_credits`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credit {
    pub id: Uuid,
    /// Key of the counter, in hexadecimal digits.
    pub counter: String,
    /// Start of the window in Unix seconds.
    pub window_start: u64,
    /// Unix time in seconds from which no decision needs the window.
    pub until: u64,
    pub amount: u64,
    pub is_reset: bool,
    /// The only node for which a reset applies, because each node has a count of its own.
    pub node: Option<String>,
}

/// The credits and resets of one window of one counter.
#[derive(Clone, Debug, Default)]
pub struct WindowCredit {
    /// Sum of the credits, without resets.
    pub granted: u64,
    /// The greatest reset for all nodes.
    reset: u64,
    /// The greatest reset for each single node.
    node_resets: BTreeMap<String, u64>,
    /// The total on this node.
    here: u64,
}

/// All credits that a node has received.
#[derive(Default)]
pub struct Credits {
    by_id: Mutex<BTreeMap<Uuid, Credit>>,
    /// By key of the counter and start of the window. Requests read this copy without a lock.
    totals: ArcSwap<HashMap<(u64, u64), WindowCredit, FixedState>>,
    exist: AtomicBool,
    changed: Notify,
}

impl Credit {
    /// Returns a credit, with a new id, for a window of the counter with this key.
    pub fn new(key: u64, window: AnyWindow, amount: u64) -> Self {
        Self {
            id: Uuid::new_v4(),
            counter: format!("{key:016x}"),
            window_start: window.start_s(),
            until: window.end_s() + window.period.grace_s(),
            amount,
            is_reset: false,
            node: None,
        }
    }

    fn key(&self) -> Option<u64> {
        u64::from_str_radix(&self.counter, 16).ok().filter(|_| self.counter.len() == 16)
    }
}

impl WindowCredit {
    /// Returns the amount by which the limit is raised on a node; with `None`, on every node.
    pub fn on_node(&self, node_id: Option<&str>) -> u64 {
        let node_reset = node_id.and_then(|node_id| self.node_resets.get(node_id)).copied();
        self.granted.saturating_add(self.reset.max(node_reset.unwrap_or(0)))
    }

    fn add(&mut self, credit: &Credit) {
        if !credit.is_reset {
            self.granted = self.granted.saturating_add(credit.amount);
            return;
        }
        let reset = match &credit.node {
            Some(node) => self.node_resets.entry(node.clone()).or_default(),
            None => &mut self.reset,
        };
        *reset = credit.amount.max(*reset);
    }
}

impl Credits {
    /// Adds the credits that are new, up to `CREDITS_MAX` in all, and drops expired ones. `node_id` is this node's.
    pub fn merge(&self, credits: impl IntoIterator<Item = Credit>, node_id: &str, now_s: u64) {
        let mut by_id = self.by_id.locked();
        let before = by_id.len();
        by_id.retain(|_, credit| credit.until > now_s);
        let kept = by_id.len();
        for credit in credits {
            if credit.until > now_s && credit.key().is_some() && by_id.len() < CREDITS_MAX {
                by_id.entry(credit.id).or_insert(credit);
            }
        }
        if before == kept && kept == by_id.len() {
            return;
        }
        let mut totals = HashMap::<_, WindowCredit, FixedState>::default();
        for credit in by_id.values() {
            totals.entry((credit.key().unwrap_or(0), credit.window_start)).or_default().add(credit);
        }
        totals.values_mut().for_each(|total| total.here = total.on_node(Some(node_id)));
        self.totals.store(Arc::new(totals));
        self.exist.store(!by_id.is_empty(), Ordering::Release);
        self.changed.notify_one();
    }

    /// Returns after the next change, or at once if there was one since the last call. For one task only.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Returns the resets for a node that may have continued the counts of others. Where it has no reset of its own, it
    /// gets the greatest one of the nodes that do not run, up to its count. `count` returns that, for the key of a
    /// counter and the start of a window.
    pub fn resets_to_take_over(
        &self,
        node_id: &str,
        runs: impl Fn(&str) -> bool,
        count: impl Fn(u64, u64) -> Option<u64>,
    ) -> Vec<Credit> {
        let (by_id, totals, mut resets) = (self.by_id.locked(), self.totals.load(), BTreeMap::<_, Credit>::new());
        for reset in by_id.values().filter(|credit| credit.node.as_deref().is_some_and(|node| !runs(node))) {
            let window = (reset.key().unwrap_or(0), reset.window_start);
            if totals.get(&window).is_some_and(|total| !total.node_resets.contains_key(node_id)) {
                let own = || Credit { id: Uuid::new_v4(), amount: 0, node: Some(node_id.to_owned()), ..reset.clone() };
                let own = resets.entry(window).or_insert_with(own);
                own.amount = own.amount.max(reset.amount.min(count(window.0, window.1).unwrap_or(0)));
            }
        }
        resets.into_values().collect()
    }

    /// Calls `read` with all credits by id.
    pub fn with_all<T>(&self, read: impl FnOnce(&BTreeMap<Uuid, Credit>) -> T) -> T {
        read(&self.by_id.locked())
    }

    /// Returns the credits of a window of the counter with this key.
    pub fn in_window(&self, key: u64, window: AnyWindow) -> WindowCredit {
        self.totals.load().get(&(key, window.start_s())).cloned().unwrap_or_default()
    }

    /// Whether any counter has a credit.
    #[inline]
    pub(crate) fn exist(&self) -> bool {
        self.exist.load(Ordering::Acquire)
    }

    /// Returns the credits of a subject on this node, in the form of counts. `at_ms` is cluster time.
    pub(crate) fn here(&self, subject: u64, window: AnyWindow, at_ms: u64) -> WindowCounts {
        let (totals, key) = (self.totals.load(), key_of(subject, window.period));
        let total = |window: AnyWindow| totals.get(&(key, window.start_s())).map_or(0, |total| total.here);
        let previous = if window.period.is_sliding() { total(window.previous()) } else { 0 };
        WindowCounts { window, current: total(window), previous, at_ms }
    }
}
