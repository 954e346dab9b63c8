#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::sync::Arc;

use crdts::{CmRDT, CvRDT, Dot, GCounter};
use proptest::prelude::*;
use tidegate_proto::frame::{Counts, Slot, SlotGroup};

use super::*;
use crate::checkpoint::folding::{Contact, DatabaseContact};
use crate::counter::{AnyPeriod, AnyWindow, Consistency, CounterOptions, Counters, Period, Window};
use crate::sync::{CounterSync, PartitionPolicy, SyncIdentity, SyncInput, SyncOptions, SyncOutput};

const NOW_MS: u64 = 1_795_519_399_000;
const HOUR_MS: u64 = 3_600_000;
const RULES: MergeRules = MergeRules { now_ms: NOW_MS, capacity: 1_000, is_informed: true };
const LIMIT: u64 = 1_000_000;

fn year() -> AnyWindow {
    Window::at(Period::Year.into(), NOW_MS / 1_000)
}

fn running(node: usize) -> CountingProcess {
    CountingProcess::new(&format!("node-{node}"), NOW_MS - 9 * HOUR_MS, NOW_MS)
}

/// Returns the same process as `running`, ended long enough ago to be folded.
fn ended(node: usize) -> CountingProcess {
    CountingProcess { seen_ms: NOW_MS - 2 * HOUR_MS, ended_ms: NOW_MS - 2 * HOUR_MS, ..running(node) }
}

fn checkpoint_of(rows: impl IntoIterator<Item = (CountingProcess, u64, u64)>) -> Checkpoint {
    checkpoint_in(year(), false, rows)
}

/// Returns a checkpoint with a total for each process, key and count.
fn checkpoint_in(
    window: AnyWindow,
    is_local: bool,
    rows: impl IntoIterator<Item = (CountingProcess, u64, u64)>,
) -> Checkpoint {
    let mut processes = ProcessTable::default();
    let total = |(process, key, count)| Total {
        counter: CounterId { key, window, is_local },
        process: processes.insert(process),
        count,
        limit: LIMIT,
    };
    let totals = rows.into_iter().map(total).collect();
    Checkpoint::new(None, processes, totals)
}

/// Returns the contact of a node that has no peer.
fn alone(database: DatabaseContact) -> Contact<'static> {
    Contact { reached: BTreeMap::new(), are_peers_heard: true, database }
}

fn folded_by(checkpoint: Checkpoint, me: &CountingProcess, contact: &Contact<'_>, rules: MergeRules) -> Checkpoint {
    checkpoint.folded_by(me, contact, rules).unwrap_or(checkpoint)
}

/// Returns the checkpoint after the nodes that have ended were added to the archive.
fn archived(checkpoint: Checkpoint) -> Checkpoint {
    folded_by(checkpoint, &running(99), &alone(DatabaseContact::Read), RULES)
}

/// Returns the checkpoint after a process of `node` has started at this second, folded, and counted one hit.
fn restarted(checkpoint: &Checkpoint, node: &str, second: u64, contact: &Contact<'_>) -> Checkpoint {
    let now_ms = NOW_MS + second * 1_000;
    let rules = MergeRules { now_ms, is_informed: false, ..RULES };
    let me = CountingProcess::new(node, now_ms, now_ms);
    folded_by(Checkpoint::merge([checkpoint, &checkpoint_of([(me.clone(), 1, 1)])], rules), &me, contact, rules)
}

/// Returns what a release before 0.6 reads, which skips the fields of sums.
fn as_read_before_0_6(checkpoint: &Checkpoint) -> Checkpoint {
    #[derive(Clone, PartialEq, prost::Message)]
    struct Book {
        #[prost(message, repeated, tag = "3")]
        processes: Vec<Process>,
        #[prost(bytes = "vec", repeated, tag = "4")]
        groups: Vec<Vec<u8>>,
    }
    #[derive(Clone, PartialEq, prost::Message)]
    struct Process {
        #[prost(string, tag = "1")]
        node_id: String,
        #[prost(uint64, tag = "2")]
        incarnation: u64,
        #[prost(uint64, tag = "3")]
        seen_ms: u64,
        #[prost(uint64, tag = "4")]
        ended_ms: u64,
        #[prost(uint64, tag = "5")]
        folded_ms: u64,
    }
    let message = prost::Message::encode_to_vec(&<Book as prost::Message>::decode(&checkpoint.encode()[8..]).unwrap());
    let record = [&(message.len() as u32).to_le_bytes()[..], &crc32fast::hash(&message).to_le_bytes(), &message];
    Checkpoint::decode(&mut &record.concat()[..]).unwrap()
}

