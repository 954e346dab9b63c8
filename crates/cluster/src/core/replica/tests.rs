#![allow(clippy::unwrap_used)]

use tidegate_proto::frame::EntityChange;

use super::*;
use crate::core::members::RELAY_REQUEST;
use crate::core::replica::peer::PULLS_PER_S_MAX;

fn vector(counts: &[(&str, u64)]) -> VersionVector {
    VersionVector { epoch: 1, counts: counts.iter().map(|(origin, count)| ((*origin).to_owned(), *count)).collect() }
}

fn span(origin: &str, after: u64, upto: u64) -> Span {
    let changes = (after..upto).map(|time| EntityChange { kind: "routes".into(), id: [1; 16], time, text: None });
    Span { epoch: 1, origin: origin.into(), after, upto, changes: changes.collect() }
}

fn heartbeat(sequence: u64, vector: &VersionVector) -> Heartbeat {
    let (revision, digest) = (vector.revision(), vector.digest());
    let extensions = Extensions::new();
    Heartbeat { sequence, revision, digest, time_ms: 0, echo_ms: 0, echo_age_ms: 0, draining: false, extensions }
}

/// A replica with connected peers that have not reported anything yet.
fn replica(counts: &[(&str, u64)], peers: &[&str]) -> Replica {
    let mut replica = Replica::new(vector(counts));
    for peer in peers {
        replica.on(ReplicaInput::Connected { peer: (*peer).into() }, 0);
    }
    replica
}

/// Lets `replica` receive a heartbeat of a peer with the version vector `at`.
fn report(replica: &mut Replica, peer: &str, sequence: u64, at: &VersionVector, now_ms: u64) -> Vec<ReplicaOutput> {
    replica.on(ReplicaInput::Heartbeat { peer: peer.into(), heartbeat: heartbeat(sequence, at) }, now_ms)
}

/// Lets `replica` receive a `Spans` frame of a peer with the version vector `at`.
fn push(
    replica: &mut Replica,
    peer: &str,
    spans: Vec<Span>,
    at: VersionVector,
    extensions: Extensions,
    now_ms: u64,
) -> Vec<ReplicaOutput> {
    let spans = Spans { spans, vector: at, extensions };
    replica.on(ReplicaInput::Spans { peer: peer.into(), spans }, now_ms)
}

/// Returns the peers to which a `Pull` is sent.
fn pulled(outputs: &[ReplicaOutput]) -> Vec<&str> {
    let pull = |output| match output {
        ReplicaOutput::Send { peer, frame: Frame::Pull(_) } => Some(peer),
        _ => None,
    };
    outputs.iter().filter_map(|output| pull(output.clone()).map(|_| output)).filter_map(peer_of).collect()
}

/// Returns the peer that an output concerns.
fn peer_of(output: &ReplicaOutput) -> Option<&str> {
    match output {
        ReplicaOutput::Send { peer, .. } | ReplicaOutput::Fetch { peer } | ReplicaOutput::Disconnect { peer, .. } => {
            Some(peer)
        }
        ReplicaOutput::Apply { .. } | ReplicaOutput::Forward { .. } => None,
    }
}

/// Returns the extensions of a frame that answers the pull with this number.
fn answer(number: u64) -> Extensions {
    vec![(PULL_NUMBER, number.to_le_bytes().to_vec())]
}

