//! Input and outcome of one request at one counter.

use crate::counter::admission::check::RefusalReason;
use crate::counter::admission::held::HeldOfCounter;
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
    /// Number that an admitted request takes, be it counted or held. At least 1.
    pub units: u64,
    pub kind: HitKind,
    pub held: HeldOfCounter<'a>,
    pub gate: Gate,
    pub parameters: &'a ClusterParameters,
}

/// What a hit does with its counter's *gate*, a bit that is open only while no request holds units of the counter.
///
/// With an open gate, a request can be decided without the counter's lock in `Reservations`. The gate changes only
/// under that lock, and is closed in a new counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gate {
    /// The caller does not hold the lock, so the gate must be open. Otherwise the hit is left undecided.
    Needs,
    /// Opens the gate: the caller holds the lock, and has found no held units.
    Opens,
    /// Closes the gate: the request may hold units if it is admitted.
    Closes,
    Ignores,
}

/// Which checks decide whether a hit is admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HitKind {
    /// The first try of a request: the counts, the forecast and the caps all apply.
    First,
    /// Like `First`, for a request that has waited since this cluster time. Its refusal is not counted a second time.
    Retry(u64),
    /// Like `First`, for a caller that cannot wait. The rule of `burst` does not apply, because only a waiting request
    /// can get the room beyond this node's part.
    Only,
    /// Only the known counts and the held units apply; the forecast and the caps do not.
    ByCounts,
    /// The amount was already used, so it is counted even if the limit is reached.
    Spent,
}

/// The decision of one counter about one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HitOutcome {
    /// Usage before the request, as reported to the client.
    pub usage: u64,
    /// `None`: admitted.
    pub refusal: Option<RefusalReason>,
    /// After a refusal: the limit minus the known counts, without the forecast.
    pub room: u64,
    /// After a refusal: whether an earlier refusal in this window was final, so that `usage` already shows the limit.
    pub is_shown_full: bool,
    /// Whether the counter should get a display name.
    pub needs_name: bool,
    /// Whether the counter sync has to read the counter at once.
    pub alerts: bool,
    /// Whether the request was counted in the window after the requested one.
    pub in_next_window: bool,
}

impl CounterHit<'_> {
    /// Whether the counter records this refusal. Recorded refusals are reported to peers as demand for the remaining
    /// room.
    pub(crate) fn records(&self, refusal: RefusalReason) -> bool {
        match refusal {
            RefusalReason::LimitReached => self.kind != HitKind::Spent,
            RefusalReason::Forecast | RefusalReason::NodeCap => true,
            RefusalReason::Held => false,
        }
    }
}

impl Gate {
    /// Whether the gate is open after a hit that the counter has decided.
    #[inline(always)]
    pub(crate) fn is_open_after(self, was_open: bool) -> bool {
        match self {
            Gate::Needs | Gate::Opens => true,
            Gate::Closes => false,
            Gate::Ignores => was_open,
        }
    }
}

impl HitOutcome {
    /// Returns an outcome with `room` 0 and all flags false.
    pub(crate) fn new(usage: u64, refusal: Option<RefusalReason>) -> HitOutcome {
        let needs_name = false;
        let alerts = false;
        let in_next_window = false;
        HitOutcome { usage, refusal, room: 0, is_shown_full: false, needs_name, alerts, in_next_window }
    }
}
