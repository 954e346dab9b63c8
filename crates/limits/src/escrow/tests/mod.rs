mod changes;
mod continuation;
mod leases;
mod removals;

use std::collections::BTreeMap;

use tidegate_proto::frame::{Frame, RightsGrant};

use super::*;
use crate::counter::strict::StrictSubject;
use crate::counter::{Consistency, CounterOptions, Limit};
use crate::escrow::weights::AutomaticWeights;
use crate::escrow::weights::StrictWeights;

/// Cluster time at which the tests begin, Unix ms.
const BEGIN_MS: u64 = 1_795_519_380_000;

/// A process with strict limits.
struct Node {
    escrow: Escrow,
    /// Content of the file on its disk.
    disk: Option<String>,
    counters: Arc<Counters>,
    /// Last promise that it sent.
    promise: Option<Promise>,
}

/// Returns the time `ms` after `BEGIN_MS`.
fn at(ms: u64) -> Now {
    Now { mono_ms: ms, cluster_ms: BEGIN_MS + ms }
}

fn node(name: &str, incarnation: u64, disk: Option<&str>, ms: u64, standalone: bool) -> Node {
    let counters = Arc::new(Counters::new(CounterOptions { capacity: 4_096, key: [7; 16] }));
    let me = EscrowIdentity { node_id: name.to_owned(), incarnation, standalone };
    let mut escrow = Escrow::new(me, counters.clone(), disk.and_then(PersistedShares::from_text), at(ms));
    escrow.on(EscrowInput::InUse(true), at(ms));
    escrow.on(EscrowInput::Assignment(None), at(ms));
    let mut node = Node { escrow, disk: disk.map(str::to_owned), counters, promise: None };
    node.poll(ms);
    node
}

impl Node {
    /// Polls the state machine, with a disk that writes at once, and returns the frames to send.
    fn poll(&mut self, ms: u64) -> Vec<(String, Frame)> {
        let mut frames = Vec::new();
        for _ in 0..4 {
            for output in self.escrow.poll(at(ms)) {
                match output {
                    EscrowOutput::Send { peer, frame } => frames.push((peer, frame)),
                    EscrowOutput::Persist(content) => {
                        self.disk = Some(content.to_text());
                        self.escrow.on(EscrowInput::Persisted, at(ms));
                    }
                    EscrowOutput::Promise(promise) => self.promise = Some(promise),
                    EscrowOutput::Status(_) => {}
                }
            }
        }
        frames
    }

    fn set_weights(&mut self, epoch: u64, weights: &[(&str, f64)], ms: u64) {
        let weights: BTreeMap<String, f64> =
            weights.iter().map(|(name, weight)| ((*name).to_owned(), *weight)).collect();
        let assignment = ShareAssignment::new(&StrictWeights { epoch, weights, gone: None });
        self.escrow.on(EscrowInput::Assignment(Some(assignment)), at(ms));
        self.poll(ms);
    }

    fn receive_promise(&mut self, peer: &str, other: &Node, ms: u64) {
        if let Some(promise) = other.promise {
            self.escrow.on(EscrowInput::Promise { peer: peer.to_owned(), promise }, at(ms));
            self.poll(ms);
        }
    }

    /// Returns how many of `hits` the node admits with a limit per second.
    fn admit(&self, limit: u64, ms: u64, hits: usize) -> usize {
        self.admit_per(Period::Second, limit, ms, hits)
    }

    fn admit_per(&self, period: Period, limit: u64, ms: u64, hits: usize) -> usize {
        let limits = [Limit { period, limit: limit as f64 }];
        (0..hits).filter(|_| self.counters.hit(5, Consistency::Strict, &limits, BEGIN_MS + ms).admitted).count()
    }

    fn connect(&mut self, peer: &str, ms: u64) {
        self.escrow.on(EscrowInput::Connected { peer: peer.to_owned(), incarnation: 1 }, at(ms));
    }

    fn receive_request(&mut self, peer: &str, request: RightsRequest, ms: u64) -> Vec<EscrowOutput> {
        self.escrow.on(EscrowInput::RightsRequest { peer: peer.to_owned(), request }, at(ms))
    }

