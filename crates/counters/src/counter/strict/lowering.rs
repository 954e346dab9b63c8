//! *Lowerings*: strict limits that were reduced while a window was open.
//!
//! A node that has already spent more than its share of the new limit has a *debt*, and its peers have that many
//! permits too many. So the window admits nothing until its *settlement* is complete: all connected peers have
//! confirmed that they have no debt. `tidegate_limits::escrow` detects lowerings and queries the peers.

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
    /// The period. A billing period stands for the same unit with any time zone and start day.
    pub period: AnyPeriod,
    pub limit: u64,
}

/// A configuration change to a limit that is lower than one which its counters may have had before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lowering {
    pub to: ConfiguredLimit,
    /// Cluster time in Unix ms at which this node received the limit.
    pub at_ms: u64,
}

/// The lowered limits, by family, unshifted period and new value of the limit.
pub type Lowerings = HashMap<(CounterFamily, AnyPeriod, u64), Lowering, FixedState>;

/// The progress of checking, after a limit was lowered, that no peer has overspent in one window of a counter.
#[derive(Default)]
pub(super) struct Settlement {
    pub window_number: u32,
    /// The latest lowering that applied to a request in this window.
    pub lowering: Option<Lowering>,
    /// The window's limit under `lowering`, including credits and carried-over counts.
    pub limit: u64,
    /// Whether all peers have confirmed since `lowering` that they have no debt.
    pub is_complete: bool,
    /// Upper bound of the window's limit. It is set when this node answers a peer's query about debts, so that late
    /// requests under the old limit cannot add to its debt.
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
