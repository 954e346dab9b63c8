//! Two nodes with a simulated network between them.

mod bursts;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use tidegate_proto::frame::{Frame, SlotGroup};
use uuid::Uuid;

use super::*;
use crate::checkpoint::{CounterId, Total};
use crate::counter::{Consistency, CounterOptions, Limit, Period};
use crate::sync::batch::Remark;

const NOW_MS: u64 = 1_764_000_000_000;

/// Nodes "a" and "b", and the frames between them, which arrive after 10 ms.
struct Pair {
    nodes: Vec<(CounterSync, Arc<Counters>)>,
    /// (time of arrival, index of the receiver, frame)
    in_flight: Vec<(u64, usize, SyncInput)>,
    now_ms: u64,
}

fn process(node_id: &str, incarnation: u64) -> (CounterSync, Arc<Counters>) {
    let counters = Arc::new(Counters::new(CounterOptions { capacity: 1_000, key: [7; 16] }));
    let me = SyncIdentity { node_id: node_id.to_owned(), incarnation };
    let options = SyncOptions { budget_per_s: 1 << 20, partition: PartitionPolicy::Redistribute };
    (CounterSync::new(me, counters.clone(), options, NOW_MS), counters)
}

impl Pair {
    fn new() -> Self {
        let mut pair = Self { nodes: vec![process("a", 1), process("b", 1)], in_flight: Vec::new(), now_ms: NOW_MS };
        for (at, peer) in [(0, "b"), (1, "a")] {
            let peer = peer.to_owned();
            pair.nodes[at].0.on(SyncInput::Connected { peer: peer.clone(), incarnation: 1 }, NOW_MS);
            pair.nodes[at].0.on(SyncInput::Rtt { peer, rtt_ms: 20 }, NOW_MS);
        }
        pair
    }

    /// Lets this number of ms pass, and calls `each` in every ms.
    fn run(&mut self, ms: u64, mut each: impl FnMut(&mut Self)) {
        for _ in 0..ms {
            self.now_ms += 1;
            each(self);
            let due: Vec<_> = self.in_flight.extract_if(.., |(at_ms, ..)| *at_ms <= self.now_ms).collect();
            for (_, to, input) in due {
                self.nodes[to].0.on(input, self.now_ms);
            }
            for from in 0..2 {
                if self.now_ms < self.nodes[from].0.wake_ms() {
                    continue;
                }
                for SyncOutput::Send { frame, .. } in self.nodes[from].0.poll(self.now_ms) {
                    let peer = ["a", "b"][from].to_owned();
                    let input = match frame {
                        Frame::Counts(counts) => SyncInput::Counts { peer, counts },
                        Frame::CountsPull(_) => SyncInput::CountsPull { peer },
                        other => panic!("{other:?}"),
                    };
                    self.in_flight.push((self.now_ms + 10, 1 - from, input));
                }
            }
        }
    }

    /// Sends a hit to the node with the index `at`. Returns whether it was admitted.
    fn hit(&self, at: usize, period: Period, limit: f64) -> bool {
        self.nodes[at].1.hit(5, Consistency::Cluster, &[Limit { period, limit }], self.now_ms).admitted
    }
}

#[test]
fn hits_admitted_by_one_node_count_on_the_other() {
    let mut pair = Pair::new();
    pair.run(1_500, |_| {});
    for _ in 0..7 {
        assert!(pair.hit(0, Period::Minute, 10.0));
    }
    pair.run(1_400, |_| {});
    let admitted = (0..20).filter(|_| pair.hit(1, Period::Minute, 10.0)).count();
    assert_eq!(admitted, 3);
}

#[test]
fn two_busy_nodes_keep_a_common_limit_per_minute() {
    let mut pair = Pair::new();
    let mut admitted = 0;
    pair.run(100, |_| {});
    pair.run(50_000, |pair| {
        if pair.now_ms % 3 == 0 {
            admitted += u64::from(pair.hit((pair.now_ms / 3 % 2) as usize, Period::Minute, 600.0));
        }
    });
    assert!((597..=603).contains(&admitted), "{admitted}");
}

