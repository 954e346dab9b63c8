//! Held units: the parts of a limit that admitted requests have reserved, and that are not counted yet.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use foldhash::fast::FixedState;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::{AnyWindow, Window};
use crate::counter::keys::{key_of, subject_of};
use crate::counter::period::Consistency;
use crate::counter::sliding::WindowCounts;
use crate::in_flight::UnitWindow;
use crate::in_flight::units::PeerUnits;

/// Maximum length of `HeldAmounts::single`.
const SINGLE_MAX: usize = 4;

/// The window in which a request holds units, and whether it took permits for them. The units reduce the room of that
/// window only, and are later counted in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum HoldTerm {
    /// The window of a limit that is not strict.
    Window(AnyWindow),
    /// The window from which the request has taken permits of a strict limit.
    #[serde(rename = "permits")]
    Rights(AnyWindow),
}

/// The units that the requests of this node hold in one window of one counter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeldAmount {
    pub term: HoldTerm,
    pub units: u64,
    /// The configured limit at the latest admission.
    pub limit: u64,
    /// The room left in the window after the latest admission, updated whenever a request is settled.
    pub spare: u64,
    pub visibility: Visibility,
}

/// Whether held units are reported to peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Visibility {
    /// Never reported, because the limit is local or strict.
    Private,
    /// Not reported yet: the limit is shared, but has so much room that the units do not matter to peers.
    Withheld,
    Reported,
}

/// The held units of several counters. They are not in the table of counters, so they outlast an eviction.
#[derive(Default)]
pub(crate) struct HeldAmounts {
    /// The first few counters that have a single hold, by key. Most holds end within microseconds, and a short list is
    /// faster for them than the map.
    single: Vec<(u64, HeldAmount)>,
    others: HashMap<u64, SmallVec<[HeldAmount; 1]>, FixedState>,
}

/// The held units of this node and of its peers.
#[derive(Clone, Copy)]
pub(crate) struct ClusterHolds<'a> {
    pub here: &'a HeldAmounts,
    pub peers: &'a PeerUnits,
}

/// The held units of one counter.
#[derive(Clone, Copy)]
pub(crate) struct HeldOfCounter<'a> {
    here: &'a [HeldAmount],
    /// The units that peers hold in the previous and in the current window.
    at_peers: [u64; 2],
}

impl HeldAmounts {
    /// Returns the units that this node holds of a counter.
    #[inline]
    pub(crate) fn of(&self, subject: u64, period: AnyPeriod) -> HeldOfCounter<'_> {
        if self.single.is_empty() && self.others.is_empty() {
            return HeldOfCounter::NONE;
        }
        let key = key(subject, period);
        let here = match self.single.iter().find(|(other, _)| *other == key) {
            Some((_, amount)) => std::slice::from_ref(amount),
            None => self.others.get(&key).map_or(&[][..], |amounts| &amounts[..]),
        };
        HeldOfCounter { here, at_peers: [0; 2] }
    }

    /// Adds the units of one request. Returns the total that requests hold in the same counter with the same
    /// `HoldTerm`.
    #[inline]
    pub(crate) fn add(&mut self, subject: u64, period: AnyPeriod, added: HeldAmount) -> &mut HeldAmount {
        let key = key(subject, period);
        let listed = self.single.iter().position(|(other, _)| *other == key);
        let single_len = self.single.len();
        if listed.is_none() && single_len < SINGLE_MAX && !self.others.contains_key(&key) {
            self.single.push((key, added));
            return &mut self.single[single_len].1;
        }

        let amounts = self.others.entry(key).or_default();
        amounts.extend(listed.map(|at| self.single.swap_remove(at).1));
        let at = amounts.iter().position(|amount| amount.term == added.term).unwrap_or_else(|| {
            amounts.push(HeldAmount { units: 0, ..added });
            amounts.len() - 1
        });
        let amount = &mut amounts[at];
        let units = amount.units.saturating_add(added.units);
        *amount = HeldAmount { units, visibility: amount.visibility.max(added.visibility), ..added };
        amount
    }

    /// Releases the `units` that one request held, of which it has used `spent`. Returns the overdraft: the part of
    /// `spent` for which the window has no room.
    pub(crate) fn settle(
        &mut self,
        subject: u64,
        period: AnyPeriod,
        term: HoldTerm,
        (units, spent): (u64, u64),
    ) -> u64 {
        let key = key(subject, period);
        let is_it = |(other, amount): &(u64, HeldAmount)| *other == key && amount.term == term && amount.units == units;
        if let Some(at) = self.single.iter().position(is_it) {
            return self.single.swap_remove(at).1.settle(units, spent);
        }

        let Entry::Occupied(mut entry) = self.others.entry(key) else { return 0 };
        let amounts = entry.get_mut();
        let amount = amounts.iter_mut().find(|amount| amount.term == term);
        let overdraft = amount.map_or(0, |amount| amount.settle(units, spent));

        amounts.retain(|amount| amount.units > 0);
        if amounts.is_empty() {
            entry.remove();
        }
        overdraft
    }

    /// Returns all amounts, each with its subject.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &HeldAmount)> {
        let single = self.single.iter().map(|(key, amount)| (*key, amount));
        let others = self.others.iter().flat_map(|(&key, amounts)| amounts.iter().map(move |it| (key, it)));
        single.chain(others).map(|(key, amount)| {
            let (HoldTerm::Window(window) | HoldTerm::Rights(window)) = amount.term;
            (subject_of(key, window.period.unshifted()), amount)
        })
    }

    /// Returns the amounts of shared limits, each with its subject and window.
    pub(crate) fn shared_mut(&mut self) -> impl Iterator<Item = (u64, AnyWindow, &mut HeldAmount)> {
        let single = self.single.iter_mut().map(|(key, amount)| (*key, amount));
        let others = self.others.iter_mut().flat_map(|(&key, amounts)| amounts.iter_mut().map(move |it| (key, it)));
        single.chain(others).filter_map(|(key, amount)| match amount.term {
            HoldTerm::Window(window) if amount.visibility != Visibility::Private => {
                Some((subject_of(key, window.period.unshifted()), window, amount))
            }
            HoldTerm::Window(_) | HoldTerm::Rights(_) => None,
        })
    }
}