fn sum(checkpoint: &Checkpoint, key: u64) -> u64 {
    checkpoint.totals_of(key).iter().map(|total| total.count).sum()
}

fn counters() -> Arc<Counters> {
    Arc::new(Counters::new(CounterOptions { capacity: 1_000, key: [7; 16] }))
}

/// Returns the count by which the request path decides.
fn cached(counters: &Counters, key: u64) -> u64 {
    counters.window_counts(Counters::subject_of(key, Period::Year), Consistency::Cluster, year().period, NOW_MS).current
}

/// Returns a counter sync that is connected to the node `peer`.
fn sync(counters: &Arc<Counters>) -> CounterSync {
    let me = SyncIdentity { node_id: "me".to_owned(), incarnation: 1 };
    let options = SyncOptions { budget_per_s: 1 << 20, partition: PartitionPolicy::Redistribute };
    let mut sync = CounterSync::new(me, counters.clone(), options, NOW_MS);
    sync.on(SyncInput::Connected { peer: "peer".to_owned(), incarnation: 1 }, NOW_MS);
    sync.use_book(Arc::default(), &Checkpoint::default(), NOW_MS);
    sync
}

/// Lets the peer relay the slot of a process.
fn relay(sync: &mut CounterSync, process: CountingProcess, key: u64, count: u64) {
    let group = SlotGroup {
        source: Some((process.node_id, process.incarnation)),
        period: Period::Year as u8,
        window: year().number,
        limit: LIMIT,
        slots: vec![Slot { key, count, demand: 0, stopped: false }],
    };
    let counts = Counts { time_ms: NOW_MS, complete_periods: 0, groups: vec![group] };
    sync.on(SyncInput::Counts { peer: "peer".to_owned(), counts }, NOW_MS);
}

/// Merges `new` into `checkpoint` and passes the result to the request path, as a node does.
fn learn(checkpoint: &mut Arc<Checkpoint>, new: &Checkpoint, sync: &mut CounterSync, counters: &Counters) {
    let (processes, received) = sync.take_received();
    let merged = Checkpoint::merge([&**checkpoint, &Checkpoint::new(None, processes, received), new], RULES);
    *checkpoint = Arc::new(archived(merged));
    checkpoint.by_key().for_each(|totals| Checkpoint::restore_shared(totals, None, counters, NOW_MS));
    sync.use_book(checkpoint.clone(), checkpoint, NOW_MS);
}

