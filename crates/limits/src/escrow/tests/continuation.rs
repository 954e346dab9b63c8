//! Tests of when the holder of a freed share continues it.

use crate::counter::strict::share::SHARE_PLACES;
use crate::escrow::automatic::Roster;
use crate::escrow::spans;
use crate::escrow::tests::{Node, at, automatic_pair, node, roster};
use crate::escrow::weights::AutomaticWeights;

/// Stops `leaving`, which cannot write weights, and gives its parcel to `holder`.
fn pass_on(mut leaving: Node, holder: &mut Node, ms: u64) {
    assert!(leaving.escrow.depart(true));
    leaving.poll(ms);
    assert!(holder.escrow.accept(&leaving.escrow.last_parcel(at(ms)).unwrap()));
}

/// Returns the size of a node's shares in the windows that start at `ms`.
fn places_at(node: &mut Node, ms: u64) -> u32 {
    node.poll(ms);
    spans::places_at(&node.escrow.held_shares(at(ms)).unwrap(), at(ms).cluster_ms / 1_000)
}

#[test]
fn a_continued_share_stays_one_entry_and_ends_where_the_holders_share_grows() {
    let (mut a, b, first) = automatic_pair();
    pass_on(b, &mut a, 1_000);
    for second in 30..600 {
        assert_eq!(places_at(&mut a, second * 1_000), SHARE_PLACES, "{second}");
    }
    assert!(a.counters.strict().inherited().len() <= 2);

    let writer = a.escrow.begin_write(roster(&[&a], 600_000));
    let second = writer.next(Some(&first.into())).unwrap().weights.listed;
    a.set_automatic(&second, 600_000);
    for second in 600..660 {
        assert_eq!(places_at(&mut a, second * 1_000), SHARE_PLACES, "{second}");
    }
}

#[test]
fn a_share_is_not_continued_under_concurrent_weights_that_undo_its_retirement() {
    let (mut a, mut b, first) = automatic_pair();
    let removal = Roster { removed: [("b".to_owned(), 1)].into(), ..roster(&[&a], 1_000) };
    let retiring = removal.next_weights(Some(&first)).unwrap();
    // Only "b" has promised these weights when it stops.
    let undoing = AutomaticWeights { number: retiring.number + 1, from_s: retiring.from_s + 60, ..first };
    b.set_automatic(&undoing, 1_000);
    pass_on(b, &mut a, 1_000);

    a.set_automatic(&retiring, 1_000);
    assert_eq!(places_at(&mut a, 30_000), SHARE_PLACES);
    a.set_automatic(&undoing, 40_000);
    assert_eq!(places_at(&mut a, 50_000), SHARE_PLACES);
}

#[test]
fn a_removal_that_arrives_late_applies_only_after_the_continued_windows() {
    let (mut a, b, first) = automatic_pair();
    let removal = Roster { removed: [("b".to_owned(), 1)].into(), ..roster(&[&a], 2_000) };
    let retiring = removal.next_weights(Some(&first)).unwrap();
    pass_on(b, &mut a, 1_000);
    assert_eq!(places_at(&mut a, 90_000), SHARE_PLACES);

    a.set_automatic(&retiring, 90_000);
    for second in 90..130 {
        assert_eq!(places_at(&mut a, second * 1_000), SHARE_PLACES, "{second}");
    }
}

#[test]
fn a_holder_without_a_share_of_its_own_continues_none() {
    let (_, b, first) = automatic_pair();
    let mut new = node("c", 1, None, 0, false);
    new.set_automatic(&first, 0);
    pass_on(b, &mut new, 1_000);
    assert_eq!(places_at(&mut new, 90_000), 0);
}
