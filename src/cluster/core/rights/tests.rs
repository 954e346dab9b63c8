use std::collections::BTreeMap;

use super::*;
use crate::counter::{Consistency, CounterOptions, Limit, Period};
use crate::entity::kinds::strict_weights::StrictWeights;
use tidegate_proto::frame::{Frame, RightsGrant, RightsRequest};

/// Cluster time at which the tests begin, Unix ms.
const BEGIN_MS: u64 = 1_795_519_380_000;

/// A process with strict limits.
struct Node {
    rights: Rights,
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
    let me = RightsIdentity { node_id: name.to_owned(), incarnation, standalone };
    let mut rights = Rights::new(me, counters.clone(), disk.and_then(PersistedShares::from_text), at(ms));
    rights.on(RightsInput::InUse(true), at(ms));
    rights.on(RightsInput::Assignment(None), at(ms));
    let mut node = Node { rights, disk: disk.map(str::to_owned), counters, promise: None };
    node.poll(ms);
    node
}

impl Node {
    /// Polls the state machine, with a disk that writes at once, and returns the frames to send.
    fn poll(&mut self, ms: u64) -> Vec<(String, Frame)> {
        let mut frames = Vec::new();
        for _ in 0..4 {
            for output in self.rights.poll(at(ms)) {
                match output {
                    RightsOutput::Send { peer, frame } => frames.push((peer, frame)),
                    RightsOutput::Persist(content) => {
                        self.disk = Some(content.to_text());
                        self.rights.on(RightsInput::Persisted, at(ms));
                    }
                    RightsOutput::Promise(promise) => self.promise = Some(promise),
                    RightsOutput::Status(_) => {}
                }
            }
        }
        frames
    }

    fn set_weights(&mut self, epoch: u64, weights: &[(&str, f64)], ms: u64) {
        let weights: BTreeMap<String, f64> =
            weights.iter().map(|(name, weight)| ((*name).to_owned(), *weight)).collect();
        let assignment = ShareAssignment::new(&StrictWeights { epoch, weights, gone: None });
        self.rights.on(RightsInput::Assignment(Some(assignment)), at(ms));
        self.poll(ms);
    }