    fn receive_grant(&mut self, peer: &str, grant: RightsGrant, ms: u64) -> Vec<EscrowOutput> {
        self.escrow.on(EscrowInput::RightsGrant { peer: peer.to_owned(), grant }, at(ms))
    }
}

/// Returns nodes "a" and "b", each with half of every limit.
fn pair() -> (Node, Node) {
    let (mut a, mut b) = (node("a", 1, None, 0, false), node("b", 1, None, 0, false));
    a.poll(4_000);
    b.poll(4_000);
    for node in [&mut a, &mut b] {
        node.set_weights(1, &[("a", 0.5), ("b", 0.5)], 4_000);
    }
    a.receive_promise("b", &b, 4_000);
    b.receive_promise("a", &a, 4_000);
    a.poll(14_000);
    b.poll(14_000);
    (a, b)
}

#[test]
fn a_node_without_peers_has_the_whole_limit_from_the_next_window_on() {
    let standalone = node("a", 1, None, 500, true);
    assert_eq!((standalone.admit(10, 500, 20), standalone.admit(10, 1_000, 20)), (0, 10));
    assert_eq!(standalone.escrow.status(), StrictStatus::Standalone);
}

#[test]
fn a_node_with_peers_has_no_share_until_all_have_promised_the_weights() {
    let (mut a, mut b) = (node("a", 1, None, 0, false), node("b", 1, None, 0, false));
    a.poll(4_000);
    assert_eq!((a.admit(10, 4_000, 20), a.escrow.status()), (0, StrictStatus::NoWeights));
    a.set_weights(1, &[("a", 0.5), ("b", 0.5)], 4_000);
    assert_eq!(a.escrow.status(), StrictStatus::Waiting { epoch: 1, nodes: vec!["b".to_owned()] });
    a.poll(15_000);
    assert_eq!(a.admit(10, 15_000, 20), 0);
    b.poll(4_000);
    b.set_weights(1, &[("a", 0.5), ("b", 0.5)], 4_000);
    a.receive_promise("b", &b, 15_000);
    assert_eq!(a.escrow.status(), StrictStatus::Active { epoch: 1 });
    // The promise of "b" applies to windows from the 15th second on.
    assert_eq!((a.admit(10, 14_000, 20), a.admit(10, 16_000, 20)), (0, 5));
    a.poll(26_000);
    a.poll(31_000);
    assert_eq!(a.admit(10, 31_000, 20), 5);
}

#[test]
fn a_share_shrinks_at_once_and_grows_when_all_have_promised() {
    let (mut a, mut b) = pair();
    let share = |node: &Node| node.escrow.share_at(u64::MAX).rights(1 << 20);
    assert_eq!((share(&a), share(&b)), (1 << 19, 1 << 19));
    a.set_weights(2, &[("a", 0.0), ("b", 1.0)], 20_000);
    assert_eq!((share(&a), share(&b)), (0, 1 << 19));
    b.set_weights(2, &[("a", 0.0), ("b", 1.0)], 20_000);
    assert_eq!(share(&b), 1 << 19);
    b.receive_promise("a", &a, 20_000);
    assert_eq!((share(&a), share(&b)), (0, 1 << 20));
    // An assignment with a smaller epoch is ignored.
    b.set_weights(1, &[("a", 0.5), ("b", 0.5)], 20_000);
    assert_eq!(share(&b), 1 << 20);
}

#[test]
fn weights_that_omit_a_node_are_not_promised() {
    let (mut a, _) = pair();
    a.set_weights(2, &[("a", 1.0)], 20_000);
    assert_eq!(a.escrow.status(), StrictStatus::MissingNode { epoch: 2, node: "b".to_owned() });
    a.set_weights(3, &[("a", 1.0), ("b", 0.0)], 20_000);
    assert_eq!(a.escrow.status(), StrictStatus::Waiting { epoch: 3, nodes: vec!["b".to_owned()] });
}