impl HeldAmount {
    /// Releases `units`, and takes `spent` from the room. Returns the part of `spent` that exceeds the room.
    fn settle(&mut self, units: u64, spent: u64) -> u64 {
        let available = self.spare.saturating_add(units);
        self.units = self.units.saturating_sub(units);
        self.spare = available.saturating_sub(spent);
        spent.saturating_sub(available)
    }
}

impl<'a> ClusterHolds<'a> {
    /// Returns the units that are held in a counter: by this node, and for a shared limit also by peers. `now_ms` is
    /// cluster time.
    #[inline]
    pub(crate) fn of(
        self,
        subject: u64,
        consistency: Consistency,
        period: AnyPeriod,
        now_ms: u64,
    ) -> HeldOfCounter<'a> {
        let mut held = self.here.of(subject, period);
        if consistency == Consistency::Cluster && self.peers.may_have(subject) {
            held.at_peers = self.peers.unmerged(unit_window(subject, Window::at(period, now_ms / 1_000)));
        }
        held
    }
}

impl HeldOfCounter<'_> {
    pub(crate) const NONE: Self = Self { here: &[], at_peers: [0; 2] };

    #[inline]
    pub(crate) fn is_empty(self) -> bool {
        self.here.is_empty() && self.at_peers == [0; 2]
    }

    /// Returns only the units that this node holds.
    #[inline]
    pub(crate) fn own(self) -> Self {
        Self { at_peers: [0; 2], ..self }
    }

    /// Returns by how much the usage of these counts would grow if all held units were counted.
    #[inline]
    pub(crate) fn beyond(self, counts: &WindowCounts) -> u64 {
        if self.is_empty() {
            return 0;
        }

        let mut settled = *counts;
        settled.current = settled.current.saturating_add(self.in_window(counts.window));
        if counts.window.period.is_sliding() {
            let held = self.without_rights(counts.window.previous()).saturating_add(self.at_peers[0]);
            settled.previous = settled.previous.saturating_add(held);
        }
        settled.usage() - counts.usage()
    }

    /// Returns the units that this node and its peers hold in `window`, which must be the current window.
    #[inline]
    pub(crate) fn in_window(self, window: AnyWindow) -> u64 {
        let here = self.without_rights(window).saturating_add(self.with_term(HoldTerm::Rights(window)));
        here.saturating_add(self.at_peers[1])
    }

    /// Returns the units that this node holds in `window` without permits, because the limit was not strict at
    /// admission.
    #[inline]
    pub(crate) fn without_rights(self, window: AnyWindow) -> u64 {
        self.with_term(HoldTerm::Window(window))
    }

    /// Returns the room that was left in the window of `term` (`HeldAmount::spare`); 0 if nothing is held there.
    pub(crate) fn spare(self, term: HoldTerm) -> u64 {
        self.here.iter().find(|amount| amount.term == term).map_or(0, |amount| amount.spare)
    }

    #[inline]
    fn with_term(self, term: HoldTerm) -> u64 {
        self.here.iter().find(|amount| amount.term == term).map_or(0, |amount| amount.units)
    }
}

pub(crate) fn unit_window(subject: u64, window: AnyWindow) -> UnitWindow {
    UnitWindow { subject, period: window.period.code(), number: window.number }
}

/// Returns the key under which a counter's held units are stored. It ignores the shift of a billing period, because the
/// shift may differ from one window to the next.
fn key(subject: u64, period: AnyPeriod) -> u64 {
    key_of(subject, period.unshifted())
}
