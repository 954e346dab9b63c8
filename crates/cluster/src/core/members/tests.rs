#![allow(clippy::unwrap_used)]

use tidegate_proto::frame::{Spans, extension};

use super::*;
use crate::core::view::MemberState;

/// Number of dials that the tests allow at the same time.
const DIALS_MAX: usize = 100;

fn hello(node_id: &str, incarnation: u64) -> Hello {
    Hello {
        cluster_id: "c".into(),
        node_id: node_id.into(),
        region: "fra".into(),
        incarnation,
        address: format!("10.0.0.1:{}", 8000 + node_id.len() as u64 + incarnation),
        version: "0.1.0".into(),
        oldest: 1,
        newest: 1,
        store: "embedded".into(),
        extensions: Vec::new(),
    }
}

fn members() -> Members {
    Members::new(&hello("me", 1), VersionVector::default())
}

fn discovered(node_id: &str, incarnation: u64) -> MemberEvent {
    let Hello { node_id, address, region, incarnation, version, .. } = hello(node_id, incarnation);
    MemberEvent::Discovered { node_id, address, region, incarnation, version }
}

fn heartbeat(sequence: u64) -> Heartbeat {
    let (revision, time_ms) = (VersionVector::default().revision(), 5);
    let digest = VersionVector::default().digest();
    let extensions = Vec::new();
    Heartbeat { sequence, revision, digest, time_ms, echo_ms: 0, echo_age_ms: 0, draining: false, extensions }
}

fn receive_heartbeat(members: &mut Members, node_id: &str, sequence: u64, now_ms: u64) {
    members.on(MemberEvent::Heartbeat { node_id: node_id.into(), heartbeat: heartbeat(sequence) }, now_ms);
}

fn state(members: &Members, node_id: &str, now_ms: u64) -> Option<(MemberState, u64)> {
    let view = members.view(now_ms);
    view.nodes.iter().find(|node| node.node_id == node_id).map(|node| (node.state, node.incarnation))
}

#[test]
fn a_silent_peer_becomes_suspect_then_dead_and_is_then_removed() {
    let mut members = members();
    members.on(MemberEvent::Connected(hello("a", 7)), 0);
    receive_heartbeat(&mut members, "a", 1, 1_000);
    for (now_ms, expected) in [
        (6_000, MemberState::Alive),
        (6_001, MemberState::Suspect),
        (9_000, MemberState::Suspect),
        (9_001, MemberState::Dead),
    ] {
        assert_eq!(state(&members, "a", now_ms), Some((expected, 7)), "{now_ms}");
    }
    members.on(MemberEvent::Disconnected { node_id: "a".into() }, 9_001);
    assert!(!members.due_to_dial(DIALS_MAX, 3_600_000).is_empty());
    members.due_to_dial(DIALS_MAX, 3_700_000);
    assert_eq!(members.peer_count(), 0);
    members.on(discovered("a", 7), 3_700_001);
    assert_eq!(members.peer_count(), 0, "gossip does not bring a removed process back");
    members.on(discovered("a", 8), 3_700_002);
    assert_eq!(state(&members, "a", 3_700_002), Some((MemberState::Suspect, 8)));
}

#[test]
fn builds_of_one_release_count_as_one_version() {
    let mut members = members();
    members.on(MemberEvent::Connected(Hello { version: "0.1.0+0b5d4c58".into(), ..hello("a", 1) }), 0);
    assert!(members.has_one_version());
    members.on(MemberEvent::Connected(Hello { version: "0.2.0+0b5d4c58".into(), ..hello("b", 1) }), 0);
    assert!(!members.has_one_version());
}

#[test]
fn an_older_incarnation_never_replaces_a_newer() {
    let mut members = members();
    members.on(discovered("a", 9), 0);
    members.on(MemberEvent::Connected(hello("a", 8)), 10);
    receive_heartbeat(&mut members, "a", 1, 10);
    assert_eq!(state(&members, "a", 20), Some((MemberState::Suspect, 9)), "heartbeats of the old process are ignored");
    members.on(MemberEvent::Connected(hello("a", 9)), 30);
    assert_eq!(state(&members, "a", 30), Some((MemberState::Alive, 9)));
    members.on(discovered("a", 8), 40);
    assert_eq!(state(&members, "a", 40), Some((MemberState::Alive, 9)));
}