#[test]
fn a_restart_keeps_promise_and_share_and_opens_no_window_twice() {
    let (mut a, _) = pair();
    a.poll(24_000);
    assert_eq!(a.admit(10, 24_000, 20), 5);
    let mut next = node("a", 2, a.disk.as_deref(), 24_300, false);
    assert_eq!(next.escrow.promise, a.promise);
    assert_eq!(next.admit(10, 24_300, 20), 0);
    next.poll(35_000);
    next.poll(45_000);
    assert_eq!(next.admit(10, 45_000, 20), 5);
}

#[test]
fn a_node_with_a_new_disk_promises_only_newer_weights_than_it_found() {
    let mut a = node("a", 1, None, 0, false);
    a.set_weights(7, &[("a", 1.0)], 1_000);
    assert_eq!(a.escrow.status(), StrictStatus::NewDisk { epoch: 7 });
    assert_eq!(a.promise, None);
    a.set_weights(8, &[("a", 1.0)], 1_000);
    assert_eq!(a.escrow.status(), StrictStatus::Active { epoch: 8 });
}

#[test]
fn repeated_requests_and_grants_transfer_permits_once() {
    let (mut a, mut b) = pair();
    let ms = 24_000;
    a.poll(ms);
    b.poll(ms);
    a.connect("b", ms);
    b.connect("a", ms);
    assert_eq!(a.admit(100, ms, 60), 50);
    let requests = requests_to("b", a.poll(ms + 10));
    let [request] = &requests[..] else { panic!("{requests:?}") };
    let mut totals = Vec::new();
    for _ in 0..3 {
        for output in b.receive_request("a", request.clone(), ms) {
            let EscrowOutput::Send { frame: Frame::RightsGrant(grant), .. } = output else { panic!() };
            totals.push(grant.total);
            for _ in 0..2 {
                a.receive_grant("b", grant.clone(), ms);
            }
            // A grant to another process of the same node is ignored.
            let foreign = RightsGrant { incarnation: 9, total: 1_000, ..grant };
            a.receive_grant("b", foreign, ms);
        }
    }
    assert_eq!(totals, [request.wanted_total.min(50); 3]);
    let (by_a, by_b) = (a.admit(100, ms, 200), b.admit(100, ms, 200));
    assert_eq!((by_a as u64, by_a + by_b), (totals[0], 50));
    // Requests between other processes, and invalid requests, are not answered.
    for invalid in [
        RightsRequest { donor_incarnation: 2, ..request.clone() },
        RightsRequest { incarnation: 2, ..request.clone() },
        RightsRequest { window: request.window + 5, ..request.clone() },
        RightsRequest { period: 6, ..request.clone() },
        RightsRequest { limit: 0, ..request.clone() },
        RightsRequest { wanted_total: u64::MAX, ..request.clone() },
    ] {
        assert!(b.receive_request("a", invalid, ms).is_empty());
    }
}

/// Returns the nodes of `pair`, connected, in a minute that began 2 s ago, and the time.
fn in_a_minute() -> (Node, Node, u64) {
    let (mut a, mut b) = pair();
    for ms in [50_000, 56_000, 62_000] {
        a.poll(ms);
        b.poll(ms);
    }
    a.connect("b", 62_000);
    b.connect("a", 62_000);
    (a, b, 62_000)
}

fn requests_to(receiver: &str, frames: Vec<(String, Frame)>) -> Vec<RightsRequest> {
    let request = |(peer, frame): (String, Frame)| match frame {
        Frame::RightsRequest(request) if peer == receiver => Some(request),
        _ => None,
    };
    frames.into_iter().filter_map(request).collect()
}

fn grants(outputs: Vec<EscrowOutput>) -> Vec<(String, RightsGrant)> {
    let grant = |output| match output {
        EscrowOutput::Send { peer, frame: Frame::RightsGrant(grant) } => Some((peer, grant)),
        _ => None,
    };
    outputs.into_iter().filter_map(grant).collect()
}

