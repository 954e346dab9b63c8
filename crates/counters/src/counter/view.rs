//! Types through which other modules read counters and write the counts of peers.

use uuid::Uuid;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::Window;
use crate::counter::period::Consistency;
use crate::counter::period::Period;

/// Display name of a counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CounterName {
    /// Kind of the subject: `consumer`, `credential`, `route`, `service`, `header`, `path` or `ip`. It is `ip` if the
    /// request lacks what the plugin's option `limit_by` names.
    pub limit_by: &'static str,
    /// Name of the subject, for example a username, an IP address or the first characters of a header value.
    pub identifier: String,
    /// The route whose requests are counted; `None` if the limit is not restricted to one route.
    pub route: Option<Uuid>,
    /// The service whose requests are counted; `None` if the limit is not restricted to one service.
    pub service: Option<Uuid>,
}

/// Reference to a counter. If the counter is freed and its memory reused, operations with the handle find nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CounterHandle {
    /// Number of the table entry, with the shard in the upper 8 bits.
    pub(crate) entry: u32,
    pub(crate) key: u64,
}

/// Result of `Counters::drain`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainStatus {
    /// Whether more counters changed than the queue of changed counters can hold. If so, read all counters with `scan`.
    pub overflowed: bool,
}

/// The numbers that this node has counted for one counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CounterReading<P = Period> {
    pub key: u64,
    /// The latest window with a hit on this node. If all hits in it were refused, the current window instead.
    pub window: Window<P>,
    /// Requests admitted by this node in `window`; never decreases.
    pub own: u64,
    /// The last window with hits before `window`, and how many requests this node admitted in it. `None` if there was
    /// none or it is too long ago.
    pub previous: Option<(Window<P>, u64)>,
    /// Requests refused since the counter was created; wraps at 2^24.
    pub refused: u32,
    /// The limit of the last hit, rounded up; if only peers have hits, the limit that they reported.
    pub limit: u64,
    pub consistency: Consistency,
    /// Whether a request was refused in `window`.
    pub has_refusals: bool,
}

/// The numbers of a counter of any period.
pub type AnyReading = CounterReading<AnyPeriod>;

/// A counter's reading, plus the values that the counter sync needs for a cold counter, for which it keeps no state.
#[derive(Clone, Copy, Debug)]
pub struct ColdReading {
    pub counts: AnyReading,
    /// The own count in `counts.window` that the counter sync has read last.
    pub noted: u64,
    /// The requests that peers have admitted in that window.
    pub peers: u64,
    /// Whether each hit wakes the counter sync.
    pub is_watched: bool,
}

/// The counts that peers reported for one counter, and the admission mode that follows from them for this node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PeerCounts<P = Period> {
    pub window: Window<P>,
    /// Requests that peers have admitted in `window`. A number lower than one published before is ignored.
    pub admitted: u64,
    /// Forecast rate at which peers admit requests since their last report.
    pub rate_per_ms: f32,
    /// Cluster time in Unix ms at which the forecast is 0; from then on it grows by `rate_per_ms`.
    pub forecast_from_ms: u64,
    /// Forecast rate at which peers admit requests in the next window.
    pub next_rate_per_ms: f32,
    pub mode: AdmissionMode,
    /// Only for one-second windows: how many requests this node may admit in the next window before `publish` is called
    /// for that window. At least the node's share of the limit is allowed, also if this number is lower.
    pub next_cap: u64,
}

/// How this node decides whether it may admit a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdmissionMode {
    /// Admits while this node's count, the counts of peers and the forecast together are below the limit.
    Forecast,
    /// Like `Forecast`, and this node's count must be below this number.
    Capped(u64),
    /// Admits while this node's count is below this number, and together with the counts of peers below the limit. The
    /// forecast is not used.
    Quota(u64),
}

/// Flags that the counter sync derives from the traffic of a client, and publishes with its `PeerCounts`.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AdmissionHints {
    /// Whether the limit has room for the waiting requests of all nodes. A request is then admitted as soon as it has
    /// waited for one round trip. Applies only to the published window.
    pub claims_fit: bool,
    /// Whether the client sends its bursts to one peer, its *home*. This node then admits only `guest_cap` requests in
    /// a window before it waits for the counts of peers. Applies to later windows too.
    pub is_guest: bool,
}

/// The units of a counter that requests want or hold, and that no count includes yet.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingUnits {
    /// Those of the requests that wait on this node.
    pub waiting: u64,
    /// Those that running requests hold on this node, and on its peers as far as they report amounts in flight.
    pub held: u64,
    pub held_at_peers: u64,
}

/// Position in the table at which the next call of `scan` or `expire` continues. Use a separate one for each.
#[derive(Clone, Copy, Debug)]
pub struct ScanCursor {
    /// The next entry to visit; `None` after the end of the table.
    pub(crate) entry: Option<u32>,
}

impl Default for ScanCursor {
    fn default() -> ScanCursor {
        ScanCursor { entry: Some(0) }
    }
}

/// A reader's position for `Counters::lasting_changes`: the sequence number of its last call.
#[derive(Debug, Default)]
pub struct ChangeMarks(pub(crate) u64);

/// Statistics since the start of the process; `counters`, `capacity` and `names` are current values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CounterStats {
    pub admitted: u64,
    pub refused: u64,
    /// Requests refused although the counts of this node and its peers had not reached any limit: the forecast or a cap
    /// on this node's count was the reason.
    pub forecast_refused: u64,
    /// Requests refused by strict limits; also contained in `refused`.
    pub strict_refused: u64,
    /// Counters that were evicted because the table was full.
    pub evicted: u64,
    /// Requests decided by the count-min sketch, because the table was full.
    pub sketched: u64,
    /// Number of counters, including strict ones.
    pub counters: u64,
    /// Maximum number of counters, without strict ones.
    pub capacity: u64,
    /// Number of counters with a display name, without strict ones.
    pub names: u64,
}