#[test]
fn a_peer_that_left_stays_left_until_it_starts_again() {
    let mut members = members();
    members.on(MemberEvent::Connected(hello("a", 1)), 0);
    members.on(MemberEvent::Left { node_id: "a".into() }, 10);
    receive_heartbeat(&mut members, "a", 1, 20);
    members.on(MemberEvent::Disconnected { node_id: "a".into() }, 20);
    assert_eq!(state(&members, "a", 20), Some((MemberState::Left, 1)));
    assert_eq!(members.due_to_dial(DIALS_MAX, 10_000), Vec::<String>::new());
    members.on(MemberEvent::Connected(hello("a", 2)), 30);
    assert_eq!(state(&members, "a", 30), Some((MemberState::Alive, 2)));
}

#[test]
fn restarts_of_a_node_leave_one_entry() {
    let mut members = members();
    for incarnation in 1..=100 {
        members.on(MemberEvent::Connected(hello("a", incarnation)), incarnation);
        members.on(MemberEvent::Disconnected { node_id: "a".into() }, incarnation);
        members.on(discovered("a", incarnation / 2), incarnation);
    }
    assert_eq!((members.peer_count(), state(&members, "a", 100)), (1, Some((MemberState::Alive, 100))));
}

#[test]
fn a_flood_of_gossip_is_bounded_and_replaces_no_alive_peer() {
    let mut members = members();
    members.on(MemberEvent::Connected(hello("a", 1)), 0);
    for number in 0..3_000 {
        members.on(discovered(&format!("flood-{number}"), 1), number * 10);
        receive_heartbeat(&mut members, "a", number + 1, number * 10);
    }
    assert!(members.peer_count() <= PEERS_MAX, "{}", members.peer_count());
    assert_eq!(state(&members, "a", 30_000), Some((MemberState::Alive, 1)));
}

/// Returns the times in ms of all connection attempts in a period.
fn dial_times(members: &mut Members, period: std::ops::Range<u64>) -> Vec<u64> {
    period.flat_map(|now_ms| members.due_to_dial(DIALS_MAX, now_ms).into_iter().map(move |_| now_ms)).collect()
}

#[test]
fn connection_attempts_repeat_except_to_addresses_of_connected_peers() {
    let mut members = members();
    members.on(discovered("z", 1), 0);
    let dials = dial_times(&mut members, 0..3_000);
    assert!(dials[0] <= 200, "{dials:?}");
    let pauses: Vec<u64> = dials.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(pauses.len() >= 5 && pauses.iter().all(|pause| (300..=500).contains(pause)), "{pauses:?}");
    let mut taken = hello("b", 1);
    taken.address = hello("z", 1).address;
    members.on(MemberEvent::Connected(taken), 3_000);
    assert_eq!(members.due_to_dial(DIALS_MAX, 4_000), Vec::<String>::new());
}

#[test]
fn of_two_nodes_that_discover_each_other_the_one_with_the_smaller_id_dials_first() {
    let mut members = members();
    members.on(discovered("a", 1), 0);
    let dials = dial_times(&mut members, 0..3_000);
    assert!((1_000..1_100).contains(&dials[0]), "{dials:?}");
}

#[test]
fn connection_attempts_become_rarer_when_many_peers_are_missing() {
    let mut members = members();
    let mut addresses = 0;
    for number in 0..99 {
        let MemberEvent::Discovered { node_id, region, incarnation, version, .. } =
            discovered(&format!("peer-{number}"), 1)
        else {
            return;
        };
        let address = format!("10.0.0.1:{number}");
        members.on(MemberEvent::Discovered { node_id, address, region, incarnation, version }, 0);
        addresses += 1;
    }
    let first = dial_times(&mut members, 0..300).len();
    let later = dial_times(&mut members, 30_000..60_000).len() / 30;
    assert!(first >= addresses && (20..=45).contains(&later), "{first} at first, {later} per second later");
    assert_eq!(members.due_to_dial(3, 70_000).len(), 3);
    members.on(discovered("new", 1), 70_000);
    assert_eq!(members.due_to_dial(1, 71_000), [hello("new", 1).address], "a new peer comes before unreachable ones");
}

