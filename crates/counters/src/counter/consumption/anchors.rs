//! Finds the current billing period of a consumer whose billing date has changed.
//!
//! An *anchor* is the date on which a consumer's billing periods begin: its creation time, or its tag `billing-day`. A
//! running period keeps the anchor that it began with. So the first period after a change is only the rest of a window
//! of the new anchor.
//!
//! A store keeps the replaced anchors as entities. Nodes without a store merge an `AnchorLog` of *sightings*: the times
//! at which a node first loaded each anchor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::counter::calendar::AnyWindow;

/// Maximum number of anchors of one consumer in a log; the oldest is dropped.
const SIGHTINGS_MAX: usize = 256;

/// The last version number given to any `EarlierAnchors` in this process, so that no two share a version.
static LAST_VERSION: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BillingAnchor {
    /// The consumer's `created_at`.
    pub created_s: Option<i64>,
    /// The number in the consumer's tag `billing-day`.
    pub day: Option<u8>,
}

/// By consumer: anchors with the Unix time in seconds at which each was replaced, the oldest first.
pub(crate) type ReplacedAnchors = BTreeMap<Uuid, Vec<(u64, BillingAnchor)>>;
/// By consumer: anchors with the Unix time in seconds at which a node first loaded each, the oldest first.
pub type AnchorSightings = BTreeMap<Uuid, Vec<(u64, BillingAnchor)>>;

/// The earlier billing dates (anchors) of consumers, which requests read without a lock.
#[derive(Default)]
pub struct EarlierAnchors {
    replaced: ArcSwap<ReplacedAnchors>,
    version: AtomicU64,
}

/// A billing period. It ends with `window`, but begins later than `window` if the billing date has just changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunningPeriod {
    pub start_s: u64,
    pub window: AnyWindow,
}

/// The history of each consumer's billing date (anchor), merged from the declarative configurations of all nodes.
#[derive(Default)]
pub struct AnchorLog {
    sightings: AnchorSightings,
    /// Whether `sightings` has exactly the consumers of this node's configuration.
    is_loaded: bool,
}

impl EarlierAnchors {
    pub fn set(&self, replaced: ReplacedAnchors) {
        if **self.replaced.load() != replaced {
            self.replaced.store(Arc::new(replaced));
            self.version.store(LAST_VERSION.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Release);
        }
    }

    /// Returns a number that changes whenever `set` changes the anchors. To cache a period, read it before calling
    /// `running`.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns the billing period of a consumer at `now_s`. `present` is the consumer's current anchor, and `window_at`
    /// returns the window that an anchor gives at a Unix time in seconds.
    pub fn running(
        &self,
        (consumer, present): (Uuid, BillingAnchor),
        now_s: u64,
        window_at: impl Fn(BillingAnchor, u64) -> AnyWindow,
    ) -> RunningPeriod {
        let all = self.replaced.load();
        let mut in_force = present;
        // End of the last period that began under one of the anchors visited so far.
        let mut from_s = 0;
        for &(until_s, anchor) in all.get(&consumer).into_iter().flatten() {
            if until_s < from_s {
                continue;
            }
            let end_s = window_at(anchor, until_s.min(now_s)).end_s();
            if now_s < end_s {
                in_force = anchor;
                break;
            }
            from_s = end_s;
        }

        let window = window_at(in_force, now_s);
        RunningPeriod { start_s: window.start_s().max(from_s), window }
    }
}

impl AnchorLog {
    /// Records the consumers of a configuration that this node loads at `now_s`, and drops all others.
    pub fn load(&mut self, consumers: impl Iterator<Item = (Uuid, BillingAnchor)>, now_s: u64) {
        let mut earlier = std::mem::take(&mut self.sightings);
        for (id, anchor) in consumers {
            let mut list = earlier.remove(&id).unwrap_or_default();
            let since_s = list.last().map_or(now_s, |(last_s, _)| now_s.max(last_s.saturating_add(1)));
            list.push((since_s, anchor));
            compact(&mut list);
            self.sightings.insert(id, list);
        }
        self.is_loaded = true;
    }

    /// Merges the anchor history from a peer or a file. After `load`, consumers that this node lacks are ignored.
    pub fn merge(&mut self, other: AnchorSightings) {
        for (id, sightings) in other {
            if !self.is_loaded || self.sightings.contains_key(&id) {
                let list = self.sightings.entry(id).or_default();
                list.extend(sightings);
                list.sort_unstable();
                compact(list);
            }
        }
    }

    pub fn sightings(&self) -> &AnchorSightings {
        &self.sightings
    }

    pub fn replaced(&self) -> ReplacedAnchors {
        let changed = self.sightings.iter().filter(|(_, list)| list.len() > 1);
        changed.map(|(id, list)| (*id, list.windows(2).map(|pair| (pair[1].0, pair[0].1)).collect())).collect()
    }
}

fn compact(sightings: &mut Vec<(u64, BillingAnchor)>) {
    sightings.dedup_by_key(|(_, anchor)| *anchor);
    sightings.drain(..sightings.len().saturating_sub(SIGHTINGS_MAX));
    sightings.shrink_to_fit();
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::counter::{AnyPeriod, Period};

    #[test]
    fn a_saved_log_is_read() {
        let mut log = AnchorLog::default();
        log.merge(serde_json::from_str(include_str!("../../../../../tests/releases/billing-anchors-1.json")).unwrap());
        let anchor = BillingAnchor { created_s: Some(1), day: Some(5) };
        assert_eq!(log.replaced()[&Uuid::from_u128(7)], [(1_800_086_400, anchor)]);
    }

    proptest! {
        /// Each day may bring a new billing day, on the same node or on a new one that replaces it.
        #[test]
        fn a_period_keeps_its_bounds_and_the_next_begins_at_its_end(
            days in prop::collection::vec(prop::option::weighted(0.08, (1_u8..=31, any::<bool>())), 200),
            offset_s in prop::sample::select(vec![0, 19_800, -28_800]),
            time_s in prop::sample::select(vec![0, 28_800, 86_399]),
        ) {
            let window_at = |anchor: BillingAnchor, at_s| {
                let period = AnyPeriod::from(Period::Month).beginning_on(1, anchor.day.unwrap());
                AnyWindow::at(period.in_zone(at_s, |_| offset_s), at_s)
            };
            let mut now_s = 20_800 * 86_400 + time_s;
            let mut consumer = (Uuid::nil(), BillingAnchor { created_s: None, day: Some(5) });
            let mut log = AnchorLog::default();
            log.load([consumer].into_iter(), now_s);
            let anchors = EarlierAnchors::default();
            let mut seen = vec![(now_s, anchors.running(consumer, now_s, window_at))];

            for change in days {
                now_s += 86_400;
                let mut expected = seen.last().unwrap().1;
                if expected.window.end_s() <= now_s {
                    expected = RunningPeriod { start_s: expected.window.end_s(), window: window_at(consumer.1, now_s) };
                }
                seen.push((now_s, expected));

                if let Some((day, is_new_node)) = change {
                    consumer.1.day = Some(day);
                    let peer = if is_new_node { std::mem::take(&mut log) } else { AnchorLog::default() };
                    log.load([consumer].into_iter(), now_s);
                    log.merge(peer.sightings);
                    anchors.set(log.replaced());
                }
                prop_assert_eq!(anchors.running(consumer, now_s, window_at), expected);
            }
            for (at_s, period) in seen {
                prop_assert_eq!(anchors.running(consumer, at_s, window_at), period, "the past has changed");
            }
        }
    }
}
