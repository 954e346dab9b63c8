#![allow(clippy::unwrap_used)]

use proptest::prelude::*;

use super::*;

const NOW_MS: u64 = 1_764_000_000_000;
const DAY_MS: u64 = 24 * 3_600_000;

/// A write of a random history: (kind, id, timestamp, writer, flag). With the flag, it stores the entity if the
/// timestamp is odd, and deletes it if the timestamp is even. So a writer never uses a timestamp for both.
type Write = (u8, u8, u64, u8, bool);

fn span(writes: &[(&str, u8, u64, bool)], origin: &str) -> Span {
    let changes = writes.iter().map(|(kind, id, time, exists)| EntityChange {
        kind: (*kind).to_owned(),
        id: [*id; 16],
        time: *time,
        text: exists.then(|| format!("{time}")),
    });
    Span { epoch: 1, origin: origin.to_owned(), after: 0, upto: 1, changes: changes.collect() }
}

fn write(registers: &mut Registers, (kind, id, time, origin, exists): Write) -> bool {
    let exists = exists ^ (time % 2 == 0);
    registers.set(&format!("k{kind}"), &[id; 16], (1, time, &format!("n{origin}")), presence_of(exists))
}

fn all(registers: &Registers) -> Vec<RegisterEntry<'_>> {
    registers.iter_after(None).collect()
}

fn all_records(registers: &Registers) -> Vec<EntityRecord> {
    let record = |entry: RegisterEntry<'_>| EntityRecord {
        kind: entry.kind.to_owned(),
        id: *entry.id,
        time: entry.time,
        origin: entry.origin.to_owned(),
        text: (entry.presence == Presence::Present).then(String::new),
    };
    registers.iter_after(None).map(record).collect()
}

fn vector(counts: &[(&str, u64)]) -> VersionVector {
    VersionVector { epoch: 1, counts: counts.iter().map(|(origin, count)| ((*origin).to_owned(), *count)).collect() }
}

/// Merges the complete configuration of `from`.
fn merge_all(into: &mut Registers, mine: &VersionVector, from: &Registers, theirs: &VersionVector) {
    let records = all_records(from);
    let adoption = into.plan_adoption((mine, theirs), &records, NOW_MS);
    into.apply_adoption(1, &adoption);
}

#[test]
fn the_later_write_wins_and_the_origin_breaks_ties() {
    let mut registers = Registers::default();
    assert_eq!(registers.merge(&span(&[("routes", 1, 5, true)], "a")), 1);
    assert_eq!(registers.merge(&span(&[("routes", 1, 4, false)], "b")), 0);
    assert_eq!(registers.merge(&span(&[("routes", 1, 5, false)], "b")), 1);
    assert_eq!(registers.merge(&span(&[("routes", 1, 5, true)], "a")), 0);
    let stamp = registers.stamp_of("routes", &[1; 16]).unwrap();
    assert_eq!((stamp.time, stamp.origin.as_str(), registers.tombstones()), (5, "b", 1));
}

#[test]
fn winners_contain_each_entity_once_and_change_nothing() {
    let mut registers = Registers::default();
    registers.merge(&span(&[("routes", 2, 9, true)], "a"));
    let later = span(&[("routes", 1, 5, true), ("routes", 2, 8, true), ("routes", 1, 6, false)], "b");
    let winners = registers.winners(&later);
    assert_eq!(winners, [&later.changes[2]]);
    assert_eq!(registers.len(), 1);
    registers.merge(&later);
    assert_eq!(registers.winners(&later), Vec::<&EntityChange>::new());
}

#[test]
fn iteration_resumes_after_an_entity() {
    let mut registers = Registers::default();
    let writes = [("services", 1, 1, true), ("routes", 2, 2, false), ("routes", 1, 3, true), ("tags", 0, 4, true)];
    registers.merge(&span(&writes, "a"));
    let names = |place| registers.iter_after(place).map(|entry| (entry.kind, entry.id[0])).collect::<Vec<_>>();
    assert_eq!(names(None), [("routes", 1), ("routes", 2), ("services", 1), ("tags", 0)]);
    assert_eq!(names(Some(("routes", &[1; 16]))), [("routes", 2), ("services", 1), ("tags", 0)]);
    assert_eq!(names(Some(("routes", &[9; 16]))), [("services", 1), ("tags", 0)]);
    assert_eq!(names(Some(("sand", &[9; 16]))), [("services", 1), ("tags", 0)]);
    assert_eq!(names(Some(("zebra", &[0; 16]))), []);
}

#[test]
fn tombstones_expire() {
    let mut registers = Registers::default();
    let (old, young) = (timestamp_at(NOW_MS - 8 * DAY_MS), timestamp_at(NOW_MS - 6 * DAY_MS));
    registers.merge(&span(&[("routes", 1, old, false), ("routes", 2, young, false), ("routes", 3, old, true)], "a"));
    assert_eq!(registers.purge_tombstones(NOW_MS), [("routes".to_owned(), [1; 16])]);
    assert_eq!((registers.len(), registers.tombstones()), (2, 1));
    assert_eq!(registers.purge_tombstones(NOW_MS), []);
}

#[test]
fn the_oldest_tombstones_beyond_a_maximum_are_purged() {
    let mut registers = Registers::default();
    registers.merge(&span(&[1, 2, 3].map(|id| ("routes", id, timestamp_at(NOW_MS + u64::from(id)), false)), "a"));
    assert_eq!(registers.purge_tombstones_beyond(3, NOW_MS), []);
    assert_eq!(registers.purge_tombstones_beyond(2, NOW_MS), [("routes".to_owned(), [1; 16])]);
}