/// Returns the node `me`, connected to `peer-0`, `peer-1` and so on, after its first heartbeats.
fn with_peers(count: usize) -> Members {
    let mut members = members();
    for number in 0..count {
        members.on(MemberEvent::Connected(hello(&format!("peer-{number}"), 1)), 0);
        members.on(MemberEvent::Rtt { node_id: format!("peer-{number}"), rtt_ms: 10.0 }, 0);
    }
    assert_eq!(members.due_heartbeats(0, 1).len(), count);
    members
}

/// Returns the times in a period at which heartbeats are sent, each with their number.
fn heartbeat_times(members: &mut Members, period: std::ops::Range<u64>) -> Vec<(u64, usize)> {
    let mut sent_at = |now_ms| if members.wake_ms() <= now_ms { members.due_heartbeats(now_ms, 1).len() } else { 0 };
    period.map(|now_ms| (now_ms, sent_at(now_ms))).filter(|(_, sent)| *sent > 0).collect()
}

fn vector(number: u64) -> VersionVector {
    VersionVector::of_database(tidegate_proto::Revision::new(1, number))
}

#[test]
fn one_timer_sends_the_heartbeats_to_all_peers() {
    assert_eq!(heartbeat_times(&mut with_peers(4), 0..5_000), [(2_000, 4), (4_000, 4)]);
    assert_eq!(heartbeat_times(&mut with_peers(99), 0..7_000), [(3_000, 99), (6_000, 99)]);
}

#[test]
fn a_change_is_confirmed_to_its_writer_at_once_and_announced_when_changes_pause() {
    let mut members = with_peers(34);
    for (number, now_ms) in [(1, 100), (2, 600)] {
        let frame = Spans { spans: Vec::new(), vector: vector(number), extensions: Vec::new() };
        members.on(MemberEvent::transactions("peer-7", &frame), now_ms);
        assert!(members.due_heartbeats(now_ms, 1).is_empty(), "the change is not in use yet");
        members.on(MemberEvent::LocalState { vector: vector(number), draining: false }, now_ms);
        let sent = members.due_heartbeats(now_ms, 1);
        assert_eq!((sent.len(), &*sent[0].0, sent[0].1.revision.number), (1, "peer-7", number));
    }
    assert_eq!(heartbeat_times(&mut members, 600..3_000), [(600 + 34 * 40, 33)]);
}

#[test]
fn a_change_that_arrived_by_another_path_first_is_confirmed_only_to_its_writer() {
    let mut members = with_peers(34);
    members.on(MemberEvent::LocalState { vector: vector(1), draining: false }, 100);
    for (are_forwarded, expected) in [(true, 0), (false, 1)] {
        members.on(MemberEvent::Transactions { node_id: "peer-7".into(), vector: vector(1), are_forwarded }, 110);
        assert_eq!(members.due_heartbeats(110, 1).len(), expected);
    }
}

#[test]
fn draining_is_sent_to_all_peers_at_once() {
    let mut members = with_peers(34);
    members.on(MemberEvent::LocalState { vector: VersionVector::default(), draining: true }, 100);
    assert_eq!(heartbeat_times(&mut members, 100..3_000), [(100, 34)]);
}

#[test]
fn silent_peers_cause_a_constant_number_of_additional_heartbeats() {
    let heartbeats = |silent: usize| {
        let (mut members, mut sent) = (with_peers(99), 0);
        for now_ms in (0..8_000).step_by(100) {
            (silent..99)
                .for_each(|number| members.on(MemberEvent::Frame { node_id: format!("peer-{number}") }, now_ms));
            members.check_peers(now_ms);
            sent += members.due_heartbeats(now_ms, 1).len();
        }
        sent
    };
    let (rounds, probes) = (2 * 99, 4 * (RELAYS + RANDOM_PROBES));
    assert_eq!([0, 1, 80].map(heartbeats), [rounds, rounds + probes, rounds + probes]);
}

