//! The *anchors* from which the billing periods of consumers follow, and the period that runs after a change of one.
//!
//! A period follows the anchor that its consumer has when it begins. So the first period after a change is only the rest
//! of a window of the new anchor. Stores have the replaced anchors as entities; nodes without one merge an `AnchorLog`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::counter::calendar::AnyWindow;

/// Maximum number of anchors of one consumer in a log; the oldest is dropped.
const SIGHTINGS_MAX: usize = 256;

/// The last version that any `EarlierAnchors` of the process has got.
static LAST_VERSION: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BillingAnchor {
    /// The consumer's `created_at`.
    pub created_s: Option<i64>,
    /// The number in its tag `billing-day`.
    pub day: Option<u8>,
}

/// By consumer: anchors with the Unix time in seconds at which each was replaced, the oldest first.
pub(crate) type ReplacedAnchors = BTreeMap<Uuid, Vec<(u64, BillingAnchor)>>;
/// By consumer: anchors with the Unix time in seconds at which a node first loaded each, the oldest first.
pub type AnchorSightings = BTreeMap<Uuid, Vec<(u64, BillingAnchor)>>;

/// The replaced anchors, in the form that requests read.
#[derive(Default)]
pub struct EarlierAnchors {
    replaced: ArcSwap<ReplacedAnchors>,
    version: AtomicU64,
}

/// A billing period. It ends with the window of its counters, but may begin later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunningPeriod {
    pub start_s: u64,
    pub window: AnyWindow,
}

/// The anchors that the declarative configurations of all nodes have had.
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

    /// Returns a number that changes with the anchors. A cache of periods reads it before `running`.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns the period of a consumer at `now_s`. `window_at` returns the window of an anchor at a Unix time in seconds.
    pub fn running(
        &self,
        (consumer, present): (Uuid, BillingAnchor),
        now_s: u64,
        window_at: impl Fn(BillingAnchor, u64) -> AnyWindow,
    ) -> RunningPeriod {
        let all = self.replaced.load();
        let mut in_force = present;
        // The end of the last period of the anchors before.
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

    /// Adds the sightings of a peer or of a file.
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