#[test]
fn a_node_that_shuts_down_gives_its_permits_away_once() {
    let (mut a, mut b, ms) = in_a_minute();
    let minute = |node: &Node, times| node.admit_per(Period::Minute, 100, ms, times);
    assert_eq!((minute(&a, 10), a.admit(100, ms, 10)), (10, 10));
    let given = grants(a.escrow.on(EscrowInput::Leaving, at(ms)));
    // Permits of windows of a second are not worth a transfer.
    let [(to, grant)] = &given[..] else { panic!("{given:?}") };
    assert_eq!((to.as_str(), grant.total, grant.spare, grant.period), ("b", 40, 0, 1));
    assert!(grants(a.escrow.on(EscrowInput::Leaving, at(ms))).is_empty());
    assert_eq!(minute(&a, 10), 0);

    // Grants for another process, for another window, or without a valid limit are ignored.
    for invalid in [
        RightsGrant { incarnation: 7, ..grant.clone() },
        RightsGrant { window: grant.window + 9, ..grant.clone() },
        RightsGrant { extensions: vec![(0, vec![0; 8])], ..grant.clone() },
        RightsGrant { extensions: vec![(0, vec![1; 7])], ..grant.clone() },
        RightsGrant { extensions: Vec::new(), ..grant.clone() },
    ] {
        b.receive_grant("a", invalid, ms);
        assert_eq!(b.escrow.stats().received, 0);
    }
    for _ in 0..3 {
        b.receive_grant("a", grant.clone(), ms);
    }
    assert_eq!(minute(&b, 200), 90);
}

#[test]
fn an_account_with_the_maximum_number_of_partners_accepts_further_grants_of_the_same_ones() {
    let (mut a, mut b, ms) = in_a_minute();
    a.admit_per(Period::Minute, 100, ms, 1);
    b.admit_per(Period::Minute, 100, ms, 1);
    let given = grants(a.escrow.on(EscrowInput::Leaving, at(ms)));
    let [(_, grant)] = &given[..] else { panic!("{given:?}") };
    for process in 0..2_001 {
        b.receive_grant("a", RightsGrant { donor_incarnation: 1_000 + process, total: 1, ..grant.clone() }, ms);
    }
    assert_eq!(b.escrow.stats().received, 2_000, "permits of one process too many are ignored");
    b.receive_grant("a", RightsGrant { donor_incarnation: 1_000, total: 5, ..grant.clone() }, ms);
    assert_eq!(b.escrow.stats().received, 2_004);
}

#[test]
fn permits_that_reach_a_node_during_shutdown_go_on_to_another_peer() {
    let (mut a, mut b, ms) = in_a_minute();
    a.admit_per(Period::Minute, 100, ms, 50);
    assert_eq!(grants(b.escrow.on(EscrowInput::Leaving, at(ms))).len(), 0, "b has no counter");
    a.connect("c", ms);
    a.escrow.on(EscrowInput::Rtt { peer: "c".to_owned(), rtt_ms: 900.0 }, at(ms));
    a.escrow.on(EscrowInput::Rtt { peer: "b".to_owned(), rtt_ms: 1.0 }, at(ms));
    let requests = requests_to("b", a.poll(ms + 10));
    let [request, ..] = &requests[..] else { panic!("{requests:?}") };
    assert!(grants(a.escrow.on(EscrowInput::Leaving, at(ms))).is_empty(), "a has no unspent permits");
    // A node that shuts down needs no permits itself, so it gives all that are requested.
    let given = grants(b.receive_request("a", request.clone(), ms));
    let [(_, late)] = &given[..] else { panic!("{given:?}") };
    assert_eq!(late.total, request.wanted_total.min(50));
    let on = grants(a.receive_grant("b", late.clone(), ms));
    let [(to, passed)] = &on[..] else { panic!("{on:?}") };
    assert_eq!((to.as_str(), passed.total), ("c", late.total));
    // Permits that "c" gives back do not return to "c".
    let back = RightsGrant { incarnation: 1, donor_incarnation: 1, ..passed.clone() };
    assert!(grants(a.receive_grant("c", back, ms)).iter().all(|(to, _)| to == "b"));
}

