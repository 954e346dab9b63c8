//! Checks whether the transaction numbers and timestamps that a peer sends are possible. A member that is faulty or
//! malicious can send any frame, because it has the cluster secret.
//!
//! A span is one or more consecutive transactions of one writer.
//!
//! Invariant: no frame can make the numbers of transactions or the timestamps so large that honest nodes have no room
//! above them.
//!
//! Timestamps ahead of the cluster's clock are not a violation, because a node with a wrong clock sends them in good
//! faith. Such transactions are left out. They are pulled again later, and accepted once the clock has reached them.

use tidegate_proto::VersionVector;
use tidegate_proto::frame::{EntityRecord, Heartbeat, Span, Spans};

use crate::core::hybrid_clock::{TIMESTAMP_MAX, timestamp_at, unix_ms_of};
use crate::core::retired_origins;

/// Maximum number of transactions of one origin (writer): 1,000 per second for 34 years. Also the maximum epoch.
pub const COUNT_MAX: u64 = 1 << 40;
/// Maximum number of transactions of all origins. Revisions therefore never overflow, and are exact in JSON.
const SUM_MAX: u64 = 1 << 53;
/// Maximum time in ms by which a timestamp may be ahead of the cluster's clock.
pub const AHEAD_MAX_MS: u64 = 10_000;
/// Time in ms after which transactions that were left out are pulled again.
pub const RETRY_MS: u32 = 10_000;

/// Returns the rule that a version vector violates; `None` if it is valid.
pub fn vector_violation(vector: &VersionVector) -> Option<&'static str> {
    let is_possible = |(origin, count): (&String, &u64)| *count <= COUNT_MAX || origin == retired_origins::SUM;
    let is_possible =
        vector.epoch <= COUNT_MAX && vector.counts.iter().all(is_possible) && vector.revision().number <= SUM_MAX;
    (!is_possible).then_some("impossible number of transactions")
}

/// Returns the rule that the revision in a heartbeat violates; `None` if it is valid.
pub fn heartbeat_violation(heartbeat: &Heartbeat) -> Option<&'static str> {
    let revision = heartbeat.revision;
    let is_possible = revision.epoch <= COUNT_MAX && revision.number <= SUM_MAX;
    (!is_possible).then_some("impossible revision")
}

/// Returns the rule that a span violates; `None` if it is valid. Each transaction changes at least one entity, so a
/// span cannot have more transactions than changes.
pub fn span_violation(span: &Span) -> Option<&'static str> {
    if span.after >= span.upto {
        return Some("empty or reversed span");
    }
    (span.upto - span.after > span.changes.len() as u64).then_some("span with more transactions than changes")
}

// The name in earlier releases.
#[doc(hidden)]
pub use self::spans_frame_violation as spans_violation;

/// Returns the rule that a `Spans` frame violates; `None` if it is valid.
pub fn spans_frame_violation(spans: &Spans) -> Option<&'static str> {
    let is_applied = |span: &Span| span.epoch == spans.vector.epoch && span.upto <= spans.vector.count(&span.origin);
    let violation = vector_violation(&spans.vector).or_else(|| spans.spans.iter().find_map(span_violation));
    if violation.is_none() && !spans.spans.iter().all(is_applied) {
        return Some("span beyond the sender's version vector");
    }
    let times = || spans.spans.iter().flat_map(|span| &span.changes).map(|change| change.time);
    violation.or_else(|| times().any(|time| time > TIMESTAMP_MAX).then_some("timestamp out of range"))
}

/// Removes the spans with timestamps ahead of the cluster's clock. Returns the time in ms by which the removed changes
/// are ahead, at most; `None` if no span was removed.
pub fn remove_future_spans(spans: &mut Vec<Span>, cluster_ms: u64) -> Option<u64> {
    let latest = |span: &Span| span.changes.iter().map(|change| change.time).max().unwrap_or(0);
    let ahead_ms = spans.iter().filter_map(|span| ahead_ms(latest(span), cluster_ms)).max();
    if ahead_ms.is_some() {
        spans.retain(|span| self::ahead_ms(latest(span), cluster_ms).is_none());
    }
    ahead_ms
}

