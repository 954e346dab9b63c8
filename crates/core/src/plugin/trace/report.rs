//! The times of an exchange that has ended, from which tracing plugins build spans.

use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::plugin::entry::TryFailureKind;
use crate::plugin::exchange::summary::ExchangeSummary;
use crate::plugin::trace::recorder::{ExchangePart, TracedStep};

/// What is known about an exchange that has ended.
pub struct TraceReport<'a> {
    pub summary: &'a ExchangeSummary<'a>,
    pub clock: ExchangeClock,
    pub ended: Instant,
    /// When the head of the response was sent to the client; `None` if the client had closed the connection.
    pub response_started: Option<Instant>,
    /// The recorded steps in the order of their starts. Filled in before the plugins run.
    pub steps: Vec<TracedStep<&'a str>>,
    /// The attempts to send the request to a target, in order.
    pub tries: &'a [TryRecord],
}

/// Converts the times of an exchange to Unix time. The system's clock is read once, so that a change of the clock does
/// not distort durations.
#[derive(Clone, Copy, Debug)]
pub struct ExchangeClock {
    pub started: Instant,
    /// The same time.
    pub started_at: SystemTime,
}

/// An attempt to send the request to a target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TryRecord {
    pub address: SocketAddr,
    /// The configured host of the target: a name or an address.
    pub host: Box<str>,
    /// When the selection of the target began. It includes the resolution of the host name.
    pub began: Instant,
    /// When the target was selected.
    pub selected: Instant,
    /// Start and end of the opening of a connection; `None`: an open one was used.
    pub connecting: Option<(Instant, Instant)>,
    /// When the head of the response was received, or the try failed.
    pub ended: Instant,
    /// Status of the response; 502 or 504 if there was none.
    pub status: u16,
    /// `None`: the try succeeded.
    pub failure: Option<TryFailureKind>,
}

impl ExchangeClock {
    /// Returns the Unix time in nanoseconds.
    pub fn unix_ns(&self, time: Instant) -> u64 {
        let since_start = time.saturating_duration_since(self.started);
        let started_at = self.started_at.duration_since(UNIX_EPOCH).unwrap_or_default();
        nanoseconds(started_at + since_start)
    }
}

/// Returns the duration in nanoseconds; enough for 584 years.
pub fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl TraceReport<'_> {
    /// Returns start and end of a part of the exchange. A part that did not end lasted until the end of the exchange.
    pub fn times_of(&self, part: ExchangePart<&str>) -> Option<(Instant, Instant)> {
        let step = self.steps.iter().find(|step| step.part == part)?;
        Some((step.started, step.ended.unwrap_or(self.ended)))
    }
}