/// Sends a hit every `pause_ms` to a node, `count` in all. Returns how many were admitted.
fn admitted_of(pair: &mut Pair, at: usize, count: u64, pause_ms: u64) -> u64 {
    let mut admitted = 0;
    pair.run(count * pause_ms, |pair| {
        admitted += u64::from(pair.now_ms % pause_ms == 0 && pair.hit(at, Period::Month, 100.0));
    });
    admitted
}

#[test]
fn the_last_hit_of_a_quota_is_admitted_after_a_burst_at_a_peer() {
    let mut pair = Pair::new();
    pair.run(1_500, |_| {});
    assert_eq!(admitted_of(&mut pair, 0, 60, 2), 60);
    assert_eq!(admitted_of(&mut pair, 1, 60, 2) + admitted_of(&mut pair, 1, 400, 50), 40);
}

#[test]
fn no_part_of_a_quota_stays_reserved_for_a_peer_that_has_left_or_died() {
    let admitted_after = |depart: fn(&mut CounterSync, u64)| {
        let mut pair = Pair::new();
        pair.run(1_500, |_| {});
        assert_eq!(admitted_of(&mut pair, 0, 40, 2), 40);
        pair.nodes[0].0.on(SyncInput::Drain, pair.now_ms);
        pair.run(50, |_| {});
        depart(&mut pair.nodes[1].0, pair.now_ms);
        pair.run(1_000, |_| {});
        admitted_of(&mut pair, 1, 100, 50)
    };
    assert_eq!(admitted_after(|sync, now_ms| sync.on_left("a", now_ms)), 60);
    assert_eq!(admitted_after(|sync, now_ms| sync.on(SyncInput::Departed { peer: "a".to_owned() }, now_ms)), 60);
}

#[test]
fn withheld_totals_are_sent_at_a_stop_and_left_to_a_successor() {
    let received_after = |drain: fn(&mut CounterSync, u64)| {
        let mut pair = Pair::new();
        pair.run(1_500, |_| {});
        assert!(pair.hit(0, Period::Minute, 1e6));
        pair.run(5_000, |_| {});
        drain(&mut pair.nodes[0].0, pair.now_ms);
        pair.run(50, |_| {});
        pair.nodes[1].1.received().len()
    };
    assert_eq!(received_after(|sync, now_ms| sync.on(SyncInput::Drain, now_ms)), 1);
    assert_eq!(received_after(CounterSync::drain_for_successor), 0);
}

#[test]
fn an_idle_node_has_nothing_to_poll_for() {
    let mut pair = Pair::new();
    pair.run(2_000, |_| {});
    assert!(pair.hit(0, Period::Month, 3.0) && pair.hit(1, Period::Minute, 1_000.0));
    pair.run(15_000, |_| {});
    let wakes: Vec<u64> = pair.nodes.iter().map(|(sync, _)| sync.wake_ms()).collect();
    assert_eq!(wakes, [u64::MAX; 2]);
}

#[test]
fn all_counters_of_a_flood_are_sent_within_the_byte_budget() {
    const MANY: u64 = 150_000;
    let counters = Arc::new(Counters::new(CounterOptions { capacity: 200_000, key: [7; 16] }));
    let me = SyncIdentity { node_id: "a".to_owned(), incarnation: 1 };
    let options = SyncOptions { budget_per_s: 1 << 20, partition: PartitionPolicy::Redistribute };
    let mut sync = CounterSync::new(me, counters.clone(), options, NOW_MS);
    sync.on(SyncInput::Connected { peer: "b".to_owned(), incarnation: 1 }, NOW_MS);
    // Sends the complete counts that a new connection requires; there are none yet.
    sync.poll(NOW_MS);
    for identifier in 0..MANY {
        let subject = counters.subject(Uuid::nil(), Uuid::nil(), &identifier.to_le_bytes());
        counters.hit(subject, Consistency::Cluster, &[Limit { period: Period::Minute, limit: 10.0 }], NOW_MS);
    }
    assert_eq!(counters.stats().counters, MANY);
    let (mut sent, mut most) = (BTreeSet::new(), 0);
    for now_ms in (NOW_MS..NOW_MS + 40_000).step_by(20) {
        let mut slots = 0;
        for SyncOutput::Send { frame, .. } in sync.poll(now_ms) {
            let Frame::Counts(counts) = frame else { continue };
            for slot in counts.groups.iter().flat_map(|group| &group.slots) {
                slots += 1;
                sent.insert(slot.key);
            }
        }
        most = most.max(slots);
    }
    assert_eq!(sent.len() as u64, MANY);
    assert!(most <= (1 << 20) / 14, "more than a second's budget at once: {most}");
}

