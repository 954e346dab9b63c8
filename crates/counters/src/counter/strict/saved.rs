//! The permits of a process that has stopped, in the form in which its successor or a peer takes them.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::strict::account::{STRICT_LIMIT_MAX, WindowPermits};
use crate::counter::strict::share::Share;

/// The permits of a process in serializable form: its open windows and its inherited shares. The base permits that its
/// `ShareSchedule` gives in unopened windows are not included.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPermits {
    /// Windows that end no later than this Unix time in seconds may have been opened and dropped, so they must not be
    /// opened again.
    pub ended_s: u64,
    pub inherited: Vec<InheritedShare>,
    pub windows: Vec<SavedWindow>,
}

/// An open window: key, code of the period, number of the window, and its limit, base, received, given and admitted
/// permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedWindow(u64, u32, u32, [u64; 5]);

/// A share that this node has taken over from another process, such as a stopped peer, for a range of windows. It gives
/// base permits in the counters that the other process had not opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InheritedShare {
    /// The share applies to windows that start at this Unix time in seconds or later, and before `until_s`.
    pub from_s: u64,
    pub until_s: u64,
    /// The interval of the share, as `Share::bounds` returns it.
    pub bounds: (u32, u32),
    /// The share does not apply to these windows, nor to those that end no later than `ended_s`.
    pub lost: LostWindows,
    pub ended_s: u64,
}

/// The windows that start before `until_s` and are at most `length_s` long. A share gives no permits in these windows,
/// because an earlier process may have spent the permits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostWindows {
    pub length_s: u64,
    /// Unix time in seconds.
    pub until_s: u64,
}

impl SavedPermits {
    /// Drops the permits in the windows that start at this Unix time in seconds or later.
    #[doc(hidden)]
    pub fn truncate(&mut self, until_s: u64) {
        self.inherited = self.inherited.iter().filter_map(|share| share.within(0..until_s)).collect();
        self.windows.retain(|saved| saved.read().is_none_or(|(_, permits)| permits.window.start_s() < until_s));
    }

    /// Returns the saved windows, skipping invalid ones.
    #[doc(hidden)]
    pub fn open_windows(&self) -> impl Iterator<Item = AnyWindow> {
        self.windows.iter().filter_map(|saved| Some(saved.read()?.1.window))
    }
}

impl SavedWindow {
    pub(super) fn new(key: u64, permits: &WindowPermits<AnyPeriod>) -> SavedWindow {
        let numbers = [permits.limit, permits.base, permits.received, permits.given, permits.admitted];
        SavedWindow(key, permits.window.period.code(), permits.window.number, numbers)
    }

    /// Returns a saved window with `balance` unspent permits under `limit`. A negative `balance` is a debt.
    #[doc(hidden)]
    pub fn with_balance(key: u64, window: AnyWindow, limit: u64, balance: i64) -> SavedWindow {
        let none = WindowPermits { window, limit, base: 0, received: 0, given: 0, admitted: 0, refused: 0 };
        SavedWindow::new(key, &none.plus(balance))
    }

    /// Returns the key and the permits; `None` if a number is out of range.
    pub(super) fn read(self) -> Option<(u64, WindowPermits<AnyPeriod>)> {
        let SavedWindow(key, code, number, numbers) = self;
        let window = AnyWindow { period: AnyPeriod::from_code(code)?, number };
        let [limit, base, received, given, admitted] = numbers;
        let is_valid = numbers.iter().all(|number| *number <= 2 * STRICT_LIMIT_MAX);
        is_valid.then_some((key, WindowPermits { window, limit, base, received, given, admitted, refused: 0 }))
    }
}

impl InheritedShare {
    /// Returns a share in all windows that start within these Unix times in seconds.
    #[doc(hidden)]
    pub fn new(starts: Range<u64>, share: Share) -> Self {
        Self {
            from_s: starts.start,
            until_s: starts.end,
            bounds: share.bounds(),
            lost: LostWindows::default(),
            ended_s: 0,
        }
    }

    /// Restricts the share to the windows that start within `starts`; `None` if no window remains.
    #[doc(hidden)]
    pub fn within(self, starts: Range<u64>) -> Option<Self> {
        let part = Self { from_s: self.from_s.max(starts.start), until_s: self.until_s.min(starts.end), ..self };
        (part.from_s < part.until_s).then_some(part)
    }

    /// Returns the range of start times, in Unix seconds, in which the share applies to windows of an hour or more.
    #[doc(hidden)]
    pub fn lasting_starts(&self) -> Range<u64> {
        let lost_until_s = if self.lost.length_s > LostWindows::SHORT.length_s { self.lost.until_s } else { 0 };
        self.from_s.max(lost_until_s)..self.until_s
    }

    /// Returns the share in a window.
    pub fn in_window(&self, window: AnyWindow) -> Share {
        let applies = (self.from_s..self.until_s).contains(&window.start_s())
            && window.end_s() > self.ended_s
            && !self.lost.contains(window);
        if applies { Share::from_bounds(self.bounds) } else { Share::EMPTY }
    }

    /// Returns this share without the windows `lost`, in up to two parts. Not `LostWindows::union`, which combines the
    /// greater length with the later time, and so would lose windows that are in neither set.
    #[doc(hidden)]
    pub fn without(self, lost: LostWindows) -> impl Iterator<Item = Self> {
        let mut both = [self.lost, lost];
        both.sort_unstable_by_key(|lost| (lost.length_s, lost.until_s));
        let [mut shorter, longer] = both;
        if shorter.until_s <= longer.until_s {
            shorter = LostWindows::default();
        }
        let is_whole = shorter.until_s == 0 && longer.length_s < u64::MAX;
        let split_s = if is_whole { u64::MAX } else { longer.until_s };
        let first = Self { until_s: self.until_s.min(split_s), lost: longer, ..self };
        let second = Self { from_s: self.from_s.max(split_s), lost: shorter, ..self };
        [first, second].into_iter().filter(|part| part.from_s < part.until_s && part.lost.length_s < u64::MAX)
    }
}

impl LostWindows {
    /// All windows below an hour.
    #[doc(hidden)]
    pub const SHORT: Self = Self { length_s: 3_599, until_s: u64::MAX };

    /// Returns the windows of any length that start before this time.
    #[doc(hidden)]
    pub fn before(until_s: u64) -> Self {
        Self { length_s: u64::MAX, until_s }
    }

    pub fn contains(self, window: AnyWindow) -> bool {
        window.period.length_s() <= self.length_s && window.start_s() < self.until_s
    }

    /// Returns the smallest `LostWindows` that contains both sets. It may contain further windows.
    #[must_use]
    pub fn union(self, other: LostWindows) -> LostWindows {
        LostWindows { length_s: self.length_s.max(other.length_s), until_s: self.until_s.max(other.until_s) }
    }
}