#[test]
fn a_node_with_a_skewed_clock_refuses_hits_and_gives_its_permits_to_peers() {
    let (mut a, mut b, ms) = in_a_minute();
    let minute = |node: &Node, times| node.admit_per(Period::Minute, 100, ms, times);
    assert_eq!((minute(&a, 10), minute(&b, 50)), (10, 50));
    a.escrow.on(EscrowInput::Skewed(true), at(ms));
    let disk = a.disk.clone();
    assert!(a.poll(ms + 30_000).is_empty(), "it sends no requests");
    assert_eq!((minute(&a, 20), a.escrow.status(), &a.disk), (0, StrictStatus::Skewed, &disk));
    let verdict = {
        let limits = [Limit { period: Period::Minute, limit: 100.0 }];
        a.counters.hit(5, Consistency::Strict, &limits, BEGIN_MS + ms)
    };
    assert_eq!((verdict.admitted, &verdict.usage[..]), (false, &[100][..]));

    minute(&b, 500);
    let requests = requests_to("a", b.poll(ms + 10));
    let [request, ..] = &requests[..] else { panic!("{requests:?}") };
    let request = RightsRequest { wanted_total: 1_000, ..request.clone() };
    let given = grants(a.receive_request("b", request, ms));
    let [(_, grant)] = &given[..] else { panic!("{given:?}") };
    assert_eq!(grant.total, 40);
    b.receive_grant("a", grant.clone(), ms);
    assert_eq!(minute(&b, 500), 40);

    a.escrow.on(EscrowInput::Skewed(false), at(110_000));
    a.poll(110_000);
    assert_eq!((a.escrow.status(), a.escrow.status().name()), (StrictStatus::Active { epoch: 1 }, "settled"));
    assert_eq!(a.admit_per(Period::Minute, 100, 121_000, 200), 50);
}

#[test]
fn damaged_content_is_not_read() {
    for text in ["", "{", "{\"promised\":3}", "null"] {
        assert_eq!(PersistedShares::from_text(text), None, "{text}");
    }
}

impl Node {
    fn set_automatic(&mut self, weights: &AutomaticWeights, ms: u64) {
        self.escrow.on(EscrowInput::Assignment(ShareAssignment::in_force(None, Some(weights))), at(ms));
        self.poll(ms);
    }

    /// Stops regularly, and returns the content of the file.
    fn stop(mut self, ms: u64) -> Option<String> {
        self.escrow.save(at(ms));
        self.poll(ms);
        assert!(self.escrow.is_saved());
        assert_eq!(self.admit_per(Period::Day, 100, ms, 1), 0);
        self.disk
    }

    fn day(&self, ms: u64, hits: usize) -> usize {
        self.admit_per(Period::Day, 100, ms, hits)
    }
}

/// Lets all nodes apply the weights and receive each other's promises.
fn agree(nodes: &mut [&mut Node], weights: &AutomaticWeights, ms: u64) {
    nodes.iter_mut().for_each(|node| node.set_automatic(weights, ms));
    let promises: Vec<_> = nodes.iter().filter_map(|node| Some((node.escrow.me.clone(), node.promise?))).collect();
    for node in nodes {
        for (peer, promise) in promises.clone() {
            node.escrow.on(EscrowInput::Promise { peer, promise }, at(ms));
        }
        node.poll(ms);
    }
}

/// Returns the roster of the first node, with all nodes as members.
fn roster(nodes: &[&Node], ms: u64) -> Roster {
    let members = nodes.iter().flat_map(|node| node.escrow.roster(at(ms)).members).collect();
    Roster { members, may_begin: true, ..nodes[0].escrow.roster(at(ms)) }
}

/// Returns nodes "a" and "b" with their first automatic weights.
fn automatic_pair() -> (Node, Node, AutomaticWeights) {
    let (mut a, mut b) = (node("a", 1, None, 0, false), node("b", 1, None, 0, false));
    assert_eq!(a.day(0, 5), 0, "the window is open before there are weights");
    let weights = roster(&[&a, &b], 0).next_weights(None).unwrap_or_default();
    agree(&mut [&mut a, &mut b], &weights, 0);
    (a, b, weights)
}

