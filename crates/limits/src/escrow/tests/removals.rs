//! Tests of what a restarted node may spend before it knows whether it was removed.

use tidegate_proto::frame::Frame;

use crate::escrow::automatic::Roster;
use crate::escrow::tests::{Node, agree, at, automatic_pair, node, requests_to, roster};
use crate::escrow::weights::AutomaticWeights;
use crate::escrow::{EscrowInput, EscrowOutput};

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
fn a_successor_opens_further_windows_only_if_its_predecessor_could() {
    let (_, b, _) = automatic_pair();
    let disk = b.stop(0);
    let restarted = node("b", 2, disk.as_deref(), 1_000, false);
    for (disk, admitted) in [(disk, 5), (restarted.stop(1_000), 0)] {
        let mut successor = node("b", 3, disk.as_deref(), 2_000, false);
        successor.escrow.expect_peers(at(2_000));
        successor.poll(60_000);
        assert_eq!(successor.admit(10, 60_000, 10), admitted);
    }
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

#[test]
fn a_request_for_permits_is_answered_when_the_donor_is_verified() {
    let (mut a, b, first) = automatic_pair();
    let mut b = node("b", 2, b.stop(0).as_deref(), 1_000, false);
    b.set_automatic(&first, 1_000);
    b.connect("a", 1_000);
    a.escrow.on(EscrowInput::Connected { peer: "b".to_owned(), incarnation: 2 }, at(1_000));
    assert_eq!(a.day(1_000, 60), 50);
    let request = requests_to("b", a.poll(1_010)).remove(0);
    assert!(b.receive_request("a", request, 1_010).is_empty() && b.poll(1_020).is_empty());

    b.escrow.on(EscrowInput::Promise { peer: "a".to_owned(), promise: a.promise.unwrap() }, at(1_030));
    let has_permits = |output: &EscrowOutput| matches!(output, EscrowOutput::Send { frame: Frame::RightsGrant(grant), .. } if grant.total > 0);
    assert!(b.escrow.poll(at(1_030)).iter().any(has_permits));
}

#[test]
fn a_disk_stays_uninformed_through_a_restart_unless_it_is_of_an_earlier_release() {
    let sample = include_str!("../../../../../tests/releases/strict-1-uninformed.json").trim();
    let (_, _, first) = automatic_pair();
    let mut new = node("c", 1, None, 0, false);
    new.set_automatic(&first, 0);
    let released = sample.replace(r#""is_uninformed":true,"#, "");
    for (disk, is_uninformed) in [(new.disk.as_deref().unwrap(), true), (sample, true), (&released, false)] {
        assert_eq!(node("c", 2, Some(disk), 1_000, false).escrow.standing().is_uninformed, is_uninformed, "{disk}");
    }
}

#[test]
fn a_node_that_has_left_derives_no_weights_from_its_embedded_store_until_a_peer_has_none_later() {
    let (mut a, mut b, first) = automatic_pair();
    assert!(b.escrow.shares.depart());
    b.poll(10_000);
    let departure_s = b.escrow.departure_s().unwrap();
    let second = roster(&[&b, &a], 10_000).without_me(&first, departure_s).unwrap();
    b.set_automatic(&second, 10_000);
    let third = AutomaticWeights { number: second.number + 1, ..second.clone() };
    a.set_automatic(&third, 20_000);

    let mut b = node("b", 2, b.stop(10_000).as_deref(), 60_000, false);
    let writes = |b: &Node, stored: &AutomaticWeights| {
        b.escrow.writer(roster(&[b, &a], 60_000)).next(Some(&stored.clone().into())).is_some()
    };
    b.set_automatic(&second, 60_000);
    assert!(!writes(&b, &second));
    b.receive_promise("a", &a, 60_000);
    assert!(!writes(&b, &second));
    b.set_automatic(&third, 60_000);
    assert!(writes(&b, &third));
}

#[test]
fn removed_nodes_that_meet_each_other_first_open_no_window() {
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| node(name, 1, None, 0, false));
    let first = roster(&[&a, &b, &c], 0).next_weights(None).unwrap_or_default();
    agree(&mut [&mut a, &mut b, &mut c], &first, 0);
    let removed = [("b".to_owned(), 1), ("c".to_owned(), 1)].into();
    let second = Roster { removed, ..roster(&[&a], 5_000) }.next_weights(Some(&first)).unwrap_or_default();
    let restart = || {
        let [mut b, mut c] =
            [("b", &b), ("c", &c)].map(|(name, old)| node(name, 2, old.disk.as_deref(), 60_000, false));
        agree(&mut [&mut b, &mut c], &first, 60_000);
        b
    };

    let mut informed = restart();
    informed.set_automatic(&second, 60_100);
    assert_eq!(informed.admit(30, 65_000, 30), 0);

    // If the third node stays silent, the majority goes on without it.
    let mut uninformed = restart();
    uninformed.poll(63_000);
    assert!(uninformed.admit(30, 65_000, 30) > 0);
}
