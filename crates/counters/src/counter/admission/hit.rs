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
    pub kind: HitKind,
    pub held: HeldOfCounter<'a>,
    pub gate: Gate,
    pub parameters: &'a ClusterParameters,
}

/// What a hit does with the gate of its counter. An open gate means that no units are held, so that a request can be decided
/// without the lock of the reservations. The gate changes only under that lock, and is closed in a new counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gate {
    /// The caller lacks the lock. A counter whose gate is closed leaves the hit undecided.
    Needs,
    /// The caller has found no held units.
    Opens,
    /// The caller may hold units if the hit is admitted.
    Closes,
    Ignores,
}

/// What decides about a hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HitKind {
    /// The counts, the forecast and the caps.
    First,
    /// The same, for a request that has waited since this cluster time. It was recorded as demand then.
    Retry(u64),
    /// The counts alone.
    ByCounts,
    /// Nothing: the amount counts even if the limit is reached.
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
    /// After a refusal: whether a client has received one in this window before.
    pub is_shown_full: bool,
    /// Whether the counter should get a display name.
    pub needs_name: bool,
    /// Whether the counter sync has to read the counter at once.
    pub alerts: bool,
    /// Whether the request was counted in the window after the requested one.
    pub in_next_window: bool,
}

impl CounterHit<'_> {
    /// Whether the counter records this refusal, so that the node reports it and asks for a part of the rest.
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
    /// An outcome without room and without any of the flags.
    pub(crate) fn new(usage: u64, refusal: Option<RefusalReason>) -> HitOutcome {
        let needs_name = false;
        let alerts = false;
        let in_next_window = false;
        HitOutcome { usage, refusal, room: 0, is_shown_full: false, needs_name, alerts, in_next_window }
    }
}