#[test]
fn a_nearer_peer_that_connects_later_becomes_the_second_donor() {
    let (mut sync, _) = Pair::new().nodes.remove(0);
    let donors = |sync: &mut CounterSync, now_ms: u64| {
        let requests = sync
            .poll(now_ms)
            .into_iter()
            .filter_map(|SyncOutput::Send { peers, frame, .. }| matches!(frame, Frame::CountsPull(_)).then_some(peers));
        requests.flatten().collect::<Vec<_>>()
    };
    let connect = |sync: &mut CounterSync, peer: &str, now_ms: u64| {
        sync.on(SyncInput::Connected { peer: peer.to_owned(), incarnation: 1 }, now_ms);
        sync.on(SyncInput::Rtt { peer: peer.to_owned(), rtt_ms: 2 }, now_ms);
    };
    assert_eq!(donors(&mut sync, NOW_MS + 500), ["b"]);

    connect(&mut sync, "c", NOW_MS + 600);
    assert_eq!(donors(&mut sync, NOW_MS + 1_000), ["c"]);

    connect(&mut sync, "d", NOW_MS + 1_100);
    assert!(donors(&mut sync, NOW_MS + 1_500).is_empty());
}

#[test]
fn repeated_slot_requests_get_one_reply_per_connection() {
    let mut pair = Pair::new();
    pair.run(1_500, |_| {});
    for _ in 0..7 {
        assert!(pair.hit(1, Period::Minute, 10.0));
    }
    pair.run(1_400, |_| {});
    let (sync, mut now_ms) = (&mut pair.nodes[0].0, pair.now_ms);
    // The process that counted was restarted. Its successor requests the slots.
    for incarnation in [2, 3] {
        let peer = || "b".to_owned();
        sync.on(SyncInput::Disconnected { peer: peer() }, now_ms);
        sync.on(SyncInput::Connected { peer: peer(), incarnation }, now_ms);
        let mut replies = 0;
        for _ in 0..20 {
            sync.on(SyncInput::CountsPull { peer: peer() }, now_ms);
            now_ms += 50;
            for SyncOutput::Send { frame, .. } in sync.poll(now_ms) {
                let Frame::Counts(counts) = frame else { continue };
                let has_old_slot = |group: &SlotGroup| group.source == Some((peer(), 1)) && group.slots[0].count == 7;
                replies += usize::from(counts.groups.iter().any(has_old_slot));
            }
        }
        assert_eq!(replies, 1, "incarnation {incarnation}");
    }
}

#[test]
fn a_node_without_peers_reads_its_counters_once_a_round() {
    let counters = Arc::new(Counters::new(CounterOptions { capacity: 1_000, key: [7; 16] }));
    let me = SyncIdentity { node_id: "a".to_owned(), incarnation: 1 };
    let options = SyncOptions { budget_per_s: 1 << 20, partition: PartitionPolicy::Redistribute };
    let mut sync = CounterSync::new(me, counters.clone(), options, NOW_MS);
    let limits = [Limit { period: Period::Minute, limit: 1_000.0 }];
    let subject = counters.subject(Uuid::nil(), Uuid::nil(), b"x");
    assert!((0..300).all(|_| counters.hit(subject, Consistency::Cluster, &limits, NOW_MS).admitted));

    assert_eq!(sync.wake_ms(), NOW_MS + 500);
    sync.poll(NOW_MS + 500);
    assert_eq!((sync.wake_ms(), sync.stats().tracked), (NOW_MS + 1_500, 0));
    sync.on(SyncInput::Connected { peer: "b".to_owned(), incarnation: 1 }, NOW_MS + 501);
    assert!(sync.wake_ms() <= NOW_MS + 500 + URGENT_INTERVAL_MS, "the peer needs all slots soon");
}