proptest! {
    /// Totals arrive in any order, from peers and from stored checkpoints.
    #[test]
    fn the_packed_cell_and_the_book_merge_like_a_gcounter(
        reports in prop::collection::vec((0..5_usize, 1..4_u64, 1..500_u64, any::<bool>()), 1..40),
    ) {
        let (counters, mut checkpoint) = (counters(), Arc::<Checkpoint>::default());
        let (mut sync, mut expected) = (sync(&counters), BTreeMap::<u64, GCounter<usize>>::new());
        for (node, key, count, is_stored) in reports {
            if is_stored {
                learn(&mut checkpoint, &checkpoint_of([(running(node), key, count)]), &mut sync, &counters);
            } else {
                relay(&mut sync, running(node), key, count);
            }
            let mut reported = GCounter::new();
            reported.apply(Dot::new(node, count));
            expected.entry(key).or_default().merge(reported);
            prop_assert_eq!(cached(&counters, key), u64::try_from(expected[&key].read()).unwrap());
        }
        learn(&mut checkpoint, &Checkpoint::default(), &mut sync, &counters);
        for (key, counter) in expected {
            prop_assert_eq!(sum(&checkpoint, key), u64::try_from(counter.read()).unwrap());
        }
    }

    #[test]
    fn a_book_that_is_extended_in_steps_equals_the_merge_of_its_changes(
        steps in prop::collection::vec(prop::collection::vec((0..4_usize, 1..60_u64, 1..50_u64), 0..12), 1..60),
    ) {
        let process = |node: usize| if node == 0 { ended(node) } else { running(node) };
        let changes = steps.into_iter().map(|rows| checkpoint_of(rows.into_iter().map(|(n, key, count)| (process(n), key, count))));
        let (mut extended, mut merged) = (Checkpoint::default(), Checkpoint::default());
        for changes in changes.map(archived) {
            merged = Checkpoint::merge([&merged, &changes], RULES);
            extended = extended.extended(&[changes], RULES);
            prop_assert_eq!(extended.digests(), merged.digests());
            prop_assert_eq!(&extended, &merged);
        }
        prop_assert_eq!(extended.encode(), merged.encode());
        prop_assert!(extended.runs.len() <= 4 && extended.len() <= 2 * merged.len());
    }

    #[test]
    fn the_news_of_a_book_merge_like_the_whole_book(
        rows in prop::collection::vec((0..2_usize, 0..5_usize, 1..6_u64, 1..9_u64), 0..40), have_ended: [u8; 2],
    ) {
        let [own, other] = [0, 1].map(|checkpoint| {
            let process = |node: usize| if have_ended[checkpoint] >> node & 1 == 1 { ended(node) } else { running(node) };
            let rows = rows.iter().filter(|(of, ..)| *of == checkpoint).map(|(_, node, key, count)| (process(*node), *key, *count));
            archived(checkpoint_of(rows))
        });
        prop_assert_eq!(Checkpoint::merge([&other.news_for(&own), &own], RULES), Checkpoint::merge([&other, &own], RULES));
    }

    /// Nodes restart, and some pairs of them exchange their checkpoints, whole or as what the other lacks.
    #[test]
    fn nodes_that_fold_apart_lose_nothing_and_count_nothing_twice(
        steps in prop::collection::vec((0..3_usize, prop::option::weighted(0.2, (0..3_usize, any::<bool>()))), 1..80),
    ) {
        let contact = alone(DatabaseContact::Read);
        let mut checkpoints = [(); 3].map(|()| Checkpoint::default());
        let mut hits = 0;
        for (second, (node, exchange)) in (1..).zip(steps) {
            let own = &checkpoints[node];
            checkpoints[node] = match exchange {
                Some((peer, is_whole)) => {
                    let sent = if is_whole { checkpoints[peer].clone() } else { checkpoints[peer].shared_beyond(own) };
                    Checkpoint::merge([own, &Checkpoint::decode(&mut &sent.encode()[..]).unwrap()], RULES)
                }
                None => {
                    hits += 1;
                    restarted(own, &format!("node-{node}"), second, &contact)
                }
            };
            prop_assert!(sum(&checkpoints[node], 1) <= hits);
        }
        let merged = Checkpoint::merge(&checkpoints, RULES);
        prop_assert_eq!(sum(&merged, 1), hits);
        prop_assert!(merged.len() <= 3 * 4);
        prop_assert_eq!(&Checkpoint::merge(checkpoints.iter().rev(), RULES), &merged);

        let older = as_read_before_0_6(&merged);
        prop_assert_eq!(sum(&older, 1), hits);
        for checkpoint in checkpoints.iter().chain([&merged]) {
            prop_assert_eq!(sum(&Checkpoint::merge([checkpoint, &older], RULES), 1), hits);
        }
    }

    /// Releases before 0.6 fold without a rule: each checkpoint has a part of the hits of some processes, and has some
    /// of them in its archive.
    #[test]
    fn folds_never_count_twice_and_lose_nothing_of_a_complete_book(
        truth in prop::collection::vec(1..100_u64, 6),
        views in prop::collection::vec(prop::collection::vec((0..100_u64, any::<bool>()), 6), 1..6),
        complete_folds in prop::collection::vec(any::<bool>(), 6),
        complete_at in 0..6_usize,
    ) {
        let view = |of_nodes: &[(u64, bool)]| {
            let row = |(node, (count, folds)): (usize, &(u64, bool))| {
                let process = if *folds { ended(node) } else { running(node) };
                (process, 1, truth[node].min(*count))
            };
            archived(checkpoint_of(of_nodes.iter().enumerate().map(row)))
        };
        let mut checkpoints: Vec<Checkpoint> = views.iter().map(|of_nodes| view(of_nodes)).collect();
        let merged = Checkpoint::merge(checkpoints.iter().chain(&checkpoints), RULES);
        prop_assert!(sum(&merged, 1) <= truth.iter().sum());
        prop_assert!(checkpoints.iter().all(|checkpoint| sum(checkpoint, 1) <= sum(&merged, 1)));
        prop_assert_eq!(&Checkpoint::merge(checkpoints.iter().rev(), RULES), &merged);

        let complete: Vec<(u64, bool)> = complete_folds.into_iter().map(|folds| (u64::MAX, folds)).collect();
        checkpoints.insert(complete_at.min(checkpoints.len()), view(&complete));
        let one_by_one = checkpoints.iter().fold(Checkpoint::default(), |merged, checkpoint| Checkpoint::merge([&merged, checkpoint], RULES));
        prop_assert_eq!(sum(&one_by_one, 1), truth.iter().sum::<u64>());
    }

    #[test]
    fn encoding_is_lossless(rows in prop::collection::vec((0..4_usize, 1..u64::MAX, 1..1_u64 << 30), 0..50), is_local: bool) {
        let process = |node| if node < 2 { ended(node) } else { running(node) };
        let rows = rows.into_iter().map(|(node, key, count)| (process(node), key, count));
        let window = Window::at(AnyPeriod::sliding(400 * 86_400).unwrap(), NOW_MS / 1_000);
        let mut checkpoint = archived(Checkpoint::merge([&checkpoint_in(window, is_local, rows)], RULES));
        checkpoint.key = Some(HashKey { created_ms: 5, bytes: [9; 16] });
        prop_assert_eq!(Checkpoint::decode(&mut &checkpoint.encode()[..]), Ok(checkpoint));
    }

    /// The checksum is right, so the bytes reach the decoder of the message.
    #[test]
    fn whatever_decodes_can_be_merged_and_restored(changes in prop::collection::vec((any::<usize>(), any::<u8>()), 1..6)) {
        let mut message = with_all_kinds_of_entries().encode().split_off(8);
        let len = message.len();
        changes.into_iter().for_each(|(at, byte)| message[at % len] = byte);
        let record = [&(len as u32).to_le_bytes()[..], &crc32fast::hash(&message).to_le_bytes(), &message].concat();
        if let Ok(checkpoint) = Checkpoint::decode(&mut &record[..]) {
            let (counters, mut merged) = (counters(), Arc::default());
            learn(&mut merged, &checkpoint, &mut sync(&counters), &counters);
            prop_assert!(Checkpoint::decode(&mut &merged.encode()[..]).is_ok());
        }
    }
}