/// Removes the records with timestamps ahead of the cluster's clock from a complete configuration, and the writers of
/// these records from its version vector, so that their transactions still count as missing. Returns the time in ms by
/// which the removed records are ahead, at most; `None` if no record was removed.
pub fn remove_future_records(
    vector: &mut VersionVector,
    records: &mut Vec<EntityRecord>,
    cluster_ms: u64,
) -> Option<u64> {
    let mut most_ms = None;
    records.retain(|record| {
        let ahead_ms = ahead_ms(record.time, cluster_ms);
        if ahead_ms.is_some() {
            vector.counts.remove(&record.origin);
            most_ms = most_ms.max(ahead_ms);
        }
        ahead_ms.is_none()
    });
    most_ms
}

/// Returns by how many ms a timestamp is ahead of the cluster's clock, if that is more than `AHEAD_MAX_MS`.
fn ahead_ms(timestamp: u64, cluster_ms: u64) -> Option<u64> {
    let is_ahead = timestamp > timestamp_at(cluster_ms.saturating_add(AHEAD_MAX_MS));
    is_ahead.then(|| unix_ms_of(timestamp).saturating_sub(cluster_ms))
}

#[cfg(test)]
mod tests {
    use tidegate_proto::Revision;
    use tidegate_proto::frame::EntityChange;

    use super::*;

    const NOW_MS: u64 = 1_764_000_000_000;

    fn span(after: u64, upto: u64, times: &[u64]) -> Span {
        let change = |time: &u64| EntityChange { kind: "routes".into(), id: [1; 16], time: *time, text: None };
        Span { epoch: 1, origin: "w".into(), after, upto, changes: times.iter().map(change).collect() }
    }

    #[test]
    fn numbers_leave_room_for_later_transactions() {
        let vector = |epoch, count| VersionVector { epoch, counts: [("w".to_owned(), count)].into() };
        assert_eq!(vector_violation(&vector(1, COUNT_MAX)), None);
        assert!(vector_violation(&vector(1, COUNT_MAX + 1)).is_some());
        assert!(vector_violation(&vector(u64::MAX, 1)).is_some());
        let full = VersionVector {
            epoch: 1,
            counts: (0..tidegate_proto::ORIGINS_MAX).map(|number| (number.to_string(), COUNT_MAX)).collect(),
        };
        let heartbeat = |revision| Heartbeat {
            sequence: 1,
            revision,
            digest: 0,
            time_ms: 0,
            echo_ms: 0,
            echo_age_ms: 0,
            draining: false,
            extensions: Vec::new(),
        };
        assert_eq!(heartbeat_violation(&heartbeat(full.revision())), None, "the greatest possible revision");
        assert!(heartbeat_violation(&heartbeat(Revision::new(1, u64::MAX))).is_some());
    }

    #[test]
    fn a_span_has_at_least_one_change_per_transaction() {
        assert_eq!(span_violation(&span(4, 6, &[1, 2])), None);
        assert_eq!(span_violation(&span(4, 5, &[1, 2])), None);
        for impossible in
            [span(4, 5, &[]), span(4, 7, &[1, 2]), span(4, u64::MAX, &[1]), span(4, 4, &[1]), span(5, 4, &[1])]
        {
            assert!(span_violation(&impossible).is_some(), "{impossible:?}");
        }
    }

    #[test]
    fn transactions_ahead_of_the_clock_are_left_out_until_the_clock_reaches_them() {
        let (near, far) = (timestamp_at(NOW_MS + AHEAD_MAX_MS), timestamp_at(NOW_MS + 60_000));
        let mut spans = vec![span(0, 1, &[near]), span(1, 2, &[near, far]), span(2, 3, &[u64::MAX / 2])];
        let mut later = spans.clone();
        assert!(remove_future_spans(&mut spans, NOW_MS) > Some(60_000));
        assert_eq!(spans, [span(0, 1, &[near])]);
        later.truncate(2);
        assert_eq!((remove_future_spans(&mut later, NOW_MS + 50_000), later.len()), (None, 2));
    }

    #[test]
    fn the_writer_of_a_record_ahead_of_the_clock_still_counts_as_missing() {
        let record = |id: u8, time, origin: &str| EntityRecord {
            kind: "routes".into(),
            id: [id; 16],
            time,
            origin: origin.into(),
            text: None,
        };
        let mut records = vec![record(1, timestamp_at(NOW_MS), "a"), record(2, timestamp_at(NOW_MS + 60_000), "b")];
        let mut vector = VersionVector { epoch: 1, counts: [("a".to_owned(), 3), ("b".to_owned(), 4)].into() };
        assert_eq!(remove_future_records(&mut vector, &mut records, NOW_MS), Some(60_000));
        assert_eq!((records.len(), vector.count("a"), vector.count("b")), (1, 3, 0));
    }
}
