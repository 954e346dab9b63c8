//! Decides when a silent connection gets a PING, and when it is closed. A pure state machine.
//!
//! By default, gRPC servers tolerate two pings that follow another within five minutes, or within two hours on an idle
//! connection, and close the connection at the third. The count restarts when the server sends a part of a response.

use std::time::Duration;

use tokio::time::Instant;

/// Time without received bytes after which a PING is sent, and then the time for its answer.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Time between further pings while streams are open.
const BUSY_INTERVAL: Duration = Duration::from_secs(5 * 60 + 10);
/// Time between further pings while no stream is open.
const IDLE_INTERVAL: Duration = Duration::from_secs(2 * 3_600 + 10);

/// The timers of one connection.
pub(super) struct Liveness {
    /// Time after which a connection without streams is closed; zero: never.
    idle_timeout: Duration,
    idle_since: Option<Instant>,
    read_at: Instant,
    /// Time of the first request since bytes were last read.
    requested_at: Option<Instant>,
    /// Time of a PING since which nothing was read.
    pinged_at: Option<Instant>,
    /// Number of pings since the last part of a response.
    pings: u8,
}

/// What has happened on a connection since the last decision.
#[derive(Clone, Copy, Default)]
pub(super) struct ConnectionEvents {
    pub(super) has_read: bool,
    pub(super) has_request: bool,
    pub(super) has_response: bool,
    /// Whether no stream is open now.
    pub(super) is_idle: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LivenessAction {
    /// Decide again at this time.
    Wait(Instant),
    /// Send a PING, and decide again.
    Ping,
    /// Close the connection, which was idle for too long.
    Expire,
    /// Drop the connection: the upstream did not answer a PING.
    Abandon,
}

impl Liveness {
    pub(super) fn new(idle_timeout: Duration, now: Instant) -> Self {
        Self { idle_timeout, idle_since: None, read_at: now, requested_at: None, pinged_at: None, pings: 0 }
    }

    pub(super) fn decide(&mut self, events: ConnectionEvents, now: Instant) -> LivenessAction {
        if events.has_read {
            self.read_at = now;
            self.requested_at = None;
            self.pinged_at = None;
        }
        if events.has_request {
            self.requested_at = self.requested_at.or(Some(now));
            self.idle_since = None;
        }
        if events.has_response {
            self.pings = 0;
        }
        self.idle_since = events.is_idle.then(|| self.idle_since.unwrap_or(now));
        let expires_at = self.idle_since.filter(|_| !self.idle_timeout.is_zero());
        let expires_at = expires_at.and_then(|since| since.checked_add(self.idle_timeout));
        let due_at = match (self.pinged_at, self.pings, self.requested_at) {
            (Some(pinged_at), _, _) => pinged_at + SILENCE_MAX,
            (None, 0, _) => self.read_at + SILENCE_MAX,
            (None, 1, Some(requested_at)) => requested_at + SILENCE_MAX,
            (None, _, _) => self.read_at + if events.is_idle { IDLE_INTERVAL } else { BUSY_INTERVAL },
        };
        if expires_at.is_some_and(|expires_at| now >= expires_at) {
            LivenessAction::Expire
        } else if now < due_at {
            LivenessAction::Wait(expires_at.map_or(due_at, |expires_at| expires_at.min(due_at)))
        } else if self.pinged_at.replace(now).is_some() {
            LivenessAction::Abandon
        } else {
            self.pings = self.pings.saturating_add(1);
            LivenessAction::Ping
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds of the pings within 1,000 s, and how and when the connection ends. `request_s`: the seconds
    /// at which requests begin that get no response.
    fn run(request_s: &[u64], answers_pings: bool) -> (Vec<u64>, Option<(LivenessAction, u64)>) {
        let start = Instant::now();
        let (mut liveness, mut pings) = (Liveness::new(Duration::from_secs(60), start), Vec::<u64>::new());
        for second in 0..1_000 {
            let events = ConnectionEvents {
                has_read: answers_pings && pings.last().is_some_and(|ping| ping + 1 == second),
                has_request: request_s.contains(&second),
                has_response: false,
                is_idle: request_s.first().is_none_or(|first| second < *first),
            };
            match liveness.decide(events, start + Duration::from_secs(second)) {
                LivenessAction::Wait(at) => assert!(at > start + Duration::from_secs(second)),
                LivenessAction::Ping => pings.push(second),
                end => return (pings, Some((end, second))),
            }
        }
        (pings, None)
    }

    #[test]
    fn an_idle_connection_is_pinged_once_and_expires() {
        assert_eq!(run(&[], true), (vec![10], Some((LivenessAction::Expire, 60))));
    }

    #[test]
    fn a_connection_without_an_answer_is_abandoned() {
        assert_eq!(run(&[], false), (vec![10], Some((LivenessAction::Abandon, 20))));
        assert_eq!(run(&[0, 5, 15], false), (vec![10], Some((LivenessAction::Abandon, 20))));
    }

    #[test]
    fn pings_stay_within_what_grpc_servers_tolerate() {
        assert_eq!(run(&[0], true), (vec![10, 321, 632, 943], None));
        assert_eq!(run(&[0, 30, 60, 90], true), (vec![10, 40, 351, 662, 973], None));
    }
}