#[test]
fn many_missing_peers_are_asked_about_only_after_connections_have_stopped_opening() {
    let mut members = members();
    (0..10).for_each(|number| members.on(discovered(&format!("peer-{number}"), 1), 0));
    members.on(MemberEvent::Connected(hello("peer-0", 1)), 3_000);
    receive_heartbeat(&mut members, "peer-0", 1, 6_000);
    assert_eq!([7_000, 7_001].map(|now_ms| members.peers.unheard(now_ms).len()), [0, 9]);
}

#[test]
fn counts_are_forwarded_only_between_established_connections() {
    let mut members = with_peers(2);
    members.on(MemberEvent::Connected(hello("new", 1)), 2_000);
    let names = encode_names(&["peer-1", "new", "unknown"].map(str::to_owned));
    let request = Heartbeat { extensions: vec![(RELAY_REQUEST, Vec::new()), (UNHEARD, names)], ..heartbeat(1) };
    assert_eq!(members.to_forward("peer-0", &request, 3_000), ["peer-1"]);
    assert!(members.to_forward("new", &request, 3_000).is_empty());
    assert_eq!(members.to_forward("peer-0", &request, 4_000), ["new", "peer-1"]);
}

#[test]
fn the_node_with_the_greater_id_answers_and_takes_over_without_requests() {
    let mut members = members();
    members.on(MemberEvent::Connected(hello("a", 1)), 0);
    let mut at = Vec::new();
    for now_ms in 0..9_000 {
        if matches!(now_ms, 1_500 | 3_500) {
            let heartbeat = Heartbeat { extensions: vec![(ANSWER_REQUEST, Vec::new())], ..heartbeat(now_ms) };
            members.on(MemberEvent::Heartbeat { node_id: "a".into(), heartbeat }, now_ms);
        }
        members.check_peers(now_ms);
        for (_, heartbeat) in members.due_heartbeats(now_ms, 1) {
            assert_eq!(extension(&heartbeat.extensions, ANSWER_REQUEST), None, "answers would never end");
            at.push(now_ms);
        }
    }
    assert_eq!(at, [0, 1_500, 3_500, 6_500]);
}

#[test]
fn a_departure_is_reported_without_a_request_and_applies_unless_the_peer_answers() {
    let mut reporter = with_peers(2);
    reporter.on(MemberEvent::Left { node_id: "peer-1".into() }, 100);
    let (_, heartbeat) = reporter.due_heartbeats(200, 1).remove(0);
    for (answers, expected) in [(true, MemberState::Alive), (false, MemberState::Left)] {
        let mut receiver = with_peers(2);
        receiver.on(MemberEvent::Heartbeat { node_id: "peer-0".into(), heartbeat: heartbeat.clone() }, 200);
        assert_eq!(state(&receiver, "peer-1", 200), Some((MemberState::Alive, 1)));
        assert_eq!(receiver.due_heartbeats(200, 1)[0].0, "peer-1");
        if answers {
            receive_heartbeat(&mut receiver, "peer-1", 1, 300);
        }
        receiver.check_peers(1_000);
        assert_eq!(state(&receiver, "peer-1", 1_000), Some((expected, 1)));
    }
}

#[test]
fn round_trips_do_not_depend_on_the_wall_clock() {
    let mut members = members();
    members.on(MemberEvent::Connected(hello("a", 1)), 0);
    members.due_heartbeats(100, 777_000);
    let echo = Heartbeat { echo_ms: 777_000, echo_age_ms: 30, ..heartbeat(1) };
    members.on(MemberEvent::Heartbeat { node_id: "a".into(), heartbeat: echo }, 250);
    assert_eq!(members.view(250).nodes[1].rtt_ms, Some(120.0));
}

#[test]
fn the_two_nearest_peers_are_asked_to_relay() {
    let mut members = members();
    for (node_id, rtt_ms) in [("a", 80.0), ("b", 10.0), ("c", 40.0)] {
        members.on(MemberEvent::Connected(hello(node_id, 1)), 0);
        members.on(MemberEvent::Rtt { node_id: node_id.into(), rtt_ms }, 0);
    }
    let has_request = |heartbeat: &Heartbeat| extension(&heartbeat.extensions, RELAY_REQUEST).is_some();
    let heartbeats = members.due_heartbeats(0, 1);
    let relays = heartbeats.iter().filter(|(_, heartbeat)| has_request(heartbeat));
    assert_eq!(relays.map(|(peer, _)| peer.as_str()).collect::<Vec<_>>(), ["b", "c"]);
}

