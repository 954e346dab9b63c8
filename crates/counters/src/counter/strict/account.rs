//! Types through which other modules read strict counters, and the schedule of this node's shares.

use serde::{Deserialize, Serialize};

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::Window;
use crate::counter::period::Period;
use crate::counter::strict::share::Share;
use crate::counter::view::CounterName;

/// Largest limit; larger ones are reduced to it. A count must fit its field in messages between nodes.
pub const STRICT_LIMIT_MAX: u64 = (1 << 40) - 1;

/// This node's share of every limit, by the start of the window.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ShareSchedule {
    /// Start time and share, ascending by start time in Unix seconds. A window has the last share whose start time is
    /// not after the window's start. Windows that start before the first time have no base permits.
    pub shares: Vec<(u64, Share)>,
    /// Windows that start at this Unix time in seconds or later must not be opened yet; requests in them are refused.
    pub until_s: u64,
}

/// The permits of this node in one window of a counter. One permit admits one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WindowPermits<P = Period> {
    pub window: Window<P>,
    /// The latest limit, rounded up, minus the requests that this window admitted before the limit became strict.
    pub limit: u64,
    /// Permits from this node's share of the limit.
    pub base: u64,
    /// Permits received from peers.
    pub received: u64,
    /// Permits given to peers.
    pub given: u64,
    /// Permits spent or reserved: requests that this node admitted.
    pub admitted: u64,
    /// Requests that this node refused.
    pub refused: u64,
}

/// The numbers of a strict counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StrictReading<P = Period> {
    pub key: u64,
    /// Newest first.
    pub windows: Vec<WindowPermits<P>>,
    /// Display name; `None` if this node has admitted too few requests for a name, or already keeps the maximum number
    /// of names.
    pub name: Option<CounterName>,
}

/// How many permits this node gave when a peer requested some, and how many it has left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Donation {
    /// Permits taken from this node for the peer.
    pub given: u64,
    /// Unspent permits that are left on this node.
    pub spare: u64,
}

/// The permits that a credit will add once it is stored. The type is not `Clone`, so they are added at most once.
#[derive(Debug)]
pub struct CreditPermits {
    pub(super) key: u64,
    pub(super) window: Window<AnyPeriod>,
    pub(super) amount: u64,
}

/// Where a node that lacks a permit may get one soon. Requests wait for a permit unless this is `PermitProspect::None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermitProspect {
    /// The node has no connected peers.
    None,
    /// From a peer, unless all peers have reported that they have none.
    FromPeers,
    /// From a share that this node is about to get, or from peers that it is about to connect to.
    FromShare,
}

/// Statistics since the start of the process; `counters` is the current number. `table_full` and `closed` count a
/// request once for each limit that refused it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StrictStats {
    pub admitted: u64,
    pub refused: u64,
    /// Requests refused because the table was full.
    pub table_full: u64,
    /// Requests refused because the window may not be opened yet, or not again, or because the node is suspended.
    pub closed: u64,
    pub counters: u64,
}

/// The result of a finished reservation: how many permits the request had `taken` from a window, and how many it
/// `spent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReturnedPermits {
    pub subject: u64,
    pub window: Window<AnyPeriod>,
    pub taken: u64,
    pub spent: u64,
}

/// The reservations that ended in a draining process after its permits went to its successor. Pass the value to
/// `take_back` at most once. The successor may be of another release, so the serialized form must stay compatible.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermitReturns(pub(super) Vec<ReturnedPermits>);

impl PermitReturns {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<P> WindowPermits<P> {
    /// Returns the permits that are neither spent nor given away.
    pub fn spare(&self) -> u64 {
        (self.base + self.received).saturating_sub(self.admitted + self.given)
    }

    /// Returns how many permits this node has spent or given beyond those that it has, because the limit was lowered.
    pub fn debt(&self) -> u64 {
        (self.admitted + self.given).saturating_sub(self.base + self.received)
    }

    /// Returns the unspent permits, or the debt as a negative number.
    pub(super) fn balance(&self) -> i64 {
        self.spare().cast_signed() - self.debt().cast_signed()
    }

    /// Returns these permits with `more` added to `received`. If that would make `received` negative, the remainder is
    /// added to `given` instead.
    pub(super) fn plus(self, more: i64) -> Self {
        let received = self.received.cast_signed().saturating_add(more);
        let given = self.given + received.min(0).unsigned_abs();
        Self { received: received.max(0).unsigned_abs().min(STRICT_LIMIT_MAX), given, ..self }
    }
}

impl WindowPermits<AnyPeriod> {
    /// Returns the same numbers with `period` as the window's period, to convert from `AnyPeriod` to the caller's type.
    pub(crate) fn with_period<P>(self, period: P) -> WindowPermits<P> {
        let WindowPermits { window, limit, base, received, given, admitted, refused } = self;
        WindowPermits {
            window: Window { period, number: window.number },
            limit,
            base,
            received,
            given,
            admitted,
            refused,
        }
    }
}

impl StrictReading<AnyPeriod> {
    /// See `WindowPermits::with_period`.
    pub(crate) fn with_period<P: Copy>(self, period: P) -> StrictReading<P> {
        let windows = self.windows.into_iter().map(|permits| permits.with_period(period)).collect();
        StrictReading { key: self.key, windows, name: self.name }
    }
}

impl ShareSchedule {
    /// Returns the share in windows that start at `start_s`.
    pub fn share(&self, start_s: u64) -> Share {
        let current = self.shares.iter().rev().find(|(from_s, _)| *from_s <= start_s);
        current.map_or(Share::EMPTY, |(_, share)| *share)
    }
}