    fn receive_promise(&mut self, peer: &str, other: &Node, ms: u64) {
        if let Some(promise) = other.promise {
            self.rights.on(RightsInput::Promise { peer: peer.to_owned(), promise }, at(ms));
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
        self.rights.on(RightsInput::Connected { peer: peer.to_owned(), incarnation: 1 }, at(ms));
    }

    fn receive_request(&mut self, peer: &str, request: RightsRequest, ms: u64) -> Vec<RightsOutput> {
        self.rights.on(RightsInput::RightsRequest { peer: peer.to_owned(), request }, at(ms))
    }

    fn receive_grant(&mut self, peer: &str, grant: RightsGrant, ms: u64) -> Vec<RightsOutput> {
        self.rights.on(RightsInput::RightsGrant { peer: peer.to_owned(), grant }, at(ms))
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
    assert_eq!(standalone.rights.status(), StrictStatus::Standalone);
}

#[test]
fn a_node_with_peers_has_no_share_until_all_have_promised_the_weights() {
    let (mut a, mut b) = (node("a", 1, None, 0, false), node("b", 1, None, 0, false));
    a.poll(4_000);
    assert_eq!((a.admit(10, 4_000, 20), a.rights.status()), (0, StrictStatus::NoWeights));
    a.set_weights(1, &[("a", 0.5), ("b", 0.5)], 4_000);
    assert_eq!(a.rights.status(), StrictStatus::Waiting { epoch: 1, nodes: vec!["b".to_owned()] });
    a.poll(15_000);
    assert_eq!(a.admit(10, 15_000, 20), 0);
    b.poll(4_000);
    b.set_weights(1, &[("a", 0.5), ("b", 0.5)], 4_000);
    a.receive_promise("b", &b, 15_000);
    assert_eq!(a.rights.status(), StrictStatus::Active { epoch: 1 });
    // The promise of "a" applies to later windows.
    assert_eq!(a.admit(10, 16_000, 20), 0);
    a.poll(26_000);
    a.poll(31_000);
    assert_eq!(a.admit(10, 31_000, 20), 5);
}

#[test]
fn a_share_shrinks_at_once_and_grows_when_all_have_promised() {
    let (mut a, mut b) = pair();
    let share = |node: &Node| node.rights.share_at(u64::MAX).rights(1 << 20);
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
    assert_eq!(a.rights.status(), StrictStatus::MissingNode { epoch: 2, node: "b".to_owned() });
    a.set_weights(3, &[("a", 1.0), ("b", 0.0)], 20_000);
    assert_eq!(a.rights.status(), StrictStatus::Waiting { epoch: 3, nodes: vec!["b".to_owned()] });
}

#[test]
fn a_restart_keeps_promise_and_share_and_opens_no_window_twice() {
    let (mut a, _) = pair();
    a.poll(24_000);
    assert_eq!(a.admit(10, 24_000, 20), 5);
    let mut next = node("a", 2, a.disk.as_deref(), 24_300, false);
    assert_eq!(next.rights.promise, a.promise);
    assert_eq!(next.admit(10, 24_300, 20), 0);
    next.poll(35_000);
    next.poll(45_000);
    assert_eq!(next.admit(10, 45_000, 20), 5);
}

#[test]
fn a_node_with_a_new_disk_promises_only_newer_weights_than_it_found() {
    let mut a = node("a", 1, None, 0, false);
    a.set_weights(7, &[("a", 1.0)], 1_000);
    assert_eq!(a.rights.status(), StrictStatus::NewDisk { epoch: 7 });
    assert_eq!(a.promise, None);
    a.set_weights(8, &[("a", 1.0)], 1_000);
    assert_eq!(a.rights.status(), StrictStatus::Active { epoch: 8 });
}

#[test]
fn repeated_requests_and_grants_transfer_rights_once() {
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
            let RightsOutput::Send { frame: Frame::RightsGrant(grant), .. } = output else { panic!() };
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

fn grants(outputs: Vec<RightsOutput>) -> Vec<(String, RightsGrant)> {
    let grant = |output| match output {
        RightsOutput::Send { peer, frame: Frame::RightsGrant(grant) } => Some((peer, grant)),
        _ => None,
    };
    outputs.into_iter().filter_map(grant).collect()
}

#[test]
fn a_node_that_shuts_down_gives_its_rights_away_once() {
    let (mut a, mut b, ms) = in_a_minute();
    let minute = |node: &Node, times| node.admit_per(Period::Minute, 100, ms, times);
    assert_eq!((minute(&a, 10), a.admit(100, ms, 10)), (10, 10));
    let given = grants(a.rights.on(RightsInput::Leaving, at(ms)));
    // Rights of windows of a second are not worth a transfer.
    let [(to, grant)] = &given[..] else { panic!("{given:?}") };
    assert_eq!((to.as_str(), grant.total, grant.spare, grant.period), ("b", 40, 0, 1));
    assert!(grants(a.rights.on(RightsInput::Leaving, at(ms))).is_empty());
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
        assert_eq!(b.rights.stats().received, 0);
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
    let given = grants(a.rights.on(RightsInput::Leaving, at(ms)));
    let [(_, grant)] = &given[..] else { panic!("{given:?}") };
    for process in 0..2_001 {
        b.receive_grant("a", RightsGrant { donor_incarnation: 1_000 + process, total: 1, ..grant.clone() }, ms);
    }
    assert_eq!(b.rights.stats().received, 2_000, "rights of one process too many are ignored");
    b.receive_grant("a", RightsGrant { donor_incarnation: 1_000, total: 5, ..grant.clone() }, ms);
    assert_eq!(b.rights.stats().received, 2_004);
}

#[test]
fn rights_that_reach_a_node_during_shutdown_go_on_to_another_peer() {
    let (mut a, mut b, ms) = in_a_minute();
    a.admit_per(Period::Minute, 100, ms, 50);
    assert_eq!(grants(b.rights.on(RightsInput::Leaving, at(ms))).len(), 0, "b has no counter");
    a.connect("c", ms);
    a.rights.on(RightsInput::Rtt { peer: "c".to_owned(), rtt_ms: 900.0 }, at(ms));
    a.rights.on(RightsInput::Rtt { peer: "b".to_owned(), rtt_ms: 1.0 }, at(ms));
    let requests = requests_to("b", a.poll(ms + 10));
    let [request, ..] = &requests[..] else { panic!("{requests:?}") };
    assert!(grants(a.rights.on(RightsInput::Leaving, at(ms))).is_empty(), "a has no unspent rights");
    // A node that shuts down needs no rights itself, so it gives all that are requested.
    let given = grants(b.receive_request("a", request.clone(), ms));
    let [(_, late)] = &given[..] else { panic!("{given:?}") };
    assert_eq!(late.total, request.wanted_total.min(50));
    let on = grants(a.receive_grant("b", late.clone(), ms));
    let [(to, passed)] = &on[..] else { panic!("{on:?}") };
    assert_eq!((to.as_str(), passed.total), ("c", late.total));
    // Rights that "c" gives back do not return to "c".
    let back = RightsGrant { incarnation: 1, donor_incarnation: 1, ..passed.clone() };
    assert!(grants(a.receive_grant("c", back, ms)).iter().all(|(to, _)| to == "b"));
}

#[test]
fn a_node_with_a_skewed_clock_refuses_hits_and_gives_its_rights_to_peers() {
    let (mut a, mut b, ms) = in_a_minute();
    let minute = |node: &Node, times| node.admit_per(Period::Minute, 100, ms, times);
    assert_eq!((minute(&a, 10), minute(&b, 50)), (10, 50));
    a.rights.on(RightsInput::Skewed(true), at(ms));
    let disk = a.disk.clone();
    assert!(a.poll(ms + 30_000).is_empty(), "it sends no requests");
    assert_eq!((minute(&a, 20), a.rights.status(), &a.disk), (0, StrictStatus::Skewed, &disk));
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

    a.rights.on(RightsInput::Skewed(false), at(110_000));
    a.poll(110_000);
    assert_eq!((a.rights.status(), a.rights.status().name()), (StrictStatus::Active { epoch: 1 }, "settled"));
    assert_eq!(a.admit_per(Period::Minute, 100, 121_000, 200), 50);
}

#[test]
fn damaged_content_is_treated_like_a_missing_file() {
    for text in ["", "{", "{\"promised\":3}", "null"] {
        assert_eq!(PersistedShares::from_text(text), None, "{text}");
    }
}
