//! Describes a client, its limit, and what it may expect.

use crate::limits::clients::plugin::LimitRule;
use crate::network::Delays;

#[derive(Clone, Debug)]
pub struct ClientScenario {
    pub name: String,
    pub nodes: usize,
    pub delays: Delays,
    pub rule: LimitRule,
    pub behaviour: Behaviour,
    /// Time in ms after which the waits and the served part of the limit are measured.
    pub warm_up_ms: u64,
    pub bounds: ClientBounds,
}

#[derive(Clone, Debug)]
pub enum Behaviour {
    /// Sends these requests, whatever the answers are.
    Script(Vec<Series>),
    /// Each thread sends one request after the other, and sleeps for `Retry-After` after a refusal. It needs
    /// between `turnaround_ms` and three times as long from a response to its next request.
    Threads { count: u64, route: Itinerary, windows: u64, turnaround_ms: u64 },
}

/// Requests at even intervals.
#[derive(Clone, Copy, Debug)]
pub struct Series {
    pub from_ms: u64,
    pub count: u64,
    /// With 0, all requests arrive at once.
    pub over_ms: u64,
    pub route: Itinerary,
}

/// The nodes at which requests arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Itinerary {
    Home,
    /// The node that is this many places after the home.
    Away(usize),
    /// The home and the node next to it, in turn. In `Delays::Grouped` with two nodes, these are one region.
    InRegion,
    InTurn,
    AtRandom,
}

/// The bounds of a scenario. Parts of the limit are in percent.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientBounds {
    pub is_never_refused: bool,
    /// Whether a client that exceeds its limit in some windows must be served in the others.
    pub is_served_below_limit: bool,
    /// Whether no request may wait after the warm-up.
    pub never_waits: bool,
    /// The longest wait after the warm-up.
    pub wait_max_ms: Option<u64>,
    /// The least and the most that the fullest window of each client admits, in requests.
    pub burst: Option<(u64, u64)>,
    /// The least and the most that the windows after the warm-up admit on average.
    pub served_min: Option<u64>,
    pub served_max: Option<u64>,
    /// The most that the fullest window of a client may admit, and the most that its other windows may.
    pub admitted_max: Option<(u64, u64)>,
}

impl ClientScenario {
    /// Returns the number of clients that behave alike, each with its own counter, home and start. Small limits get more,
    /// because each client has only one last request.
    pub fn clients(&self) -> usize {
        match self.behaviour {
            Behaviour::Script(_) => (400 / self.rule.limit as usize).clamp(1, 12),
            Behaviour::Threads { .. } => 1,
        }
    }

    /// Returns the time in ms in which a client sends.
    pub fn duration_ms(&self) -> u64 {
        match &self.behaviour {
            Behaviour::Script(script) => script.iter().map(|it| it.from_ms + it.over_ms.max(1)).max().unwrap_or(0),
            Behaviour::Threads { windows, .. } => windows * self.rule.window_ms(),
        }
    }
}

impl Series {
    pub fn burst(from_ms: u64, count: u64, route: Itinerary) -> Self {
        Self { from_ms, count, over_ms: 0, route }
    }

    pub fn paced(from_ms: u64, count: u64, per_s: u64, route: Itinerary) -> Self {
        Self { from_ms, count, over_ms: count * 1_000 / per_s, route }
    }
}

impl ClientBounds {
    /// Describes the bounds, for the table.
    pub fn describe(&self) -> String {
        let admitted = |(fullest, others): (u64, u64)| match fullest == others {
            true => format!("admitted ≤ {fullest} %"),
            false => format!("admitted ≤ {fullest} % in one window, ≤ {others} % in the others"),
        };
        let words = [
            self.is_never_refused.then(|| "no refusal".to_owned()),
            self.is_served_below_limit.then(|| "no refusal below the limit".to_owned()),
            self.never_waits.then(|| "no wait".to_owned()),
            self.wait_max_ms.map(|most| format!("wait ≤ {most} ms")),
            self.burst.map(|(least, most)| format!("{least} to {most} admitted")),
            self.served_min.map(|least| format!("served ≥ {least} %")),
            self.served_max.map(|most| format!("served ≤ {most} %")),
            self.admitted_max.map(admitted),
        ];
        words.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }
}