/// Returns a counter with 5 hits in the archive, and 4 and 5 hits of two nodes, of which 1 and 2 are in their sums.
fn with_all_kinds_of_entries() -> Checkpoint {
    let starts = ["a", "b"].repeat(4).into_iter().chain(["b"]).zip(1..);
    starts.fold(archived(checkpoint_of([(ended(0), 1, 5)])), |checkpoint, (node, second)| {
        restarted(&checkpoint, node, second, &alone(DatabaseContact::Read))
    })
}

#[test]
fn the_sample_with_the_sums_of_nodes_opens_also_in_earlier_releases() {
    let file = include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/counts-2.bin"));
    let checkpoint = Checkpoint::decode(&mut file.strip_prefix(b"tidegate counts 1\n").unwrap()).unwrap();
    let sums = |it: &Checkpoint| Vec::from_iter(it.iter().filter(|it| is_sum(it.process)).map(|it| it.count));

    assert_eq!((sums(&checkpoint), sum(&checkpoint, 1)), (vec![5, 30, 200], 4_235));
    assert_eq!(Checkpoint::decode(&mut &checkpoint.encode()[..]).as_ref(), Ok(&checkpoint));
    let older = as_read_before_0_6(&checkpoint);
    assert_eq!((sums(&older), sum(&older, 1)), (vec![235], 4_235));

    let folded = CountingProcess::new("a", NOW_MS - 3_000, 0);
    assert_eq!(sum(&Checkpoint::merge([&checkpoint, &checkpoint_of([(folded, 1, 30)])], RULES), 1), 4_235);
}