#[test]
fn the_cluster_has_converged_when_all_alive_nodes_are_equal() {
    let mut members = members();
    members.on(MemberEvent::Connected(hello("a", 1)), 0);
    receive_heartbeat(&mut members, "a", 1, 0);
    assert!(members.view(0).converged);
    let vector = VersionVector { epoch: 0, counts: [("me".to_owned(), 1)].into() };
    members.on(MemberEvent::LocalState { vector, draining: false }, 10);
    assert!(!members.view(10).converged);
    assert!(members.view(6_000).converged, "suspect peers do not count");
}

#[test]
fn a_heartbeat_measures_the_offset_of_its_senders_clock() {
    let mut members = members();
    members.on(MemberEvent::Connected(hello("a", 1)), 100);
    members.due_heartbeats(100, 777_000);
    // The peer's clock is 5 s ahead. Network delay 40 ms each way; the peer replies after 30 ms.
    let echo = Heartbeat { echo_ms: 777_000, echo_age_ms: 30, time_ms: 782_070, ..heartbeat(1) };
    let sample = |members: &Members, heartbeat: &Heartbeat| members.clock_sample("a", heartbeat, 210, 777_110);
    assert_eq!(sample(&members, &echo), Some(ClockSample { offset_ms: 5_000, rtt_ms: 80 }));
    assert_eq!(sample(&members, &Heartbeat { time_ms: u64::MAX, ..echo.clone() }), None);
    assert_eq!(sample(&members, &heartbeat(1)), None, "it echoes no heartbeat");
    members.on(MemberEvent::Heartbeat { node_id: "a".into(), heartbeat: echo.clone() }, 210);
    assert_eq!(sample(&members, &echo), None, "it was processed already");
    assert_eq!(members.clock_sample("b", &echo, 210, 777_110), None);
}

#[test]
fn all_nodes_adopt_the_id_of_the_oldest_cluster() {
    let ids = ["019b32a2-0000-7000-8000-000000000000", "019b32a0-0000-7000-8000-000000000000"];
    let named = |node_id: &str, id: &str| Hello { cluster_id: id.into(), ..hello(node_id, 1) };
    let mut nodes = ["a", "b", "c"].map(|node_id| Members::new(&named(node_id, ids[0]), VersionVector::default()));
    // The nodes `a` and `b` are connected. Then `b` meets `c`, whose cluster is older.
    nodes[0].on(MemberEvent::Connected(named("b", ids[0])), 0);
    nodes[1].on(MemberEvent::Connected(named("a", ids[0])), 0);
    nodes[1].on(MemberEvent::Connected(named("c", ids[1])), 0);
    let id = |members: &Members| members.view(0).cluster_id;
    assert_eq!([id(&nodes[0]), id(&nodes[1])], ids);
    for now_ms in [0, 1_000] {
        for (peer, heartbeat) in nodes[1].due_heartbeats(now_ms, 1) {
            let sent = extension(&heartbeat.extensions, CLUSTER_ID);
            assert_eq!(
                sent.is_some(),
                peer == "a" && now_ms == 0,
                "the id is sent once, and only to a peer without it"
            );
            if peer == "a" {
                nodes[0].on(MemberEvent::Heartbeat { node_id: "b".into(), heartbeat }, now_ms);
            }
        }
    }
    assert_eq!(id(&nodes[0]), ids[1]);
}

