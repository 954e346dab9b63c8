//! Tests of what a restarted node may spend before it knows whether it was removed.

use crate::escrow::EscrowInput;
use crate::escrow::automatic::Roster;
use crate::escrow::tests::{at, automatic_pair, node, roster};

#[test]
fn a_successor_spends_at_once_only_if_its_predecessor_could() {
    let (_, b, _) = automatic_pair();
    let disk = b.stop(0);
    let mut successor = node("b", 2, disk.as_deref(), 1_000, false);
    successor.escrow.expect_peers(at(1_000));
    assert_eq!(successor.day(1_000, 1), 1);

    let restarted = node("b", 2, disk.as_deref(), 1_000, false);
    assert_eq!(restarted.day(1_000, 1), 0);
    let mut successor = node("b", 3, restarted.stop(1_000).as_deref(), 2_000, false);
    successor.escrow.expect_peers(at(2_000));
    assert_eq!(successor.day(2_000, 1), 0);
}

#[test]
fn a_peer_with_later_weights_verifies_a_node_only_when_these_have_arrived() {
    let (mut a, b, first) = automatic_pair();
    let removal = Roster { removed: [("b".to_owned(), 1)].into(), ..roster(&[&a], 5_000) };
    let second = removal.next_weights(Some(&first)).unwrap_or_default();
    a.set_automatic(&second, 5_000);

    let mut b = node("b", 2, b.disk.as_deref(), 60_000, false);
    b.set_automatic(&first, 60_000);
    if let Some(promise) = a.promise {
        b.escrow.on(EscrowInput::Promise { peer: "a".to_owned(), promise }, at(60_000));
    }
    assert!(b.escrow.needs_verification());
    b.set_automatic(&second, 60_000);
    assert!(!b.escrow.needs_verification());
}
