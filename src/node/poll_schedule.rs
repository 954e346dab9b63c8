//! Decides when a node polls the database. The time is an argument.
//!
//! The nodes that keep connections take turns, so that a cluster polls once in each interval. All turns follow the wall
//! clock: the nodes need no messages to agree on them, and with a long interval they use the database at the same time.

use std::time::Duration;

/// Minimum interval of the nodes that keep no connection, and the time over which their turns are spread.
pub(super) const INFREQUENT_POLL: Duration = Duration::from_secs(300);

/// Minimum pause until a turn, so that a timer that ends a little early does not cause a second poll.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// When one node polls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PollSchedule {
    /// The time within which this node or a peer polls.
    pub interval: Duration,
    /// `None`: the node pauses for `interval` after each poll.
    turn: Option<PollTurn>,
}

/// The Unix times that are `offset` after a multiple of `period`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PollTurn {
    period: Duration,
    offset: Duration,
}

impl PollSchedule {
    pub(super) fn alone(interval: Duration) -> Self {
        Self { interval, turn: None }
    }

    /// Returns the schedule of one of `count` nodes that take turns. `place` counts from 0.
    pub(super) fn in_turns(interval: Duration, place: usize, count: usize) -> Self {
        let times = |factor: usize| interval.saturating_mul(u32::try_from(factor).unwrap_or(u32::MAX));
        Self { interval, turn: (count > 1).then(|| PollTurn { period: times(count), offset: times(place) }) }
    }

    /// Returns the schedule of a node that keeps no connection. `offset` is random, and below `INFREQUENT_POLL`.
    pub(super) fn infrequent(configured: Duration, offset: Duration) -> Self {
        let interval = configured.max(INFREQUENT_POLL);
        Self { interval, turn: Some(PollTurn { period: interval, offset }) }
    }

    /// Returns the time from the end of a poll to the next one.
    pub(super) fn pause(self, unix_ms: u64) -> Duration {
        let Some(PollTurn { period, offset }) = self.turn else { return self.interval };
        let earliest = Duration::from_millis(unix_ms) + PAUSE_MIN;
        let passed_ms = earliest.saturating_sub(offset).as_millis() % period.as_millis().max(1);
        let passed = Duration::from_millis(u64::try_from(passed_ms).unwrap_or(0));
        period.saturating_sub(passed).saturating_add(PAUSE_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn three_nodes_poll_once_in_each_interval() {
        let pauses =
            |unix_ms| [0, 1, 2].map(|place| PollSchedule::in_turns(SECOND, place, 3).pause(unix_ms).as_millis());
        assert_eq!(pauses(30_100), [2_900, 900, 1_900]);
        assert_eq!(pauses(30_999), [2_001, 3_001, 1_001]);
        assert_eq!(PollSchedule::in_turns(SECOND, 0, 1).pause(30_100), SECOND);
    }

    #[test]
    fn other_nodes_poll_soon_after_those_that_keep_connections() {
        let unix_ms = 36_600_000;
        assert_eq!(PollSchedule::in_turns(HOUR, 2, 3).pause(unix_ms).as_secs(), 3_000);
        assert_eq!(PollSchedule::infrequent(HOUR, SECOND * 70).pause(unix_ms).as_secs(), 3_070);
        assert_eq!(PollSchedule::infrequent(SECOND, SECOND * 70).pause(unix_ms).as_secs(), 70);
    }
}