#[test]
fn the_first_automatic_weights_give_permits_in_windows_that_have_begun() {
    let (a, b, _) = automatic_pair();
    assert_eq!((a.day(0, 200), b.day(0, 200)), (50, 50));
}

#[test]
fn saved_permits_are_taken_once_and_only_with_the_same_key() {
    let mut first = node("a", 1, None, 0, true);
    first.escrow.confirm_first_disk();
    first.poll(0);
    assert_eq!(first.day(0, 30), 30);
    let saved = first.stop(1_000);
    let second = node("a", 2, saved.as_deref(), 2_000, true);
    assert_eq!(second.day(2_000, 30), 30);
    assert_eq!(node("a", 3, second.disk.as_deref(), 3_000, true).day(3_000, 200), 0, "after a crash");
    assert_eq!(node("a", 3, second.stop(3_000).as_deref(), 3_000, true).day(3_000, 200), 40);

    let me = EscrowIdentity { node_id: "a".into(), incarnation: 2, standalone: true };
    let start = |key: u8| {
        let counters = Arc::new(Counters::new(CounterOptions { capacity: 4_096, key: [key; 16] }));
        let file = saved.as_deref().and_then(PersistedShares::from_text);
        Node { escrow: Escrow::new(me.clone(), counters.clone(), file, at(0)), disk: None, counters, promise: None }
    };
    assert_eq!(start(7).day(0, 200), 0, "the permits are still on the disk");
    let mut rekeyed = start(8);
    rekeyed.poll(0);
    assert_eq!(rekeyed.day(0, 200), 0);
}

#[test]
fn a_single_node_that_gets_peers_keeps_the_windows_that_have_begun() {
    let mut alone = node("a", 1, None, 0, true);
    let first = roster(&[&alone], 0).next_weights(None).unwrap_or_default();
    alone.set_automatic(&first, 0);
    assert_eq!(alone.day(0, 30), 30);
    let (mut a, mut b) = (node("a", 2, alone.stop(0).as_deref(), 1_000, false), node("b", 1, None, 1_000, false));
    let second = roster(&[&b, &a], 1_000).next_weights(Some(&first)).unwrap_or_default();
    agree(&mut [&mut a, &mut b], &second, 1_000);
    assert_eq!((a.day(1_000, 200), b.day(1_000, 200)), (70, 0));
    assert_eq!((a.escrow.share(at(30_000)), b.escrow.share(at(30_000))), (0.5, 0.5));
}

#[test]
fn a_recipient_gets_the_unspent_permits_and_the_share_in_other_counters() {
    let (mut a, mut b, first) = automatic_pair();
    assert_eq!(a.day(0, 20), 20);
    let departing = roster(&[&a, &b], 0);
    assert!(departing.may_depart(&first) && a.escrow.depart(true) && a.escrow.bequest(at(0)).is_none());
    a.poll(0);
    let second = departing.without_me(&first, a.escrow.departure_s().unwrap_or(0)).unwrap_or_default();
    assert!(a.escrow.bequest(at(0)).is_some_and(|handoff| b.escrow.inherit(&handoff)));
    assert_eq!((b.day(0, 200), b.admit_per(Period::Year, 100, 0, 200)), (80, 100));

    let mut a = node("a", 2, a.stop(0).as_deref(), 1_000, false);
    let third = roster(&[&a, &b], 1_000).next_weights(Some(&second)).unwrap_or_default();
    agree(&mut [&mut a, &mut b], &third, 1_000);
    assert_eq!((a.day(1_000, 9), a.admit_per(Period::Month, 100, 1_000, 9)), (0, 0));
    assert_eq!((a.escrow.share(at(30_000)), b.escrow.share(at(30_000))), (0.5, 0.5));
}

