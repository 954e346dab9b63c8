//! Health of one address as a state machine, with the rules of Kong's library `lua-resty-healthcheck`.
//!
//! Active and passive checks share the four counters of an address, but each has its own limits. An event whose limit
//! is 0 is ignored entirely. So with the default limits a success does not reset the counters of failures.

/// Status of an address. `Healthy` and `MostlyHealthy` addresses receive requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HealthStatus {
    #[default]
    Healthy,
    /// Healthy, but with failures. Their number is still below the limit.
    MostlyHealthy,
    /// Unhealthy, but with successes. Their number is still below the limit.
    MostlyUnhealthy,
    Unhealthy,
}

/// Result of a request or a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthEvent {
    Success,
    /// A response whose status counts as a failure.
    HttpFailure,
    /// The connection failed.
    TcpFailure,
    Timeout,
}

/// Number of events of each kind after which the status changes. 0: these events are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealthLimits {
    pub successes: u8,
    pub http_failures: u8,
    pub tcp_failures: u8,
    pub timeouts: u8,
}

/// Status and counters of one address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealthState {
    pub status: HealthStatus,
    /// Whether a circuit breaker pauses the address.
    pub is_paused: bool,
    successes: u8,
    http_failures: u8,
    tcp_failures: u8,
    timeouts: u8,
}

impl HealthState {
    /// Returns the state after a manual change, which clears the counters.
    pub fn set_manually(is_healthy: bool) -> Self {
        let status = if is_healthy { HealthStatus::Healthy } else { HealthStatus::Unhealthy };
        Self { status, ..Self::default() }
    }

    /// Returns the state after a circuit breaker has begun or ended a pause.
    pub fn paused(self, is_paused: bool) -> Self {
        Self { is_paused, ..self }
    }

    /// Whether the address receives requests.
    pub fn is_available(self) -> bool {
        !self.is_paused && matches!(self.status, HealthStatus::Healthy | HealthStatus::MostlyHealthy)
    }

    /// Returns the state after `event`. `limits` are those of the check that observed the event.
    #[must_use]
    pub fn after(mut self, event: HealthEvent, limits: &HealthLimits) -> Self {
        let (counter, limit) = match event {
            HealthEvent::Success => return self.after_success(limits.successes),
            HealthEvent::HttpFailure => (&mut self.http_failures, limits.http_failures),
            HealthEvent::TcpFailure => (&mut self.tcp_failures, limits.tcp_failures),
            HealthEvent::Timeout => (&mut self.timeouts, limits.timeouts),
        };
        if limit == 0 || self.status == HealthStatus::Unhealthy {
            return self;
        }
        *counter = counter.saturating_add(1);
        let is_reached = *counter >= limit;
        self.successes = 0;
        if is_reached {
            self.status = HealthStatus::Unhealthy;
        } else if self.status == HealthStatus::Healthy {
            self.status = HealthStatus::MostlyHealthy;
        }
        self
    }

    fn after_success(self, limit: u8) -> Self {
        if limit == 0 || self.status == HealthStatus::Healthy {
            return self;
        }
        let successes = self.successes.saturating_add(1);
        let status = match self.status {
            _ if successes >= limit => HealthStatus::Healthy,
            HealthStatus::Unhealthy => HealthStatus::MostlyUnhealthy,
            status => status,
        };
        Self { status, successes, is_paused: self.is_paused, ..Self::default() }
    }

    /// Packs the state into an integer, so that it can be stored in an atomic.
    pub fn to_bits(self) -> u64 {
        let Self { status, is_paused, successes, http_failures, tcp_failures, timeouts } = self;
        u64::from_le_bytes([status as u8, successes, http_failures, tcp_failures, timeouts, is_paused.into(), 0, 0])
    }

    pub fn from_bits(bits: u64) -> Self {
        let [status, successes, http_failures, tcp_failures, timeouts, is_paused, ..] = bits.to_le_bytes();
        let status = match status {
            0 => HealthStatus::Healthy,
            1 => HealthStatus::MostlyHealthy,
            2 => HealthStatus::MostlyUnhealthy,
            _ => HealthStatus::Unhealthy,
        };
        Self { status, is_paused: is_paused != 0, successes, http_failures, tcp_failures, timeouts }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: HealthLimits = HealthLimits { successes: 2, http_failures: 3, tcp_failures: 1, timeouts: 2 };

    /// Returns the statuses after each event: `h`, `H`, `U`, `u` for healthy, mostly healthy, mostly unhealthy and
    /// unhealthy. Events: `s` success, `f` HTTP failure, `c` TCP failure, `t` timeout.
    fn run(limits: &HealthLimits, events: &str) -> String {
        let mut state = HealthState::default();
        let status = |event: char| {
            let event = match event {
                's' => HealthEvent::Success,
                'f' => HealthEvent::HttpFailure,
                'c' => HealthEvent::TcpFailure,
                _ => HealthEvent::Timeout,
            };
            state = state.after(event, limits);
            assert_eq!(HealthState::from_bits(state.to_bits()), state);
            match state.status {
                HealthStatus::Healthy => 'h',
                HealthStatus::MostlyHealthy => 'H',
                HealthStatus::MostlyUnhealthy => 'U',
                HealthStatus::Unhealthy => 'u',
            }
        };
        events.chars().map(status).collect()
    }

    #[test]
    fn status_follows_the_limits() {
        let table = [
            ("sss", "hhh"),
            ("fff", "HHu"),
            ("c", "u"),
            ("tt", "Hu"),
            // Failures of different kinds have different counters.
            ("ftft", "HHHu"),
            // A success resets the counters of failures, even if the address is not healthy again.
            ("ffsff", "HHHHH"),
            ("ffsfff", "HHHHHu"),
            ("css", "uUh"),
            ("csf", "uUU"),
            ("csc", "uUu"),
            ("csfss", "uUUUh"),
            ("cff", "uuu"),
        ];
        for (events, expected) in table {
            assert_eq!(run(&LIMITS, events), expected, "{events}");
        }
    }

    #[test]
    fn events_without_a_limit_are_ignored() {
        let limits = HealthLimits { successes: 0, http_failures: 2, tcp_failures: 0, timeouts: 0 };
        assert_eq!(run(&limits, "ctctct"), "hhhhhh");
        // Successes do not reset the counter, so failures add up.
        assert_eq!(run(&limits, "fsssf"), "HHHHu");
    }

    #[test]
    fn manual_changes_clear_the_counters() {
        let failed = HealthState::default().after(HealthEvent::HttpFailure, &LIMITS);
        let healthy = HealthState::set_manually(true);
        assert_ne!(failed, healthy);
        assert_eq!((healthy, healthy.is_available()), (HealthState::default(), true));
        assert!(!HealthState::set_manually(false).is_available());
    }
}