#[test]
fn a_yearly_counter_does_not_grow_with_deployments() {
    // Without a database, eight nodes stay out of the archive.
    for (database, len_max) in [(DatabaseContact::Read, 4), (DatabaseContact::None, 4 + 8)] {
        let (mut checkpoint, start_ms) = (Checkpoint::default(), year().start_s() * 1_000);
        for deployment in 1..=300 {
            // Each day, a deployment replaces the three nodes by ones with new ids.
            let now_ms = start_ms + deployment * 24 * HOUR_MS;
            let rules = MergeRules { now_ms, ..RULES };
            let process = |node| {
                let process = CountingProcess::new(&format!("{deployment}-{node}"), now_ms - HOUR_MS, now_ms);
                (CountingProcess { ended_ms: now_ms, ..process }, 1, 2)
            };
            checkpoint = Checkpoint::merge([&checkpoint, &checkpoint_of((0..3).map(process))], rules);
            checkpoint = folded_by(checkpoint, &process(0).0, &alone(database), rules);
            assert!(checkpoint.len() <= len_max, "{checkpoint:?}");
            assert_eq!(sum(&checkpoint, 1), deployment * 6);
        }
        let next_year = MergeRules { now_ms: year().end_s() * 1_000 + HOUR_MS, ..RULES };
        assert_eq!(Checkpoint::merge([&checkpoint], next_year), Checkpoint::default());
    }
}

#[test]
fn a_crash_loop_is_folded_at_once_and_later_while_counts_are_missing() {
    let cut_off = Contact { are_peers_heard: false, ..alone(DatabaseContact::None) };
    for (contact, len) in [(alone(DatabaseContact::None), 4), (alone(DatabaseContact::Lost), 18), (cut_off, 18)] {
        let checkpoint =
            (1..=50).fold(Checkpoint::default(), |earlier, start| restarted(&earlier, "a", start, &contact));
        assert_eq!((checkpoint.len(), sum(&checkpoint, 1)), (len, 50));
    }
}

#[test]
fn only_the_oldest_process_adds_to_the_archive_and_only_with_its_database() {
    let checkpoint = checkpoint_of([(ended(0), 1, 5)]);
    let me = running(1);
    let with_peer = |started_ms| Contact { reached: [("peer", started_ms)].into(), ..alone(DatabaseContact::Read) };
    for (contact, is_informed, folds) in [
        (with_peer(me.incarnation + 1), true, true),
        (with_peer(me.incarnation + 1), false, false),
        (with_peer(me.incarnation - 1), true, false),
        (Contact { are_peers_heard: false, ..alone(DatabaseContact::Read) }, true, false),
        (alone(DatabaseContact::Lost), true, false),
        (alone(DatabaseContact::None), true, false),
    ] {
        assert_eq!(checkpoint.folded_by(&me, &contact, MergeRules { is_informed, ..RULES }).is_some(), folds);
    }
}

#[test]
fn of_many_silent_nodes_the_first_is_folded_after_a_week_and_counts_again_in_later_windows() {
    let silent = |node| (CountingProcess { seen_ms: NOW_MS - 9 + node as u64, ..running(node) }, 1, 5);
    let after_days = |days: u64| MergeRules { now_ms: NOW_MS + days * 24 * HOUR_MS, ..RULES };
    let fold = |nodes, days| {
        checkpoint_of((0..nodes).map(silent)).folded_by(&running(99), &alone(DatabaseContact::Read), after_days(days))
    };
    assert_eq!((fold(9, 6), fold(8, 30)), (None, None));

    let folded = fold(9, 7).unwrap();
    assert_eq!((folded.totals()[0].process, folded.totals()[0].count), (FOLDED, 5));
    let later = Window::at(Period::Day.into(), after_days(9).now_ms / 1_000);
    let merged = Checkpoint::merge([&folded, &checkpoint_in(later, false, [(running(0), 2, 3)])], after_days(9));
    assert_eq!((sum(&merged, 1), merged.totals_of(2)[0].process), (45, running(0).id()));
}

#[test]
fn a_node_whose_sum_was_archived_begins_a_new_one() {
    let contact = alone(DatabaseContact::Read);
    let asleep = (1..=5).fold(Checkpoint::default(), |earlier, start| restarted(&earlier, "a", start, &contact));
    let mut ended = ProcessTable::default();
    ended.insert(CountingProcess { ended_ms: NOW_MS + 6_000, ..CountingProcess::new("a", NOW_MS + 5_000, 0) });
    let asleep = Checkpoint::merge([&asleep, &Checkpoint::new(None, ended, Vec::new())], RULES);
    let rules = MergeRules { now_ms: NOW_MS + 2 * HOUR_MS, ..RULES };
    let archive = asleep.folded_by(&running(1), &contact, rules).unwrap();
    assert_eq!((archive.len(), sum(&archive, 1)), (1, 5));

    let woken = Checkpoint::merge([&asleep, &archive], rules);
    let woken = (8_001..=8_005).fold(woken, |earlier, start| restarted(&earlier, "a", start, &contact));
    let merged = Checkpoint::merge([&asleep, &archive, &woken], rules);
    assert_eq!((merged.len(), sum(&merged, 1)), (5, 10));
}

