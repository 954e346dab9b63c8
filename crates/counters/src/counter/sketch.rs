//! A count-min sketch that decides when the counter table is full: no subject exceeds its limit, but some are refused
//! early.
//!
//! For each period there are four rows of cells. A subject has one cell in each row, which it shares with other
//! subjects, so its count is at most the smallest value of its four cells. Conservative update: only cells below the
//! new count are raised. Admitting all subjects without a counter would let a flood of new identifiers circumvent every
//! limit, and refusing them would let a flood lock out everybody else.
//!
//! A sliding period has two sets of cells, for even and odd windows. The sketch counts no penalty, which would raise
//! the cells of other subjects without a bound.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::sliding::WindowCounts;

const ROWS: usize = 4;
const CELLS_PER_ROW: usize = 1 << 16;
/// Maximum number of sets of cells for periods that are not of the calendar. Requests with further periods are refused
/// while the table is full.
const OTHER_PERIODS_MAX: usize = 16;

/// The cells of one period, row by row: 2 MB.
#[derive(Debug)]
struct Cells {
    /// The period that uses these cells. The flag is true for the odd-numbered windows of a sliding period.
    owner: (AnyPeriod, bool),
    cells: Box<[AtomicU64]>,
}

/// The cells of all periods, allocated when first needed.
#[derive(Debug, Default)]
pub(crate) struct CountMinSketch {
    /// The cells of the six calendar periods, then those of other periods in the order of their first use.
    periods: [OnceLock<Cells>; 6 + OTHER_PERIODS_MAX],
}

impl CountMinSketch {
    /// Admits the request if the subject's estimated count is below `limit`, and then adds `amount` to the count.
    /// Returns the estimate before the request, and whether it is admitted. Calls for the same key must not run
    /// concurrently; the caller holds the shard's lock.
    pub(crate) fn hit(&self, key: u64, window: AnyWindow, limit: u64, amount: u64, now_ms: u64) -> (u64, bool) {
        let previous = match window.period.is_sliding() {
            true => self.cells(window.previous()).map(|cells| cells.hit(key, window.previous(), 0, 0).0),
            false => Some(0),
        };
        let Some((cells, previous)) = self.cells(window).zip(previous) else { return (limit, false) };
        let carried = WindowCounts { window, current: 0, previous, at_ms: now_ms }.carried();
        let (estimate, admitted) = cells.hit(key, window, limit.saturating_sub(carried), amount);
        (estimate + carried, admitted)
    }

    /// Returns the cells for a window; `None` if all sets belong to other periods.
    fn cells(&self, window: AnyWindow) -> Option<&Cells> {
        let owner = (window.period, window.period.is_sliding() && window.number % 2 == 1);
        let first = window.period.calendar().map_or(6, |period| period as usize);
        let new = || Cells { owner, cells: (0..ROWS * CELLS_PER_ROW).map(|_| AtomicU64::new(0)).collect() };
        self.periods[first..].iter().map(|cells| cells.get_or_init(new)).find(|cells| cells.owner == owner)
    }
}

impl Cells {
    fn hit(&self, key: u64, window: AnyWindow, limit: u64, amount: u64) -> (u64, bool) {
        let subject_cells =
            (0..ROWS).map(|row| &self.cells[row * CELLS_PER_ROW + (key >> (16 * row)) as usize % CELLS_PER_ROW]);
        let number = u64::from(window.number);
        // The upper half of a cell is the number of its window, the lower half its count. A cell of the next window was
        // written by a thread with a slightly later time.
        let current = |cell: u64| cell >> 32 == number || cell >> 32 == number + 1;
        let count = |cell: u64| if current(cell) { cell & 0xffff_ffff } else { 0 };
        let estimate = subject_cells.clone().map(|cell| count(cell.load(Relaxed))).min().unwrap_or(0);
        let admitted = estimate < limit;
        if admitted {
            for cell in subject_cells {
                let raised = estimate.saturating_add(amount).min(0xffff_ffff);
                let _ = cell.try_update(Relaxed, Relaxed, |old| match current(old) {
                    true => (count(old) < raised).then_some(old >> 32 << 32 | raised),
                    false => Some(number << 32 | raised),
                });
            }
        }
        (estimate, admitted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::calendar::Window;
    use crate::counter::period::Period;

    fn key(number: u64) -> u64 {
        (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29).wrapping_mul(0xd6e8_feb8_6659_fd93)
    }

    #[test]
    fn the_limit_applies_in_each_window() {
        let sketch = CountMinSketch::default();
        for period in Period::ALL {
            for step in [0, 1, 5, 2] {
                let window = Window { period, number: 100 + step };
                let admitted = (0..20).filter(|_| sketch.hit(key(7), window.any(), 10, 1, 0).1).count();
                assert_eq!(admitted, 10, "{period:?} {step}");
            }
        }
    }

    #[test]
    fn periods_of_other_lengths_do_not_disturb_each_other_and_windows_slide() {
        let sketch = CountMinSketch::default();
        let admitted = |period: Option<AnyPeriod>, now_s: u64| {
            let window = Window::at(period.expect("a period"), now_s);
            (0..20).filter(|_| sketch.hit(key(7), window, 10, 1, now_s * 1000).1).count()
        };
        let (sliding, fixed) = (AnyPeriod::sliding(20), AnyPeriod::fixed(30));
        assert_eq!([admitted(sliding, 605), admitted(fixed, 606), admitted(sliding, 607)], [10, 10, 0]);
        assert_eq!([admitted(sliding, 630), admitted(fixed, 630), admitted(sliding, 640)], [5, 10, 5]);
    }

    #[test]
    fn the_amount_of_a_hit_is_counted() {
        let (sketch, window) = (CountMinSketch::default(), Window { period: Period::Minute, number: 3 });
        let hits = [(0, (0, true)), (7, (0, true)), (50, (7, true)), (1, (57, false)), (1, (57, false))];
        for (amount, expected) in hits {
            assert_eq!(sketch.hit(key(1), window.any(), 10, amount, 0), expected, "{amount}");
        }
    }

    #[test]
    fn no_subject_exceeds_its_limit_and_few_are_refused_early() {
        let (sketch, window) = (CountMinSketch::default(), Window { period: Period::Hour, number: 9 });
        let mut refused = 0;
        for number in 0..20_000 {
            let admitted = (0..12).filter(|_| sketch.hit(key(number), window.any(), 10, 1, 0).1).count();
            assert!(admitted <= 10);
            refused += usize::from(admitted < 10);
        }
        assert!(refused < 400, "{refused} of 20,000 got less than their limit");
    }
}
