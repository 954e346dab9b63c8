//! Decides how long a request waits for the fills of others before it goes to the service itself.
//!
//! Waiting spares the service, but is lost time if the fill brings nothing. So it is brief unless similar responses were
//! reusable, and ends early after each sign that this one is not.

use std::time::Duration;

use tidegate_core::plugin::tools::response_cache::fills::FillProgress;
use tidegate_core::plugin::tools::response_cache::outlook::FillOutlook;

/// Interval at which a waiting request looks at its fill.
pub(super) const WAIT_STEP: Duration = Duration::from_secs(2);
/// Maximum time in milliseconds for which a request waits in all.
const WAIT_MS_MAX: u64 = 60_000;
/// Maximum time in milliseconds that a request may have waited to wait again, if the response may not be reusable.
const UNCERTAIN_MS: u64 = 1_000;
/// Maximum time in milliseconds that a request may have waited to wait again after a fill has failed.
const SECOND_CHANCE_MS: u64 = 1_000;
/// Number of seconds after which a body of unknown length counts as endless.
const STREAMING_S_MAX: u64 = 3;
/// Maximum number of fills for which a request waits. One shows whether the response is public, and one its `Vary`.
const FILLS_MAX: u8 = 3;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Patience {
    waited_ms: u64,
    ended_fills: u8,
    /// Number of fills that have failed or were outdated.
    pub(super) setbacks: u8,
    /// Whether the body of a fill does not end.
    pub(super) has_met_stream: bool,
    /// Whether a fill has outlasted a `WAIT_STEP`.
    pub(super) has_met_delay: bool,
}

impl Patience {
    /// Records the state of a fill after a wait of this length.
    pub(super) fn note(&mut self, progress: FillProgress, waited: Duration, now_s: u64) {
        self.waited_ms += waited.as_millis() as u64;
        match progress {
            FillProgress::Requested => self.has_met_delay = true,
            FillProgress::Streaming { since_s } => self.has_met_stream = now_s >= since_s + STREAMING_S_MAX,
            FillProgress::Ended => self.ended_fills += 1,
            FillProgress::Unstorable => self.ended_fills = FILLS_MAX,
            FillProgress::Failed | FillProgress::Outdated => self.setbacks += 1,
        }
    }

    pub(super) fn may_wait(&self, outlook: FillOutlook) -> bool {
        let wait_ms_max = match self.setbacks {
            0 if outlook == FillOutlook::Reusable => WAIT_MS_MAX,
            0 => UNCERTAIN_MS,
            1 => SECOND_CHANCE_MS,
            _ => 0,
        };
        self.waited_ms < wait_ms_max && self.ended_fills < FILLS_MAX
    }
}