/// Returns the count of a subject at the node with the index `at`.
fn count_at(pair: &Pair, at: usize, subject: u64, period: Period) -> u64 {
    pair.nodes[at].1.window_counts(subject, Consistency::Cluster, period.into(), pair.now_ms).current
}

#[test]
fn cold_hits_wake_nobody_and_reach_the_peer_with_a_round() {
    let mut pair = Pair::new();
    pair.run(2_000, |_| {});
    let wakeups = Arc::new(AtomicU64::new(0));
    let counted = wakeups.clone();
    pair.nodes[0].1.on_wakeup(Arc::new(move || _ = counted.fetch_add(1, Relaxed)));

    let limits = [Limit { period: Period::Month, limit: 100_000.0 }];
    pair.run(5_000, |pair| {
        assert!(pair.nodes[0].1.hit(1 + pair.now_ms % 500, Consistency::Cluster, &limits, pair.now_ms).admitted);
    });
    pair.run(3_100, |_| {});

    let stats = pair.nodes.iter().map(|(sync, _)| sync.stats()).map(|it| (it.tracked, it.counters));
    assert_eq!((wakeups.load(Relaxed), Vec::from_iter(stats)), (0, vec![(0, 500), (0, 0)]));
    assert!((1..=500).all(|subject| count_at(&pair, 1, subject, Period::Month) == 10));
}

#[test]
fn many_cold_counters_travel_less_often_than_a_few() {
    let sends_of_each = |subjects: u64| {
        let mut pair = Pair::new();
        pair.run(2_000, |_| {});
        let limits = [Limit { period: Period::Month, limit: 100_000.0 }];
        pair.run(30_000, |pair| {
            pair.nodes[0].1.hit(1 + pair.now_ms % subjects, Consistency::Cluster, &limits, pair.now_ms);
        });
        pair.nodes[0].0.stats().entries_sent / subjects
    };
    assert!((29..=31).contains(&sends_of_each(50)));
    assert!((10..=12).contains(&sends_of_each(800)));
}

#[test]
fn a_counter_heats_with_a_burst_and_keeps_its_counts_when_it_cools() {
    let mut pair = Pair::new();
    pair.run(2_000, |_| {});
    let tracked = |pair: &Pair| [0, 1].map(|at| pair.nodes[at].0.stats().tracked);
    assert!((0..40).all(|_| pair.hit(0, Period::Month, 100.0)));
    pair.run(20, |_| {});
    assert_eq!((tracked(&pair), count_at(&pair, 1, 5, Period::Month)), ([1, 1], 40));

    // A slow client keeps no counter hot.
    pair.run(30_000, |pair| assert!(pair.now_ms % 3_000 != 0 || pair.hit(1, Period::Month, 100.0)));
    pair.run(1_100, |_| {});
    assert_eq!((tracked(&pair), count_at(&pair, 0, 5, Period::Month)), ([0, 0], 50));
    assert_eq!(admitted_of(&mut pair, 0, 100, 20), 50);
}

#[test]
fn the_count_of_a_counter_that_is_evicted_before_a_round_reaches_the_peer() {
    let mut pair = Pair::new();
    pair.run(2_000, |_| {});
    let limits = [Limit { period: Period::Month, limit: 1_000.0 }];
    let subjects =
        Vec::from_iter((0..1_500_u64).map(|n| pair.nodes[0].1.subject(Uuid::nil(), Uuid::nil(), &n.to_le_bytes())));
    for subject in &subjects {
        assert!(pair.nodes[0].1.hit(*subject, Consistency::Cluster, &limits, pair.now_ms).admitted);
    }
    pair.run(1_100, |_| {});

    assert_eq!(pair.nodes[0].0.stats().evicted, 500);
    assert!(subjects.iter().all(|subject| count_at(&pair, 1, *subject, Period::Month) == 1));
}

