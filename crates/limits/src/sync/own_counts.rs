//! Hits that this node counted for one shared counter.

use crate::counter::AnyPeriod;
use crate::sync::rate::Rate;

/// Counts and demand of this node.
#[derive(Debug)]
pub struct OwnCounts {
    /// Hits admitted in the current window.
    pub admitted: u64,
    /// Whether a hit was refused in the current window; for a sliding window, within the last moments.
    pub stopped: bool,
    /// Time of the reading that contained the last refused hit; 0 if there was none.
    pub refused_ms: u64,
    /// Number of the previous window, and the hits admitted in it.
    pub previous: Option<(u32, u64)>,
    /// Rate of all hits, admitted and refused: the demand at this node.
    pub rate: Rate,
    /// Number of refused hits as last read; wraps at 2^24.
    refused: u32,
    /// Time up to which `rate` includes all hits.
    measured_ms: u64,
    /// Hits since `measured_ms`, which `rate` does not include yet.
    unmeasured: u64,
}

impl OwnCounts {
    pub fn new(now_ms: u64) -> Self {
        Self {
            admitted: 0,
            stopped: false,
            refused_ms: 0,
            previous: None,
            rate: Rate::default(),
            refused: 0,
            measured_ms: now_ms,
            unmeasured: 0,
        }
    }

    /// Sets the starting point of the refused hits, so that earlier ones do not count as demand.
    pub fn skip_refused(&mut self, refused: u32) {
        self.refused = refused;
    }

    /// Returns the hits refused since the last call. `refused`: their present total, which wraps at 2^24.
    pub fn take_refused(&mut self, refused: u32) -> u64 {
        let new = u64::from(refused.wrapping_sub(self.refused) & 0xff_ffff);
        self.refused = refused;
        new
    }

    /// Raises the admitted hits to `count`, and returns the difference.
    pub fn raise_admitted(&mut self, count: u64) -> u64 {
        let new = count.saturating_sub(self.admitted);
        self.admitted += new;
        new
    }

    /// Starts counting for a later window; `number` is that of the window that ends.
    pub fn end_window(&mut self, number: u32) {
        self.previous = Some((number, self.admitted));
        self.admitted = 0;
        self.stopped = false;
    }

    /// Adds `hits` to the measured demand. Calls within the same millisecond are measured together. `are_new`: whether
    /// the hits have just arrived, as opposed to at any time since the last call.
    pub fn measure(&mut self, hits: u64, are_new: bool, period: AnyPeriod, now_ms: u64) {
        self.unmeasured += hits;
        let elapsed_ms = now_ms.saturating_sub(self.measured_ms);
        if elapsed_ms > 0 {
            let hits = std::mem::take(&mut self.unmeasured);
            let observe = if are_new { Rate::observe } else { Rate::observe_spread };
            observe(&mut self.rate, hits, elapsed_ms, period);
            self.measured_ms = now_ms;
        }
    }
}