/// A node that was away for longer than tombstones exist still has an entity of `origin`, which the others have
/// deleted.
fn check_returning_node(origin: &str, away: &VersionVector, home: &VersionVector) {
    let mut returning = Registers::default();
    returning.merge(&span(&[("routes", 1, timestamp_at(NOW_MS - 20 * DAY_MS), true)], origin));
    let mut registers = returning.clone();
    registers.merge(&span(&[("routes", 1, timestamp_at(NOW_MS - 10 * DAY_MS), false)], "n2"));
    registers.purge_tombstones(NOW_MS);

    let mut other = registers.clone();
    merge_all(&mut other, home, &returning, away);
    assert_eq!(all(&other), [], "the deleted entity stays deleted");
    merge_all(&mut returning, away, &registers, home);
    assert_eq!(all(&returning), [], "the returning node deletes it as well");
}

#[test]
fn a_node_away_for_longer_than_tombstones_exist_restores_no_deleted_entity() {
    check_returning_node("n1", &vector(&[("n1", 3)]), &vector(&[("n1", 3), ("n2", 1)]));
    check_returning_node("z", &vector(&[("z", 3)]), &vector(&[("z", 3), ("n2", 1)]));
    check_returning_node("z", &vector(&[("z", 4)]), &vector(&[("z", 3), ("n2", 1)]));
}

#[test]
fn a_new_node_adds_old_entities_and_keeps_its_own() {
    let mut old = Registers::default();
    old.merge(&span(&[("routes", 1, timestamp_at(NOW_MS - 400 * DAY_MS), true)], "n1"));
    let mut fresh = Registers::default();
    fresh.merge(&span(&[("routes", 2, timestamp_at(NOW_MS), true)], "n9"));
    merge_all(&mut fresh, &vector(&[("n9", 1)]), &old, &vector(&[("n1", 1)]));
    assert_eq!(fresh.len(), 2);
}

#[test]
fn a_node_that_is_only_behind_receives_entities_with_old_timestamps() {
    let mut ahead = Registers::default();
    ahead.merge(&span(&[("consumers", 1, timestamp_at(NOW_MS - 400 * DAY_MS), true)], "n1"));
    let mut behind = Registers::default();
    merge_all(&mut behind, &vector(&[("n1", 1)]), &ahead, &vector(&[("n1", 2)]));
    assert_eq!(behind.len(), 1);
}

#[test]
fn a_register_takes_at_most_72_bytes() {
    assert!(size_of::<Register>() + 16 <= 72, "{}", size_of::<Register>());
}

fn writes() -> impl Strategy<Value = Vec<Write>> {
    proptest::collection::vec((0..3u8, 0..4u8, 0..40u64, 0..3u8, Just(true)), 0..40)
}

/// The expected result: the greatest stamp of each entity.
fn expected(writes: &[Write]) -> BTreeMap<(String, [u8; 16]), (u64, String)> {
    let mut state = BTreeMap::new();
    for (kind, id, time, origin, _) in writes {
        let slot = state.entry((format!("k{kind}"), [*id; 16])).or_insert((0, String::new()));
        *slot = (*slot).clone().max((*time, format!("n{origin}")));
    }
    state
}

fn built(writes: &[Write]) -> Registers {
    let mut registers = Registers::default();
    for one in writes {
        write(&mut registers, *one);
    }
    registers
}

proptest! {
    #[test]
    fn any_order_and_repetition_of_writes_gives_the_same_state(
        (straight, shuffled) in writes().prop_flat_map(|writes| (Just(writes.clone()), Just(writes).prop_shuffle())),
        again in 0..40usize,
    ) {
        let mut other = built(&shuffled);
        for one in shuffled.iter().take(again) {
            prop_assert!(!write(&mut other, *one), "a repeat changes nothing");
        }
        let one = built(&straight);
        prop_assert_eq!(all(&one), all(&other));
        let stamps: BTreeMap<_, _> = all(&one)
            .iter()
            .map(|entry| ((entry.kind.to_owned(), *entry.id), (entry.time, entry.origin.to_owned())))
            .collect();
        prop_assert_eq!(stamps, expected(&straight));
        prop_assert_eq!(one.len(), all(&one).len());
        prop_assert_eq!(one.tombstones(), one.iter_tombstones().count());
    }

    #[test]
    fn complete_configurations_merge_associatively(a in writes(), b in writes(), c in writes()) {
        // Three nodes, each with only its own writes.
        let named = |writes: &[Write], origin: u8| -> Registers {
            let renamed = writes.iter().map(|(kind, id, time, _, exists)| (*kind, *id, *time, origin, *exists));
            built(&renamed.collect::<Vec<_>>())
        };
        let (a, b, c) = (named(&a, 0), named(&b, 1), named(&c, 2));
        let (va, vb, vc) = (vector(&[("n0", 1)]), vector(&[("n1", 1)]), vector(&[("n2", 1)]));
        let (vab, vbc) = (vector(&[("n0", 1), ("n1", 1)]), vector(&[("n1", 1), ("n2", 1)]));
        let mut left = a.clone();
        merge_all(&mut left, &va, &b, &vb);
        merge_all(&mut left, &vab, &c, &vc);
        let mut bc = c.clone();
        merge_all(&mut bc, &vc, &b, &vb);
        let mut right = bc.clone();
        merge_all(&mut right, &vbc, &a, &va);
        prop_assert_eq!(all(&left), all(&right));
        let before = left.clone();
        merge_all(&mut left, &vab, &before, &vab);
        prop_assert_eq!(all(&left), all(&before));
    }
}