#[test]
fn a_new_peer_gets_a_large_table_in_parts_that_fit_its_queue() {
    const MANY: u64 = 100_000;
    let counters = Arc::new(Counters::new(CounterOptions { capacity: 2 * MANY as usize, key: [7; 16] }));
    let me = SyncIdentity { node_id: "a".to_owned(), incarnation: 1 };
    let options = SyncOptions { budget_per_s: 1 << 20, partition: PartitionPolicy::Redistribute };
    let mut sync = CounterSync::new(me, counters.clone(), options, NOW_MS);
    for identifier in 0..MANY {
        let subject = counters.subject(Uuid::nil(), Uuid::nil(), &identifier.to_le_bytes());
        counters.hit(subject, Consistency::Cluster, &[Limit { period: Period::Month, limit: 100.0 }], NOW_MS);
    }
    sync.poll(NOW_MS + 1_000);

    sync.on(SyncInput::Connected { peer: "b".to_owned(), incarnation: 1 }, NOW_MS + 1_000);
    let mut sent = BTreeSet::new();
    for now_ms in (NOW_MS + 1_000..NOW_MS + 10_000).step_by(50) {
        let before = sent.len();
        for SyncOutput::Send { frame, .. } in sync.poll(now_ms) {
            let Frame::Counts(counts) = frame else { continue };
            let of_counts = counts.groups.iter().filter(|group| Remark::of(group).is_none());
            sent.extend(of_counts.flat_map(|group| &group.slots).map(|slot| slot.key));
        }
        assert!(sent.len() - before < 20_000);
    }
    assert_eq!(sent.len() as u64, MANY);
}

#[test]
fn counts_are_exchanged_after_a_step_of_cluster_time() {
    for by_ms in [-600_000, -2_000, 600_000] {
        let mut pair = Pair::new();
        let set_clocks = |pair: &mut Pair, mono_ms| {
            pair.nodes.iter_mut().for_each(|(sync, _)| sync.set_clock(mono_ms, pair.now_ms, 0));
        };
        pair.run(1_500, |_| {});
        assert!((0..3).all(|_| pair.hit(0, Period::Month, 10.0)));
        pair.run(1_500, |_| {});
        set_clocks(&mut pair, 3_000);
        pair.now_ms = pair.now_ms.saturating_add_signed(by_ms);
        pair.in_flight.clear();
        set_clocks(&mut pair, 3_000);
        assert_eq!((0..20).filter(|_| pair.hit(0, Period::Month, 10.0)).count(), 7, "{by_ms}");
        pair.run(100, |_| {});
        assert!(!pair.hit(1, Period::Month, 10.0), "{by_ms}");
    }
}

#[test]
fn a_request_between_a_jump_of_the_clock_and_its_correction_counts_in_the_true_window() {
    let mut pair = Pair::new();
    pair.run(1_500, |_| {});
    let (now_ms, (sync, counters)) = (pair.now_ms, &mut pair.nodes[0]);
    sync.set_clock(0, now_ms, 0);
    let limits = [Limit { period: Period::Hour, limit: 4.0 }];
    let times = [now_ms, now_ms + 3_600_000, now_ms - 86_400_000, now_ms, now_ms];
    let admitted = times.map(|unix_ms| counters.hit(5, Consistency::Cluster, &limits, unix_ms).admitted);
    assert_eq!(admitted, [true, true, true, true, false]);
}

