//! Options of the health checks of an upstream.

use std::time::Duration;

use crate::balancer::health::{HealthEvent, HealthLimits};

/// Time between two measurements of the connect time of an address that is not checked.
const MEASURE_INTERVAL: Duration = Duration::from_secs(30);

/// A set of HTTP statuses from 0 to 1023.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatusSet([u64; 16]);

impl FromIterator<u16> for StatusSet {
    fn from_iter<T: IntoIterator<Item = u16>>(statuses: T) -> Self {
        let mut set = Self::default();
        for status in statuses {
            if let Some(word) = set.0.get_mut(usize::from(status / 64)) {
                *word |= 1 << (status % 64);
            }
        }
        set
    }
}

impl StatusSet {
    pub fn contains(&self, status: u16) -> bool {
        self.0.get(usize::from(status / 64)).is_some_and(|word| word & 1 << (status % 64) != 0)
    }
}

/// How the responses of one kind of check change the health of an address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckRules {
    pub limits: HealthLimits,
    pub healthy_statuses: StatusSet,
    pub unhealthy_statuses: StatusSet,
}

impl CheckRules {
    /// Returns the event for a response with this status; `None` if the status is in neither set.
    pub fn event(&self, status: u16) -> Option<HealthEvent> {
        if self.healthy_statuses.contains(status) {
            Some(HealthEvent::Success)
        } else {
            self.unhealthy_statuses.contains(status).then_some(HealthEvent::HttpFailure)
        }
    }
}

/// The header that makes a probe a call of the gRPC health service.
pub const GRPC_PROBE_HEADER: (&str, &str) = ("content-type", "application/grpc");

/// Protocol of a probe. gRPC probes are `Http` or `Https`; see `ProbeOptions::is_grpc`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProbeKind {
    #[default]
    Http,
    Https,
    /// No probes. In Kong, the type `tcp` concerns only streams; see `ProbeOptions::for_streams`.
    Disabled,
}

/// Options of active checks: requests that the gateway sends to the targets itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProbeOptions {
    pub kind: ProbeKind,
    pub timeout: Duration,
    /// Maximum number of simultaneous probes of the upstream.
    pub concurrency: usize,
    pub path: Box<str>,
    /// TLS server name; `None`: the host of the request.
    pub sni: Option<Box<str>>,
    pub verify_certificate: bool,
    pub headers: Box<[(Box<str>, Box<str>)]>,
    /// Time between two checks of an available address; zero: it is not checked.
    pub healthy_interval: Duration,
    /// Time between two checks of an address that is not available; zero: it is not checked.
    pub unhealthy_interval: Duration,
    /// Whether the nodes of a region share the checks.
    pub is_shared: bool,
    /// Whether the connect times of all addresses are measured, even without active checks.
    pub measures_distance: bool,
    pub rules: CheckRules,
}

impl ProbeOptions {
    /// Returns the options for an upstream that streams use: checks of the type `tcp` then open a connection. They are
    /// `ProbeKind::Http` without a path.
    pub fn for_streams(&self) -> Self {
        match self.kind {
            ProbeKind::Disabled => Self { kind: ProbeKind::Http, path: "".into(), headers: [].into(), ..self.clone() },
            ProbeKind::Http | ProbeKind::Https => self.clone(),
        }
    }

    /// Whether a check succeeds when its connection is open.
    pub fn only_connects(&self) -> bool {
        self.path.is_empty()
    }

    /// Whether a check calls the gRPC health service. `path` is then a slash and the name of the checked service.
    pub fn is_grpc(&self) -> bool {
        self.headers.iter().any(|(name, value)| (&**name, &**value) == GRPC_PROBE_HEADER)
    }

    /// Returns the time between two checks of an address; `None` if it is not checked.
    pub fn check_interval(&self, is_available: bool) -> Option<Duration> {
        let interval = if is_available { self.healthy_interval } else { self.unhealthy_interval };
        Some(interval).filter(|interval| !interval.is_zero() && self.kind != ProbeKind::Disabled)
    }

    /// Returns the time between two probes of an address; `None` if it is not probed. A probe of an address that is not
    /// checked only opens a connection, to measure the connect time.
    pub fn interval(&self, is_available: bool) -> Option<Duration> {
        self.check_interval(is_available).or(self.measures_distance.then_some(MEASURE_INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses_in_neither_set_are_ignored() {
        let rules = CheckRules {
            limits: HealthLimits::default(),
            healthy_statuses: [200, 302, 999].into_iter().collect(),
            unhealthy_statuses: [429, 500, u16::MAX].into_iter().collect(),
        };
        let table = [
            (200, Some(HealthEvent::Success)),
            (999, Some(HealthEvent::Success)),
            (500, Some(HealthEvent::HttpFailure)),
            (201, None),
            (u16::MAX, None),
        ];
        for (status, event) in table {
            assert_eq!(rules.event(status), event, "{status}");
        }
    }
}