#[test]
fn a_local_write_is_pushed_to_all_peers() {
    let mut replica = replica(&[], &["a", "b"]);
    let out = replica.on(ReplicaInput::LocalSpan { span: span("me", 0, 1) }, 0);
    assert_eq!(out.iter().filter_map(peer_of).collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(replica.vector(), &vector(&[("me", 1)]));
    assert_eq!(replica.on(ReplicaInput::LocalSpan { span: span("me", 0, 1) }, 0), []);
}

#[test]
fn spans_are_applied_in_order_and_only_once() {
    let mut replica = replica(&[("w", 1)], &["a"]);
    assert_eq!(push(&mut replica, "a", vec![span("w", 0, 1)], vector(&[("w", 1)]), Extensions::new(), 0), []);
    assert_eq!(push(&mut replica, "a", vec![span("w", 2, 3)], vector(&[("w", 3)]), Extensions::new(), 0), []);
    let out = push(&mut replica, "a", vec![span("w", 1, 2)], vector(&[("w", 3)]), Extensions::new(), 1);
    assert_eq!(out, [ReplicaOutput::Apply { spans: vec![span("w", 1, 2), span("w", 2, 3)] }]);
    assert_eq!(replica.vector(), &vector(&[("w", 1)]), "unconfirmed spans are not reported");
    replica.on(ReplicaInput::Applied { vector: vector(&[("w", 3)]) }, 2);
    assert_eq!(replica.vector(), &vector(&[("w", 3)]));
}

#[test]
fn missing_spans_are_pulled_after_a_delay_and_from_another_peer_after_a_timeout() {
    let (mut replica, ahead) = (replica(&[("w", 1)], &["a", "b"]), vector(&[("w", 3)]));
    assert_eq!(report(&mut replica, "a", 1, &ahead, 100), []);
    assert_eq!(report(&mut replica, "b", 1, &ahead, 101), []);
    assert_eq!(replica.wake_ms(), 100 + PULL_DELAY_MS);
    let first = replica.on(ReplicaInput::Tick, 125);
    assert_eq!(pulled(&first), ["a"]);
    let second = replica.on(ReplicaInput::Tick, replica.wake_ms());
    assert_eq!(pulled(&second), ["b"]);
    let out = push(&mut replica, "b", vec![span("w", 1, 3)], ahead, answer(2), 3_000);
    assert_eq!(out, [ReplicaOutput::Apply { spans: vec![span("w", 1, 3)] }]);
}

#[test]
fn a_push_within_the_delay_makes_the_pull_unnecessary() {
    let (mut replica, ahead) = (replica(&[("w", 1)], &["a"]), vector(&[("w", 2)]));
    report(&mut replica, "a", 1, &ahead, 100);
    push(&mut replica, "a", vec![span("w", 1, 2)], ahead, Extensions::new(), 110);
    assert_eq!(replica.on(ReplicaInput::Tick, 200), []);
}

#[test]
fn pulls_are_answered_with_recent_spans_or_require_a_full_sync() {
    let mut replica = replica(&[("me", 5)], &["a"]);
    replica.on(ReplicaInput::LocalSpan { span: span("me", 5, 6) }, 0);
    replica.on(ReplicaInput::LocalSpan { span: span("me", 6, 8) }, 0);
    let pull = |replica: &mut Replica, at| {
        let pull = Pull { vector: at, extensions: answer(7) };
        replica.on(ReplicaInput::Pull { peer: "a".into(), pull }, 0).remove(0)
    };
    let spans = Spans { spans: vec![span("me", 6, 8)], vector: vector(&[("me", 8)]), extensions: answer(7) };
    let to_peer = |frame| ReplicaOutput::Send { peer: "a".into(), frame };
    assert_eq!(pull(&mut replica, vector(&[("me", 6)])), to_peer(Frame::Spans(spans)));
    let required = FullSyncRequired { vector: vector(&[("me", 8)]), extensions: answer(7) };
    let required = to_peer(Frame::FullSyncRequired(required));
    assert_eq!(pull(&mut replica, vector(&[("me", 4)])), required);
    assert_eq!(pull(&mut replica, VersionVector::default()), required, "an older epoch requires a full sync");
}

#[test]
fn a_greater_epoch_is_fetched_completely() {
    let mut replica = replica(&[("", 9)], &["a"]);
    let restored = VersionVector { epoch: 2, counts: [(String::new(), 4)].into() };
    report(&mut replica, "a", 1, &restored, 0);
    assert_eq!(pulled(&replica.on(ReplicaInput::Tick, PULL_DELAY_MS)), ["a"]);
    let frame = FullSyncRequired { vector: restored.clone(), extensions: answer(1) };
    let out = replica.on(ReplicaInput::FullSyncRequired { peer: "a".into(), frame }, 50);
    assert_eq!(out, [ReplicaOutput::Fetch { peer: "a".into() }]);
    assert_eq!(replica.on(ReplicaInput::Applied { vector: restored.clone() }, 60), []);
    assert_eq!((replica.vector(), replica.wake_ms()), (&restored, u64::MAX));
}

#[test]
fn peers_that_violate_the_protocol_are_disconnected() {
    let is_disconnect = |output: &ReplicaOutput| matches!(output, ReplicaOutput::Disconnect { .. });
    let is_disconnected = |out: &[ReplicaOutput]| out.iter().any(is_disconnect);
    let mut replica = replica(&[("w", 5)], &["a", "b", "c"]);
    let out = push(&mut replica, "a", vec![span("w", 5, 9)], vector(&[("w", 8)]), Extensions::new(), 0);
    assert!(is_disconnected(&out));
    report(&mut replica, "b", 1, &vector(&[("w", 5)]), 0);
    assert!(is_disconnected(&report(&mut replica, "b", 2, &vector(&[("w", 4)]), 0)));

    report(&mut replica, "c", 1, &vector(&[("w", 99)]), 0);
    let mut answers = 0;
    for now_ms in 0..10_000 {
        if pulled(&replica.on(ReplicaInput::Tick, now_ms)).is_empty() {
            continue;
        }
        answers += 1;
        let old = vec![span("w", 1, 2)];
        if is_disconnected(&push(&mut replica, "c", old, vector(&[("w", 5)]), answer(answers), now_ms)) {
            break;
        }
    }
    assert_eq!(answers, u64::from(USELESS_ANSWERS_MAX), "the peer sends only old spans");
}

#[test]
fn spans_are_relayed_on_request_after_the_storage_has_applied_them() {
    let mut replica = replica(&[], &["a", "b", "w"]);
    let extensions = vec![(RELAY_REQUEST, Vec::new())];
    let heartbeat = Heartbeat { extensions, ..heartbeat(1, &VersionVector::default()) };
    replica.on(ReplicaInput::Heartbeat { peer: "b".into(), heartbeat }, 0);
    push(&mut replica, "w", vec![span("w", 0, 1)], vector(&[("w", 1)]), Extensions::new(), 1);
    let out = replica.on(ReplicaInput::Applied { vector: vector(&[("w", 1)]) }, 2);
    assert_eq!(out.iter().filter_map(peer_of).collect::<Vec<_>>(), ["b"]);
    assert_eq!(replica.on(ReplicaInput::Applied { vector: vector(&[("w", 1)]) }, 3), []);
}

#[test]
fn spans_that_the_storage_failed_to_apply_are_pulled_again() {
    let mut replica = replica(&[], &["w"]);
    push(&mut replica, "w", vec![span("w", 0, 1)], vector(&[("w", 1)]), Extensions::new(), 0);
    replica.on(ReplicaInput::Applied { vector: vector(&[]) }, 5);
    let mut pulls = Vec::new();
    for now_ms in 0..6_000 {
        pulls.extend(pulled(&replica.on(ReplicaInput::Tick, now_ms)).iter().map(|_| now_ms));
    }
    assert_eq!(pulls.len(), 1, "{pulls:?}");
}

#[test]
fn a_writer_corrects_transactions_that_another_member_sent_in_its_name() {
    let mut replica = replica(&[], &["liar", "w"]);
    let at = |count| vector(&[("w.1", count)]);
    let forged = Span { changes: span("x", 7, 9).changes, ..span("w.1", 0, 2) };
    push(&mut replica, "liar", vec![forged.clone()], at(2), Extensions::new(), 0);
    // The real transactions arrive before and after the storage has applied the forged ones.
    for (number, applied) in [(1, false), (2, true)] {
        if applied {
            replica.on(ReplicaInput::Applied { vector: at(2) }, 1);
        }
        let real = span("w.1", number - 1, number);
        // The forged changes are written only once, however many spans contradict them.
        let forged = if number == 1 { &forged.changes[..] } else { &[] };
        let both = Span { changes: [forged, &real.changes].concat(), ..real.clone() };
        let forward = ReplicaOutput::Forward { span: both, sender: "liar".into() };
        assert_eq!(push(&mut replica, "w", vec![real], at(number), Extensions::new(), 2), [forward]);
    }
    assert_eq!(push(&mut replica, "w", vec![span("w.1", 2, 3)], at(3), Extensions::new(), 2).len(), 1);
}

#[test]
fn a_busy_donor_is_asked_again_after_the_time_that_it_demands() {
    let (mut replica, ahead) = (replica(&[("w", 1)], &["a"]), vector(&[("w", 3)]));
    report(&mut replica, "a", 1, &ahead, 0);
    assert_eq!(pulled(&replica.on(ReplicaInput::Tick, PULL_DELAY_MS)), ["a"]);
    let frame = FullSyncRequired { vector: ahead, extensions: answer(1) };
    let out = replica.on(ReplicaInput::FullSyncRequired { peer: "a".into(), frame }, 50);
    assert_eq!(out, [ReplicaOutput::Fetch { peer: "a".into() }]);
    // The donor rejects the transfer. Both orders of the two events have the same effect.
    replica.on(ReplicaInput::Busy { peer: "a".into(), retry_after_ms: 3_000 }, 60);
    replica.on(ReplicaInput::FetchFailed { peer: "a".into() }, 61);
    assert_eq!(replica.wake_ms(), 3_060);
    assert_eq!(pulled(&replica.on(ReplicaInput::Tick, 3_059)), Vec::<&str>::new());
    assert_eq!(pulled(&replica.on(ReplicaInput::Tick, 3_060)), ["a"]);
}

#[test]
fn too_many_pulls_per_second_are_answered_with_busy() {
    let mut replica = replica(&[], &["a"]);
    let busy = |output: &ReplicaOutput| matches!(output, ReplicaOutput::Send { frame: Frame::Busy(_), .. });
    let pull = Pull { vector: VersionVector::default(), extensions: Extensions::new() };
    let mut refused = 0;
    for _ in 0..PULLS_PER_S_MAX + 5 {
        let out = replica.on(ReplicaInput::Pull { peer: "a".into(), pull: pull.clone() }, 10);
        refused += out.iter().filter(|output| busy(output)).count();
    }
    assert_eq!(refused, 5);
}

#[test]
fn spans_without_predecessors_use_bounded_memory() {
    let mut replica = replica(&[], &["a"]);
    for number in 0..5_000 {
        let after = 10 + 2 * number;
        push(&mut replica, "a", vec![span("w", after, after + 1)], vector(&[("w", 100_000)]), Extensions::new(), 0);
    }
    assert!(replica.out_of_order.len() <= 1_000);
    replica.on(ReplicaInput::Tick, 20_000);
    assert_eq!(replica.out_of_order.len(), 0);
}

#[test]
fn a_peer_with_an_earlier_vector_of_this_node_is_not_pulled_from() {
    let mut replica = replica(&[("a", 1)], &["b"]);
    replica.on(ReplicaInput::LocalSpan { span: span("a", 1, 2) }, 0);
    report(&mut replica, "b", 1, &vector(&[("a", 1)]), 10);
    for number in 2..2 * EARLIER_DIGESTS_MAX as u64 {
        replica.on(ReplicaInput::LocalSpan { span: span("a", number, number + 1) }, 20);
    }
    for now_ms in [2_000, 3_000] {
        assert!(pulled(&replica.on(ReplicaInput::Tick, now_ms)).is_empty());
    }
    assert_eq!(replica.wake_ms(), u64::MAX);
}

/// Returns the frame that a node without transactions pushes for a local span.
fn pushed(span: Span) -> Spans {
    let sent = replica(&[], &["b"]).on(ReplicaInput::LocalSpan { span }, 0).pop();
    let Some(ReplicaOutput::Send { frame: Frame::Spans(spans), .. }) = sent else { panic!("nothing was sent") };
    spans
}

#[test]
fn a_transaction_that_is_too_large_to_push_is_pulled_without_a_heartbeat() {
    let mut large = span("a", 0, 1);
    large.changes[0].text = Some("x".repeat(PUSH_LEN_MAX));
    for spans in [large, span("a", 1, 1)].map(pushed) {
        assert!(spans.spans.is_empty());
        let mut receiver = replica(&[], &["a"]);
        receiver.on(ReplicaInput::Spans { peer: "a".into(), spans }, 0);
        assert_eq!(pulled(&receiver.on(ReplicaInput::Tick, PULL_DELAY_MS)), ["a"]);
    }
}

#[test]
fn a_push_is_valid_after_earlier_local_spans_were_lost() {
    assert_eq!(spans_frame_violation(&pushed(span("a", 5, 6))), None);
}
