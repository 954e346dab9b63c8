//! Input and outcome of one request at one counter.

use crate::counter::admission::check::RefusalReason;
use crate::counter::calendar::AnyWindow;
use crate::counter::packed::WindowTag;
use crate::counter::parameters::ClusterParameters;
use crate::counter::period::Consistency;

/// One request to be counted in one counter.
#[derive(Clone, Copy)]
pub(crate) struct CounterHit<'a> {
    pub key: u64,
    /// The window that contains `now_ms`.
    pub window: AnyWindow,
    /// The tag of `window`.
    pub tag: WindowTag,
    pub limit: u64,
    pub consistency: Consistency,
    pub now_ms: u64,
    /// Number that is counted if this counter admits the request. 0: only a refusal is recorded.
    pub amount: u64,
    /// Whether a refused request is counted like an admitted one, instead of being recorded as a refusal.
    pub has_penalty: bool,
    pub parameters: &'a ClusterParameters,
}

/// The decision of one counter about one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HitOutcome {
    /// Usage before the request, as reported to the client.
    pub usage: u64,
    /// `None`: admitted.
    pub refusal: Option<RefusalReason>,
    /// Whether the counter should get a display name.
    pub needs_name: bool,
    /// Whether the counter has changed and has to be put into the queue of changed counters.
    pub newly_dirty: bool,
    /// Whether the request was counted in the window after the requested one.
    pub in_next_window: bool,
}

impl HitOutcome {
    /// An outcome without any of the flags.
    pub(crate) fn new(usage: u64, refusal: Option<RefusalReason>) -> HitOutcome {
        HitOutcome { usage, refusal, needs_name: false, newly_dirty: false, in_next_window: false }
    }
}