#[test]
fn a_removed_node_that_returns_does_not_use_its_old_share() {
    let (mut a, b, first) = automatic_pair();
    let removal = Roster { removed: [("b".to_owned(), 1)].into(), ..roster(&[&a], 5_000) };
    let second = removal.next_weights(Some(&first)).unwrap_or_default();
    a.set_automatic(&second, 5_000);
    assert_eq!((a.escrow.share(at(24_000)), a.escrow.share(at(25_000))), (0.5, 1.0));

    let mut b = node("b", 2, b.disk.as_deref(), 60_000, false);
    b.set_automatic(&first, 70_000);
    assert!(b.escrow.needs_confirmation() && b.admit(10, 70_000, 20) == 0);
    b.set_automatic(&second, 70_000);
    assert!(!b.escrow.needs_confirmation() && b.admit(10, 70_000, 20) == 0);
    let third = roster(&[&a, &b], 70_000).next_weights(Some(&second)).unwrap_or_default();
    agree(&mut [&mut a, &mut b], &third, 70_000);
    assert_eq!((b.escrow.share(at(89_000)), b.escrow.share(at(90_000))), (0.0, 0.5));
}

#[test]
fn a_new_disk_gets_no_share_of_the_windows_that_the_old_one_had() {
    let (mut a, _, first) = automatic_pair();
    let mut b = node("b", 9, None, 5_000, false);
    b.set_automatic(&first, 5_000);
    assert_eq!(b.promise, None);
    let second = roster(&[&b, &a], 5_000).next_weights(Some(&first)).unwrap_or_default();
    agree(&mut [&mut a, &mut b], &second, 5_000);
    assert_eq!((a.day(5_000, 200), b.day(5_000, 200), b.escrow.share(at(30_000))), (50, 0, 0.5));
}

#[test]
fn an_operators_weights_replace_automatic_ones_when_omitted_nodes_have_promised_them() {
    let (mut a, mut b, automatic) = automatic_pair();
    let written = ShareAssignment::new(&StrictWeights { epoch: 1, weights: [("a".into(), 1.0)].into(), gone: None });
    for node in [&mut a, &mut b] {
        let in_force = ShareAssignment::in_force(Some(written.clone()), Some(&automatic));
        node.escrow.on(EscrowInput::Assignment(in_force), at(1_000));
        node.poll(1_000);
    }
    assert_eq!(a.escrow.status(), StrictStatus::MissingNode { epoch: 1, node: "b".to_owned() });
    a.receive_promise("b", &b, 1_000);
    assert_eq!((a.day(1_000, 200), a.escrow.share(at(30_000)), b.escrow.share(at(30_000))), (50, 1.0, 0.0));
}

#[test]
fn a_new_disk_stays_new_over_a_restart_and_takes_weights_that_were_written_after_it() {
    let mut first = node("a", 1, None, 0, false);
    first.set_weights(7, &[("a", 1.0)], 1_000);
    let mut second = node("a", 2, first.disk.as_deref(), 9_000, false);
    second.poll(20_000);
    second.set_weights(7, &[("a", 1.0)], 20_000);
    assert_eq!(second.escrow.status(), StrictStatus::NewDisk { epoch: 7 });

    let mut quick = node("a", 1, None, 0, false);
    let weights = StrictWeights { epoch: 1, weights: [("a".into(), 1.0)].into(), gone: None };
    quick.escrow.on(EscrowInput::Assignment(Some(ShareAssignment::new(&weights).written_at(BEGIN_MS / 1000))), at(300));
    quick.poll(300);
    assert_eq!(quick.escrow.status(), StrictStatus::Active { epoch: 1 });
}

