//! Converts between the billing periods of usage statements (`LimitPeriod`) and the windows of counters.

use crate::counter::{AnyPeriod, AnyWindow};
use crate::usage::context::LimitPeriod;
use crate::usage::entry::DAY_S;

impl LimitPeriod {
    pub fn new(name: &str, window: AnyWindow) -> Self {
        Self { start_s: window.start_s(), end_s: window.end_s(), name: name.to_owned(), code: window.period.code() }
    }

    /// Whether usage statements are kept for limits with this period: it is a day or longer.
    pub fn has_statements(period: AnyPeriod) -> bool {
        period.length_s() >= DAY_S
    }

    /// Returns the window that the counters of this period have at a Unix time in seconds.
    pub fn window_at(&self, unix_s: u64) -> Option<AnyWindow> {
        Some(AnyWindow::at(AnyPeriod::from_code(self.code)?, unix_s))
    }
}
