//! Limits that were lowered within a window. `tidegate_limits::escrow` finds them, and settles the debts that they cause.

use std::collections::HashMap;

use foldhash::fast::FixedState;
use uuid::Uuid;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::strict::family::CounterFamily;

/// One strict limit in the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfiguredLimit {
    /// Id of the plugin entity.
    pub plugin: Uuid,
    pub family: CounterFamily,
    /// A shifted period stands for all shifts of it.
    pub period: AnyPeriod,
    pub limit: u64,
}

/// A limit that is lower than one which its counters may have had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lowering {
    pub to: ConfiguredLimit,
    /// Cluster time in Unix ms at which this node received the limit.
    pub at_ms: u64,
}

/// The lowerings by the family, the unshifted period and the number of their limit.
pub type Lowerings = HashMap<(CounterFamily, AnyPeriod, u64), Lowering, FixedState>;

/// What a lowering means for one window of a counter.
#[derive(Default)]
pub(super) struct Settlement {
    pub window_number: u32,
    /// The latest lowering that a request has met.
    pub lowering: Option<Lowering>,
    /// The limit that this request gave to the window.
    pub limit: u64,
    /// Whether all peers have confirmed since `lowering` that they have no debt.
    pub is_complete: bool,
    /// The window gets no higher limit than this, because a peer relies on the debt not growing.
    pub ceiling: Option<u64>,
}

impl Lowering {
    /// Time in ms within which a change of the configuration is expected to reach all nodes.
    pub const SPREAD_MS: u64 = 5_000;

    /// Whether a node may have had the higher limit in this window.
    pub fn applies_to(&self, window: AnyWindow) -> bool {
        window.start_s() * 1000 < self.at_ms + Self::SPREAD_MS
    }
}
