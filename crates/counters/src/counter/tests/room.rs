use super::*;

const NOW_MS: u64 = NOW_S * 1_000;

fn add(counters: &Counters, period: Period, subjects: std::ops::Range<u64>) {
    for subject in subjects.map(|number| counters.subject(Uuid::nil(), Uuid::nil(), &number.to_le_bytes())) {
        assert!(counters.hit(subject, Consistency::Local, &[limit(period, 100.0)], NOW_MS).admitted);
    }
}

#[test]
fn the_table_grows_only_within_its_room() {
    let counters = small(16_384);
    counters.set_room(2_048, 2_048);
    add(&counters, Period::Minute, 0..5_000);
    assert_eq!(counters.stats().counters, 2_048);

    counters.set_room(2_048, 100);
    add(&counters, Period::Minute, 5_000..10_000);
    assert_eq!((counters.stats().counters, counters.stats().sketched), (2_048, 0));

    counters.set_room(usize::MAX, usize::MAX);
    add(&counters, Period::Minute, 10_000..30_000);
    assert_eq!((counters.stats().counters, counters.room()), (16_384, 16_384));
}

#[test]
fn idle_counters_that_the_book_has_make_room_without_a_loss() {
    let counters = small(4_096);
    add(&counters, Period::Month, 0..4_096);
    counters.lasting_changes(&mut ChangeMarks::default(), NOW_MS, |_| {});
    counters.use_stored(Box::new(|_, _, _| None), NOW_MS);

    add(&counters, Period::Minute, 0..200);
    assert_eq!((counters.stats().evicted, counters.estimated.table.losses.load(Relaxed)), (200, 0));
}

/// The newest counters are adjacent, so some samples have no other.
#[test]
fn counters_in_use_survive_the_first_evictions_while_most_are_idle() {
    let counters = small(65_536);
    add(&counters, Period::Month, 0..49_152);
    counters.lasting_changes(&mut ChangeMarks::default(), NOW_MS, |_| {});
    counters.use_stored(Box::new(|_, _, _| None), NOW_MS);

    add(&counters, Period::Minute, 0..20_000);
    assert!(counters.stats().evicted > 3_000);
    assert_eq!(counters.losses(), 0);
}