#[test]
fn members_report_about_peers_that_others_hear_nothing_from() {
    let mut nodes = ["a", "b"].map(|node_id| Members::new(&hello(node_id, 1), VersionVector::default()));
    for (node, peers) in nodes.iter_mut().zip([["b", "c"], ["a", "c"]]) {
        peers.into_iter().for_each(|peer| node.on(MemberEvent::Connected(hello(peer, 1)), 0));
    }
    // The node `c` is silent for `a` only. The node `b` also reports about a node that `a` did not ask about.
    for now_ms in (0..20_000).step_by(100) {
        nodes[1].on(MemberEvent::Frame { node_id: "c".into() }, now_ms);
        nodes.iter_mut().for_each(|node| node.check_peers(now_ms));
        for (from, to) in [(0, 1), (1, 0)] {
            let peer = ["a", "b"][from];
            for (_, mut heartbeat) in nodes[from].due_heartbeats(now_ms, 1).into_iter().filter(|(to, _)| to != "c") {
                let invented = [PeerReport {
                    node_id: "z".into(),
                    incarnation: 1,
                    heard_ms: None,
                    revision: tidegate_proto::Revision::default(),
                    digest: 0,
                }];
                if extension(&heartbeat.extensions, PEER_REPORTS).is_none() {
                    heartbeat.extensions.push((PEER_REPORTS, encode_reports(&invented)));
                }
                nodes[to].on(MemberEvent::Heartbeat { node_id: peer.into(), heartbeat }, now_ms);
            }
        }
        let view = nodes[0].view(now_ms);
        assert_eq!((view.nodes.len(), state(&nodes[0], "c", now_ms)), (3, Some((MemberState::Alive, 1))), "{now_ms}");
    }
    nodes[1].on(MemberEvent::Left { node_id: "c".into() }, 20_000);
    for (_, heartbeat) in nodes[1].due_heartbeats(20_050, 1).into_iter().filter(|(to, _)| to == "a") {
        nodes[0].on(MemberEvent::Heartbeat { node_id: "b".into(), heartbeat }, 20_050);
    }
    assert_eq!(state(&nodes[0], "c", 20_050), Some((MemberState::Left, 1)));
}

#[test]
fn heartbeats_are_applied_after_only_the_sender_has_replaced_its_connection() {
    let (mut sender, mut receiver) = (Members::new(&hello("a", 1), VersionVector::default()), members());
    receiver.on(MemberEvent::Connected(hello("a", 1)), 0);
    for (now_ms, draining) in [(0, false), (30, true)] {
        sender.on(MemberEvent::Connected(hello("me", 1)), now_ms);
        sender.on(MemberEvent::LocalState { vector: VersionVector::default(), draining }, now_ms);
        for (_, heartbeat) in sender.due_heartbeats(now_ms, now_ms) {
            receiver.on(MemberEvent::Heartbeat { node_id: "a".into(), heartbeat }, now_ms);
        }
        assert_eq!(receiver.view(now_ms).nodes[1].draining, draining);
    }
}

#[test]
fn a_restarted_peer_is_dialled_as_soon_as_its_old_connection_has_ended() {
    let mut members = with_peers(1);
    members.on(discovered("peer-0", 2), 100);
    members.on(MemberEvent::Left { node_id: "peer-0".into() }, 100);
    assert_eq!(state(&members, "peer-0", 100), Some((MemberState::Alive, 2)), "only the earlier process has left");
    assert_eq!(heartbeat_times(&mut members, 100..1_000), [(100, 1)], "it causes a stateless reset");
    members.on(MemberEvent::Disconnected { node_id: "peer-0".into() }, 200);
    assert!(dial_times(&mut members, 200..1_000)[0] <= 400);
}

#[test]
fn a_change_is_confirmed_after_the_connection_to_its_writer_was_replaced() {
    let mut members = with_peers(34);
    members.on(MemberEvent::Transactions { node_id: "peer-7".into(), vector: vector(1), are_forwarded: false }, 100);
    members.on(MemberEvent::Connected(hello("peer-7", 1)), 100);
    members.due_heartbeats(100, 1);
    members.on(MemberEvent::LocalState { vector: vector(1), draining: false }, 200);
    assert_eq!(heartbeat_times(&mut members, 200..1_000), [(200, 1)]);
}

#[test]
fn a_peer_is_still_dialled_if_only_another_member_reported_its_departure() {
    let mut reporter = with_peers(2);
    reporter.on(MemberEvent::Left { node_id: "peer-1".into() }, 100);
    let (_, heartbeat) = reporter.due_heartbeats(200, 1).remove(0);
    let mut members = members();
    members.on(MemberEvent::Connected(Hello { address: "elsewhere".into(), ..hello("peer-0", 1) }), 0);
    members.on(discovered("peer-1", 1), 0);
    members.on(MemberEvent::Heartbeat { node_id: "peer-0".into(), heartbeat }, 200);
    assert_eq!(state(&members, "peer-1", 200), Some((MemberState::Left, 1)));
    assert!((4..=10).contains(&dial_times(&mut members, 200..20_000).len()));
    members.on(MemberEvent::Connected(hello("peer-1", 1)), 20_000);
    assert_eq!(state(&members, "peer-1", 20_000), Some((MemberState::Alive, 1)));
}