#[test]
fn waiting_hits_get_the_last_permits_of_peers_and_then_are_refused_at_once() {
    let (mut a, mut b, _) = automatic_pair();
    let (ms, limits) = (6_000, [Limit { period: Period::Hour, limit: 2.0 }]);
    a.connect("b", ms);
    b.connect("a", ms);
    assert_eq!(a.admit_per(Period::Hour, 2, ms, 1), 1);
    assert!(a.poll(ms).is_empty(), "the other permit stays where it is");
    let counters = a.counters.clone();
    let attempt = |subject: u64| {
        counters.strict().hit_or_wait(
            StrictSubject { hash: subject, family: CounterFamily::UNKNOWN },
            &limits,
            BEGIN_MS + ms,
        )
    };
    let exchange = |a: &mut Node, b: &mut Node| {
        for request in requests_to("b", a.poll(ms)) {
            grants(b.receive_request("a", request, ms))
                .into_iter()
                .for_each(|(_, it)| _ = a.receive_grant("b", it, ms));
        }
    };
    let wait = attempt(5).err();
    exchange(&mut a, &mut b);
    assert!(wait.is_some_and(|wait| wait.has_changed()) && attempt(5).is_ok_and(|verdict| verdict.admitted));

    // Both nodes have spent their permits of another limit.
    let limits = [Limit { period: Period::Month, limit: 4.0 }];
    let attempt = || {
        counters.strict().hit_or_wait(StrictSubject { hash: 5, family: CounterFamily::UNKNOWN }, &limits, BEGIN_MS + ms)
    };
    assert_eq!((a.admit_per(Period::Month, 4, ms, 2), b.admit_per(Period::Month, 4, ms, 2)), (2, 2));
    let wait = attempt().err();
    exchange(&mut a, &mut b);
    assert!(wait.is_some_and(|wait| wait.has_changed()) && attempt().is_ok_and(|verdict| !verdict.admitted));
}

#[test]
fn a_file_of_the_first_release_keeps_its_share_in_later_windows_only() {
    let until_ms = 1_798_264_311_000 - BEGIN_MS;
    let a =
        node("a", 2, Some(include_str!("../../../../../tests/releases/bd12468/strict.json")), until_ms - 3_000, false);
    assert_eq!((a.admit(10, until_ms - 1_000, 20), a.day(until_ms, 20), a.admit(10, until_ms, 20)), (0, 0, 5));
    assert_eq!(a.promise.map(|promise| promise.version.epoch), Some(1));
}

#[test]
fn the_sample_of_saved_permits_is_read_whole() {
    let key_id = format!("\"key_id\":{}", key_id(&node("a", 1, None, 0, false).counters));
    let sample = include_str!("../../../../../tests/releases/strict-1.json").replace("\"key_id\":0", &key_id);
    assert_eq!(PersistedShares::from_text(&sample).map(|file| file.to_text()).as_deref(), Some(sample.trim()));
    let mut a = node("a", 2, Some(&sample), 1_000, false);
    a.escrow.confirm_assignment();
    let admitted = [Period::Minute, Period::Day, Period::Year].map(|period| a.admit_per(period, 100, 1_000, 200));
    assert_eq!(admitted, [0, 40, 75]);
}

#[test]
fn the_sample_with_accounts_completes_its_transfers_once() {
    let key_id = format!("\"key_id\":{}", key_id(&node("a", 1, None, 0, false).counters));
    let sample = include_str!("../../../../../tests/releases/strict-1-accounts.json").replace("\"key_id\":0", &key_id);
    assert_eq!(PersistedShares::from_text(&sample).map(|file| file.to_text()).as_deref(), Some(sample.trim()));
    let mut a = node("a", 2, Some(&sample), 1_000, false);
    a.escrow.confirm_assignment();

    let repeated = a.escrow.on(EscrowInput::Connected { peer: "b".to_owned(), incarnation: 7 }, at(1_000));
    let [EscrowOutput::Send { frame: Frame::RightsGrant(given), .. }] = &repeated[..] else { panic!("{repeated:?}") };
    assert_eq!((given.donor_incarnation, given.incarnation, given.total), (1, 7, 5));

    // The predecessor had received 25 of these permits, and had 40 left.
    let missed = RightsGrant { donor_incarnation: 7, incarnation: 1, total: 28, ..given.clone() };
    let to_stranger = RightsGrant { incarnation: 0, ..missed.clone() };
    for grant in [missed.clone(), missed, to_stranger] {
        a.receive_grant("b", grant, 1_000);
    }
    assert_eq!(a.admit_per(Period::Day, 100, 1_000, 200), 43);
}