#[test]
fn a_node_that_starts_with_a_wrong_clock_uses_the_counts_that_it_received_before_the_correction() {
    for error_ms in [-86_400_000, -3_600_000, 3_600_000, 86_400_000] {
        let mut pair = Pair::new();
        pair.run(1_500, |_| {});
        assert!((0..10).all(|_| pair.hit(0, Period::Hour, 10.0)));
        let (now_ms, unix_ms) = (pair.now_ms, pair.now_ms.saturating_add_signed(error_ms));
        pair.nodes[0].0.poll(now_ms);
        let counts = pair.nodes[0].0.all_own_slots(now_ms).into_counts(now_ms, 0);
        let counters = Arc::new(Counters::new(CounterOptions { capacity: 1_000, key: [7; 16] }));
        let me = SyncIdentity { node_id: "c".to_owned(), incarnation: 1 };
        let mut sync = CounterSync::new(me, counters.clone(), pair.nodes[0].0.options, unix_ms);
        sync.set_clock(0, unix_ms, 0);
        sync.on(SyncInput::Connected { peer: "a".to_owned(), incarnation: 1 }, unix_ms);
        sync.on(SyncInput::Counts { peer: "a".to_owned(), counts }, unix_ms);
        sync.set_clock(0, unix_ms, -error_ms);
        let limits = [Limit { period: Period::Hour, limit: 10.0 }];
        assert!(!counters.hit(5, Consistency::Cluster, &limits, unix_ms).admitted, "{error_ms}");
        let is_pull = |SyncOutput::Send { frame, .. }: &SyncOutput| matches!(frame, Frame::CountsPull(_));
        assert!(sync.poll(now_ms + 300).iter().any(is_pull), "{error_ms}");
    }
}

/// Replaces the process of a node, which passes its totals on. The nodes are not connected afterwards.
fn hand_over(pair: &mut Pair, at: usize) {
    let (sync, counters) = &pair.nodes[at];
    let process = CountingProcess::new(&sync.me.node_id, sync.me.incarnation, pair.now_ms);
    let (mut processes, mut totals) = sync.short_totals();
    counters.visit_short(pair.now_ms, |own| {
        let counter = CounterId { key: own.key, window: own.window, is_local: false };
        totals.push(Total { counter, process: process.id(), count: own.own, limit: own.limit });
    });
    totals.retain(|total| total.count > 0);
    processes.insert(process);

    let counters = Arc::new(Counters::new(CounterOptions { capacity: 1_000, key: [7; 16] }));
    let me = SyncIdentity { incarnation: sync.me.incarnation + 1, ..sync.me.clone() };
    let mut successor = CounterSync::new(me, counters.clone(), sync.options, pair.now_ms);
    successor.inherit(&Checkpoint::new(None, processes, totals), pair.now_ms);
    pair.nodes[at] = (successor, counters);
    pair.in_flight.clear();
}

#[test]
fn successors_have_the_counts_of_short_windows_at_once_and_count_none_twice() {
    for period in [Period::Second, Period::Minute] {
        let mut pair = Pair::new();
        let used = |pair: &Pair| {
            let limits = [Limit { period, limit: 12.0 }];
            [0, 1].map(|at| pair.nodes[at].1.usage(5, Consistency::Cluster, &limits, pair.now_ms)[0])
        };
        pair.run(2_000, |_| {});
        assert!([0, 1, 0, 1, 0, 1].iter().all(|at| pair.hit(*at, period, 12.0)));
        pair.run(if period == Period::Second { 300 } else { 4_000 }, |_| {});
        assert_eq!(used(&pair), [6, 6], "{period:?}");

        // The old process serves after it has left the cluster.
        assert!(pair.hit(0, period, 12.0));
        for at in [0, 1, 1] {
            hand_over(&mut pair, at);
        }
        assert_eq!(used(&pair), [7, 6], "{period:?}");

        for (at, peer, incarnation) in [(0, "b", 3), (1, "a", 2)] {
            pair.nodes[at].0.on(SyncInput::Connected { peer: peer.to_owned(), incarnation }, pair.now_ms);
        }
        pair.run(600, |_| {});
        assert_eq!(used(&pair), [7, 7], "{period:?}");
    }
}

#[test]
fn a_successor_admits_the_rest_of_a_limit_without_waiting_for_peers() {
    for period in [Period::Second, Period::Minute] {
        let mut pair = Pair::new();
        pair.run(2_010, |_| {});
        assert!(pair.hit(0, period, 100.0));
        hand_over(&mut pair, 0);
        assert_eq!((0..200).filter(|_| pair.hit(0, period, 100.0)).count(), 99, "{period:?}");
    }
}