/// Returns the members of the node `me`, which lost its connection to the process 7 of the node `gone` at the time 0.
fn after_a_failure(me: &str) -> Members {
    let mut members = Members::new(&hello(me, 1), VersionVector::default());
    members.on(MemberEvent::Connected(hello("gone", 7)), 0);
    members.on(MemberEvent::Disconnected { node_id: "gone".into() }, 0);
    members
}

/// Connects two nodes, and delivers the first heartbeat of `from`.
fn meet(from: &mut Members, to: &mut Members, now_ms: u64) {
    from.on(MemberEvent::Connected(to.me.clone()), now_ms);
    to.on(MemberEvent::Connected(from.me.clone()), now_ms);
    let heartbeat = from.heartbeat_to(&to.me.node_id, HeartbeatKind::Notification, now_ms, 1).unwrap();
    to.on(MemberEvent::Heartbeat { node_id: from.me.node_id.clone(), heartbeat }, now_ms);
}

#[test]
fn only_a_node_that_has_ended_can_be_removed() {
    let mut members = after_a_failure("a");
    assert_eq!(members.remove("a", 99, 1_000), Err(MemberState::Alive));
    assert_eq!(members.remove("gone", 99, 1_000), Err(MemberState::Alive));
    assert_eq!(members.remove("gone", 99, 6_000), Err(MemberState::Suspect));
    assert!(members.removed().is_empty());
    assert_eq!((members.remove("gone", 99, 9_000), members.remove("expired", 99, 9_000)), (Ok(()), Ok(())));
    assert_eq!(members.removed(), [("expired".to_owned(), 99), ("gone".to_owned(), 7)].into());
    assert!(members.peer_count() == 0 && members.due_to_dial(DIALS_MAX, 20_000).is_empty());
}

#[test]
fn a_removal_reaches_nodes_that_were_away_and_outlasts_gossip() {
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(after_a_failure);
    a.remove("gone", 99, 9_000).unwrap();
    meet(&mut a, &mut b, 60_000);
    meet(&mut b, &mut c, 120_000);
    c.on(discovered("gone", 7), 120_001);
    assert_eq!((state(&c, "gone", 120_001), c.removed()), (None, a.removed()));
    let next = b.heartbeat_to("c", HeartbeatKind::Notification, 120_002, 1).unwrap();
    assert_eq!(extension(&next.extensions, REMOVALS), None, "a removal is sent once");
    c.on(discovered("gone", 8), 120_003);
    assert_eq!((state(&c, "gone", 120_003), c.removed().len()), (Some((MemberState::Suspect, 8)), 0));
}

#[test]
fn a_removal_does_not_affect_a_node_that_ran_after_it() {
    let [mut a, mut b] = ["a", "b"].map(after_a_failure);
    a.remove("gone", 99, 9_000).unwrap();
    b.on(MemberEvent::Connected(hello("gone", 7)), 20_000);
    meet(&mut a, &mut b, 60_000);
    assert_eq!((state(&b, "gone", 60_000), b.removed().len()), (Some((MemberState::Dead, 7)), 0));
    a.on(MemberEvent::Connected(hello("gone", 7)), 61_000);
    assert_eq!((state(&a, "gone", 61_000), a.removed().len()), (Some((MemberState::Alive, 7)), 0));
}

#[test]
fn a_removed_node_returns_if_its_connection_recovers() {
    let mut members = members();
    members.on(MemberEvent::Connected(hello("a", 7)), 0);
    members.remove("a", 99, 9_000).unwrap();
    assert_eq!(state(&members, "a", 9_000), None);
    receive_heartbeat(&mut members, "a", 1, 9_500);
    assert_eq!((state(&members, "a", 9_500), members.removed().len()), (Some((MemberState::Alive, 7)), 0));
}
