//! The units that admitted requests use of a counter although they are not counted yet.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use foldhash::fast::FixedState;
use smallvec::SmallVec;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::keys::key_of;
use crate::counter::sliding::WindowCounts;

/// The window in which held units will count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HoldTerm {
    /// The window that admitted the request.
    Window(AnyWindow),
    /// The window in which the request is settled. Until then the units use each window.
    UntilSettled,
    /// The window from which the request has taken permits of a strict limit.
    Rights(AnyWindow),
}

/// Maximum length of `HeldAmounts::single`.
const SINGLE_MAX: usize = 4;

type UnitsByTerm = SmallVec<[(HoldTerm, u64); 2]>;

/// The held units of several counters. They are not in the table of counters, so they outlast an eviction.
#[derive(Default)]
pub(crate) struct HeldAmounts {
    /// Counters with one hold, while there are few. Most holds end within microseconds, and a list is faster for them.
    single: Vec<(u64, (HoldTerm, u64))>,
    others: HashMap<u64, UnitsByTerm, FixedState>,
}

/// The held units of one counter.
#[derive(Clone, Copy)]
pub(crate) struct HeldOfCounter<'a>(&'a [(HoldTerm, u64)]);

impl HeldAmounts {
    #[inline]
    pub(crate) fn of(&self, subject: u64, period: AnyPeriod) -> HeldOfCounter<'_> {
        if self.single.is_empty() && self.others.is_empty() {
            return HeldOfCounter::NONE;
        }
        let key = key(subject, period);
        if let Some((_, hold)) = self.single.iter().find(|(other, _)| *other == key) {
            return HeldOfCounter(std::slice::from_ref(hold));
        }
        self.others.get(&key).map_or(HeldOfCounter::NONE, |terms| HeldOfCounter(terms))
    }

    pub(crate) fn add(&mut self, subject: u64, period: AnyPeriod, term: HoldTerm, units: u64) {
        let key = key(subject, period);
        let listed = self.single.iter().position(|(other, _)| *other == key);
        if listed.is_none() && self.single.len() < SINGLE_MAX && !self.others.contains_key(&key) {
            return self.single.push((key, (term, units)));
        }

        let terms = self.others.entry(key).or_default();
        terms.extend(listed.map(|at| self.single.swap_remove(at).1));
        match terms.iter_mut().find(|(other, _)| *other == term) {
            Some((_, held)) => *held = held.saturating_add(units),
            None => terms.push((term, units)),
        }
    }

    /// Undoes a call of `add` with the same arguments.
    pub(crate) fn subtract(&mut self, subject: u64, period: AnyPeriod, term: HoldTerm, units: u64) {
        let key = key(subject, period);
        if let Some(at) = self.single.iter().position(|single| *single == (key, (term, units))) {
            self.single.swap_remove(at);
            return;
        }

        let Entry::Occupied(mut entry) = self.others.entry(key) else { return };
        let terms = entry.get_mut();
        if let Some((_, held)) = terms.iter_mut().find(|(other, _)| *other == term) {
            *held = held.saturating_sub(units);
        }

        terms.retain(|(_, held)| *held > 0);
        if terms.is_empty() {
            entry.remove();
        }
    }
}

impl HeldOfCounter<'_> {
    pub(crate) const NONE: Self = Self(&[]);

    #[inline]
    pub(crate) fn is_empty(self) -> bool {
        self.0.is_empty()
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
            settled.previous += self.with_term(HoldTerm::Window(counts.window.previous()));
        }
        settled.usage() - counts.usage()
    }

    /// Returns all units that use a window.
    #[inline]
    pub(crate) fn in_window(self, window: AnyWindow) -> u64 {
        self.without_rights(window).saturating_add(self.with_term(HoldTerm::Rights(window)))
    }

    /// Returns the units that use a window and have taken no permits, because the limit was not strict.
    #[inline]
    pub(crate) fn without_rights(self, window: AnyWindow) -> u64 {
        self.with_term(HoldTerm::Window(window)).saturating_add(self.with_term(HoldTerm::UntilSettled))
    }

    #[inline]
    fn with_term(self, term: HoldTerm) -> u64 {
        self.0.iter().find(|(other, _)| *other == term).map_or(0, |(_, units)| *units)
    }
}

/// Without the shift of a billing period, which may differ from one window to the next.
fn key(subject: u64, period: AnyPeriod) -> u64 {
    key_of(subject, period.unshifted())
}
