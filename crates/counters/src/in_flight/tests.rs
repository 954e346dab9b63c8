//! Tests of one table, and of several that exchange reports with a delay, on a virtual clock.

use std::collections::VecDeque;

use futures_util::FutureExt;

use super::*;

const ONE: SlotLimit = SlotLimit { places: 1, queue_len: 2, is_shared: true };
const PATIENCE: Duration = Duration::from_secs(60);

fn taken(outcome: SlotOutcome) -> HeldSlot {
    let SlotOutcome::Taken(slot, _) = outcome else { panic!("the request got no slot") };
    slot
}

fn queued(outcome: SlotOutcome) -> QueuedSlot {
    let SlotOutcome::Queued(slot) = outcome else { panic!("the request was not queued") };
    slot
}

fn member(node_id: &str) -> Arc<InProgress> {
    let table = Arc::<InProgress>::default();
    table.join(node_id);
    table
}

fn entries(table: &InProgress) -> usize {
    let of_shard = |shard: &Shard| shard.subjects.len() + shard.pending.len() + shard.peer_reports;
    table.shards.iter().map(|shard| of_shard(&shard.locked())).sum()
}

#[tokio::test(start_paused = true)]
async fn waiting_requests_get_slots_in_order_and_leave_nothing_behind() {
    let table = Arc::<InProgress>::default();
    let first = taken(table.take(7, ONE));
    let (second, third) = (queued(table.take(7, ONE)), queued(table.take(7, ONE)));
    assert!(matches!(table.take(7, ONE), SlotOutcome::Refused));
    drop(taken(table.take(8, ONE)));
    drop(first);
    let second = second.wait(PATIENCE).now_or_never().unwrap().unwrap();
    assert_eq!(table.read(7), (1, 1));
    assert!(third.wait(PATIENCE).await.is_none());
    assert_eq!(table.stats(), SlotStats { held: 1, waiting: 0, refused: 2 });
    drop(second);
    assert_eq!(entries(&table), 0);
}

#[test]
fn a_request_that_leaves_just_after_its_turn_passes_the_slot_on() {
    let table = Arc::<InProgress>::default();
    let first = taken(table.take(7, ONE));
    let (second, third) = (queued(table.take(7, ONE)), queued(table.take(7, ONE)));
    drop((first, second));
    assert_eq!(table.read(7), (1, 0));
    drop(third);
    assert_eq!(entries(&table), 0);
}

#[test]
fn a_changed_limit_applies_to_the_slots_that_are_held() {
    let table = Arc::<InProgress>::default();
    let limit = |slots| SlotLimit { places: slots, ..ONE };
    let _held = (taken(table.take(7, limit(2))), taken(table.take(7, limit(2))), queued(table.take(7, limit(1))));
    let _fourth = taken(table.take(7, limit(4)));
    assert_eq!(table.read(7), (4, 0));
}

#[test]
fn the_slots_of_a_peer_count_until_it_is_dropped_and_only_for_shared_limits() {
    let table = member("a");
    let mut peer = table.peer("b");
    (7..9).for_each(|subject| peer.receive(subject, SlotReport { held: 1, wanted: 0 }));
    drop(taken(table.take(8, SlotLimit { is_shared: false, ..ONE })));
    let waiting = queued(table.take(7, ONE));
    assert_eq!(table.report(0), [(7, SlotReport { held: 0, wanted: 1 })]);
    drop(peer);
    assert_eq!(table.report(1), [(7, SlotReport { held: 1, wanted: 1 })]);
    assert_eq!((table.report(2).len(), table.reported().len()), (0, 1));
    drop(waiting);
    assert_eq!(table.report(3), [(7, SlotReport::default())]);
    assert_eq!(entries(&table), 0);
}

#[test]
fn the_reports_of_peers_are_bounded() {
    let table = member("a");
    let mut peer = table.peer("b");
    let subjects = (0..PEER_REPORTS_MAX + 10).map(|number| (number * SHARDS) as u64);
    subjects.for_each(|subject| peer.receive(subject, SlotReport { held: 1, wanted: 1 }));
    assert_eq!((peer.subjects.len(), table.shard(0).subjects.len()), (PEER_REPORTS_MAX, PEER_REPORTS_MAX));
    drop(peer);
    assert_eq!(entries(&table), 0);
}

/// Runs nodes with a round trip of 150 ms for 20 s. `offered`: the requests in progress that each node would have
/// without a limit. Returns the mean number in progress on each node after the first 6 s.
fn simulate(slots: u32, duration_ms: u64, offered: &[f64]) -> Vec<f64> {
    let (limit, measured_ms) = (SlotLimit { places: slots, queue_len: 0, is_shared: true }, 6_000..20_000_u64);
    let tables: Vec<_> = (0..offered.len()).map(|node| member(&node.to_string())).collect();
    let receivers = |from: usize| {
        let others = tables.iter().enumerate().filter(|(node, _)| *node != from);
        others.map(|(_, table)| table.peer(&from.to_string())).collect::<Vec<_>>()
    };
    let mut receivers: Vec<_> = (0..tables.len()).map(receivers).collect();
    let (mut running, mut in_flight) = (VecDeque::new(), VecDeque::new());
    let (mut draws, mut means) = (0_u64, vec![0.0; tables.len()]);
    for now_ms in 0..measured_ms.end {
        while running.front().is_some_and(|(end_ms, _)| *end_ms <= now_ms) {
            running.pop_front();
        }
        while in_flight.front().is_some_and(|(at_ms, _, _)| *at_ms <= now_ms) {
            let (_, from, (subject, report)): (u64, usize, _) = in_flight.pop_front().unwrap();
            receivers[from].iter_mut().for_each(|peer| peer.receive(subject, report));
        }
        for (node, table) in tables.iter().enumerate() {
            draws += 1;
            let random = xxh3_64(&draws.to_le_bytes()) as f64 / u64::MAX as f64;
            for _ in 0..(offered[node] / duration_ms as f64 + random) as u32 {
                if let SlotOutcome::Taken(slot, _) = table.take(7, limit) {
                    running.push_back((now_ms + duration_ms, slot));
                }
            }
            if (now_ms + 7 * node as u64).is_multiple_of(20) {
                in_flight.extend(table.report(now_ms).into_iter().map(|change| (now_ms + 75, node, change)));
            }
            if measured_ms.contains(&now_ms) {
                means[node] += table.read(7).0 as f64 / (measured_ms.end - measured_ms.start) as f64;
            }
        }
    }
    means
}

#[test]
fn overloaded_nodes_fill_the_limit_in_equal_parts_however_long_requests_take() {
    for duration_ms in [50, 300, 2_000] {
        let means = simulate(100, duration_ms, &[200.0; 5]);
        assert!(means.iter().all(|mean| (19.0..=21.0).contains(mean)), "{duration_ms} ms: {means:?}");
    }
}

#[test]
fn one_overloaded_node_gets_the_slots_that_the_others_leave() {
    let means = simulate(100, 300, &[1_000.0, 2.0, 2.0, 0.0, 0.0]);
    assert!((90.0..=105.0).contains(&means.iter().sum::<f64>()) && means[1] > 1.0, "{means:?}");
}

#[test]
fn nodes_take_turns_when_there_are_fewer_slots_than_nodes() {
    let means = simulate(2, 100, &[20.0; 3]);
    assert!((1.6..=2.1).contains(&means.iter().sum::<f64>()) && means.iter().all(|mean| *mean > 0.1), "{means:?}");
}