#[test]
fn slots_of_folded_processes_count_once_and_the_fold_is_not_relayed() {
    let (counters, mut checkpoint) = (counters(), Arc::<Checkpoint>::default());
    let mut sync = sync(&counters);
    relay(&mut sync, ended(0), 1, 30);
    learn(
        &mut checkpoint,
        &checkpoint_of([(ended(0), 1, 30), (ended(1), 1, 12), (running(2), 1, 5)]),
        &mut sync,
        &counters,
    );
    relay(&mut sync, ended(1), 1, 12);
    relay(&mut sync, running(2), 1, 6);
    assert_eq!((checkpoint.len(), cached(&counters, 1)), (2, 48));
    sync.on(SyncInput::CountsPull { peer: "peer".to_owned() }, NOW_MS);
    let sent = sync.poll(NOW_MS).into_iter().filter_map(|SyncOutput::Send { frame, .. }| match frame {
        tidegate_proto::frame::Frame::Counts(counts) => Some(counts.groups),
        _ => None,
    });
    let sources: Vec<String> = sent.flatten().filter_map(|group| Some(group.source?.0)).collect();
    assert_eq!(sources, ["node-2"]);
}

#[test]
fn local_totals_fold_into_the_greatest() {
    let local = checkpoint_in(year(), true, [(ended(0), 1, 30), (ended(1), 1, 12)]);
    for checkpoint in [archived(local.clone()), local.with_local_totals_folded(RULES)] {
        assert_eq!((checkpoint.len(), sum(&checkpoint, 1)), (1, 30));
    }
}

#[test]
fn a_sliding_counter_is_restored_with_its_previous_window() {
    let period = AnyPeriod::sliding(7_200).unwrap();
    let (window, key) = (Window::at(period, NOW_MS / 1_000), Counters::key(77, period));
    for (is_local, consistency) in [(true, Consistency::Local), (false, Consistency::Cluster)] {
        let checkpoints = [(window.previous().previous(), 1), (window.previous(), 40), (window, 9)]
            .map(|(window, count)| checkpoint_in(window, is_local, [(running(0), key, count)]));
        let (checkpoint, counters) = (Checkpoint::merge(&checkpoints, RULES), counters());
        Checkpoint::restore_local(checkpoint.totals(), &counters, NOW_MS);
        Checkpoint::restore_shared(checkpoint.totals(), None, &counters, NOW_MS);
        let counts = counters.window_counts(77, consistency, period, NOW_MS);
        assert_eq!((counts.previous, counts.current), (40, 9), "{consistency:?}");
    }
}

#[test]
fn a_flood_of_keys_does_not_displace_the_most_used() {
    let flood = checkpoint_of((1..=5_000).map(|key| (running(0), key, if key % 1_000 == 0 { 900 } else { 1 })));
    let checkpoint = Checkpoint::merge([&flood], RULES);
    assert_eq!((checkpoint.len(), checkpoint.dropped()), (3_500, 1_500));
    assert!((1..=5).all(|thousand| sum(&checkpoint, thousand * 1_000) == 900));
}

#[test]
fn a_small_change_of_a_large_checkpoint_copies_none_of_its_totals() {
    let large = checkpoint_of((1..=3_000).map(|key| (running(0), key, 1)));
    let changed = large.extended(&[checkpoint_of([(running(0), 7, 2)])], RULES);
    assert!(Arc::ptr_eq(&large.runs[0], &changed.runs[0]));
    assert_eq!(sum(&changed, 7), 2);
}

#[test]
fn the_oldest_key_wins() {
    let with_key =
        |created_ms, byte| Checkpoint { key: Some(HashKey { created_ms, bytes: [byte; 16] }), ..Checkpoint::default() };
    let checkpoints = [with_key(7, 1), Checkpoint::default(), with_key(5, 2), with_key(6, 0)];
    assert_eq!(Checkpoint::merge(&checkpoints, RULES), with_key(5, 2));
}
