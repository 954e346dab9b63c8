//! Limits that are added, raised and lowered.

use tidegate_proto::frame::Extensions;

use super::*;
use crate::counter::strict::share::SHARE_PLACES;

/// Returns a limit per day of the family with this number.
fn daily(family: u64, limit: u64) -> ConfiguredLimit {
    ConfiguredLimit { plugin: uuid::Uuid::nil(), family: CounterFamily(family), period: Period::Day.into(), limit }
}

/// Starts a process that has these limits from its start.
fn configured(name: &str, disk: Option<&str>, limits: &[ConfiguredLimit], standalone: bool) -> Node {
    let counters = Arc::new(Counters::new(CounterOptions { capacity: 4_096, key: [7; 16] }));
    let me = EscrowIdentity { node_id: name.to_owned(), incarnation: 1, standalone };
    let escrow = Escrow::new(me, counters.clone(), disk.and_then(PersistedShares::from_text), at(0));
    let mut node = Node { escrow, disk: None, counters, promise: None };
    node.escrow.confirm_first_disk();
    node.configure(limits, 0);
    node
}

impl Node {
    fn configure(&mut self, limits: &[ConfiguredLimit], ms: u64) {
        self.escrow.set_limits(limits.iter().copied().collect(), at(ms));
        self.escrow.on(EscrowInput::InUse(true), at(ms));
        self.poll(ms);
    }

    /// Returns how many of `hits` the node admits for the only subject of a limit.
    fn spend(&self, ConfiguredLimit { family, period, limit, .. }: ConfiguredLimit, ms: u64, hits: usize) -> usize {
        let (subject, limits) =
            (StrictSubject { hash: family.0 << 8, family }, [Limit { period, limit: limit as f64 }]);
        (0..hits).filter(|_| self.counters.strict().hit(subject, &limits, BEGIN_MS + ms).admitted).count()
    }
}

/// Returns the connected nodes "a" and "b", each with half of a limit of 100, of which "a" has spent 50.
fn half_spent() -> (Node, Node) {
    let [mut a, mut b] = ["a", "b"].map(|name| configured(name, None, &[daily(1, 100)], false));
    let weights = roster(&[&a, &b], 0).next_weights(None).unwrap_or_default();
    agree(&mut [&mut a, &mut b], &weights, 0);
    a.connect("b", 0);
    b.connect("a", 0);
    assert_eq!(a.spend(daily(1, 100), 0, 50), 50);
    a.counters.strict().drain_changed_any(&mut Vec::new(), 9);
    (a, b)
}

/// Sends 20 requests to "b" every 100 ms for 3 s, and returns how many were admitted.
/// `edit` changes the extensions of the frames between the nodes.
fn admitted_by_b(a: &mut Node, b: &mut Node, limit: u64, from_ms: u64, edit: fn(&mut Extensions)) -> usize {
    let mut admitted = 0;
    for ms in (from_ms..from_ms + 3_000).step_by(100) {
        admitted += b.spend(daily(1, limit), ms, 20);
        let mut frames = [b.poll(ms), a.poll(ms)].concat();
        while !frames.is_empty() {
            let (to, mut frame) = frames.remove(0);
            let (node, from) = if to == "a" { (&mut *a, "b") } else { (&mut *b, "a") };
            let outputs = match &mut frame {
                Frame::RightsRequest(request) => {
                    edit(&mut request.extensions);
                    node.receive_request(from, request.clone(), ms)
                }
                Frame::RightsGrant(grant) => {
                    edit(&mut grant.extensions);
                    node.receive_grant(from, grant.clone(), ms)
                }
                _ => Vec::new(),
            };
            frames.extend(outputs.into_iter().filter_map(|output| match output {
                EscrowOutput::Send { peer, frame } => Some((peer, frame)),
                _ => None,
            }));
        }
    }
    admitted
}

#[test]
fn a_changed_limit_counts_what_a_peer_without_further_requests_has_spent() {
    for (limit, expected) in [(20, 0), (50, 0), (70, 20), (160, 110)] {
        let (mut a, mut b) = half_spent();
        [&mut a, &mut b].into_iter().for_each(|node| node.configure(&[daily(1, limit)], 1_000));
        assert_eq!(admitted_by_b(&mut a, &mut b, limit, 1_000, |_| ()), expected, "{limit}");
        [&mut a, &mut b].into_iter().for_each(|node| node.configure(&[daily(1, 200)], 4_000));
        assert_eq!(admitted_by_b(&mut a, &mut b, 200, 4_000, |_| ()), 150 - expected, "after {limit}");
    }
}

#[test]
fn a_lowered_limit_waits_for_a_peer_that_lacks_it_but_not_for_ever() {
    let (mut a, mut b) = half_spent();
    b.configure(&[daily(1, 70)], 1_000);
    assert_eq!(admitted_by_b(&mut a, &mut b, 70, 1_000, |_| ()), 0);
    assert!(admitted_by_b(&mut a, &mut b, 70, 6_000, |_| ()) >= 20);
}

#[test]
fn a_lowered_limit_does_not_wait_for_a_peer_that_ignores_all_extensions() {
    let (mut a, mut b) = half_spent();
    [&mut a, &mut b].into_iter().for_each(|node| node.configure(&[daily(1, 70)], 1_000));
    assert!((20..=35).contains(&admitted_by_b(&mut a, &mut b, 70, 1_000, Vec::clear)));
}

/// Lets "b" refuse a request under this limit, and returns the request for permits that follows.
fn request_of_b(b: &mut Node, limit: u64, ms: u64) -> RightsRequest {
    assert!(b.spend(daily(1, limit), ms, 200) < 200);
    let mut frames = b.poll(ms).into_iter();
    let request = frames.find_map(|(_, frame)| if let Frame::RightsRequest(it) = frame { Some(it) } else { None });
    request.expect("a request for permits")
}

/// Returns the grant with which "a" answers a request of "b".
fn answer_of_a(a: &mut Node, request: RightsRequest, ms: u64) -> RightsGrant {
    match a.receive_request("b", request, ms).pop() {
        Some(EscrowOutput::Send { frame: Frame::RightsGrant(grant), .. }) => grant,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_request_lowers_the_limit_of_a_peer_only_as_far_as_its_configuration_does() {
    for (configured, requested, expected) in [(100, 60, 100), (80, 60, 80), (40, 60, 60), (100, 160, 160)] {
        let (mut a, mut b) = half_spent();
        a.configure(&[daily(1, configured)], 1_000);
        answer_of_a(&mut a, request_of_b(&mut b, requested, 1_000), 1_000);
        assert_eq!(a.escrow.most_used(1, at(1_000))[0].limit, expected, "{configured}, {requested}");
    }
}

#[test]
fn a_peer_is_asked_again_if_its_answer_arrives_after_a_raise() {
    let (mut a, mut b) = half_spent();
    let grant = answer_of_a(&mut a, request_of_b(&mut b, 100, 1_000), 1_000);
    [&mut a, &mut b].into_iter().for_each(|node| node.configure(&[daily(1, 160)], 1_010));
    assert_eq!((grant.spare, b.spend(daily(1, 160), 1_010, 40), b.poll(1_010).len()), (0, 30, 0));
    b.receive_grant("a", grant, 1_020);
    assert_eq!(admitted_by_b(&mut a, &mut b, 160, 1_100, |_| ()), 30);
}

#[test]
fn after_a_raise_a_node_keeps_permits_only_if_it_is_hit_again() {
    for (hits, given) in [(0, 29), (1, 14)] {
        let (mut a, mut b) = half_spent();
        for ms in [900, 1_000] {
            assert_eq!(a.spend(daily(1, 100), ms, 30), 0);
            a.poll(ms);
        }
        [&mut a, &mut b].into_iter().for_each(|node| node.configure(&[daily(1, 160)], 1_010));
        let request = request_of_b(&mut b, 160, 1_010);
        assert_eq!(answer_of_a(&mut a, RightsRequest { wanted_total: 1, ..request.clone() }, 1_010).total, 1);
        assert_eq!(a.spend(daily(1, 160), 1_020, hits), hits);
        assert_eq!(answer_of_a(&mut a, RightsRequest { wanted_total: 99, ..request }, 1_020).total, 1 + given);
    }
}

#[test]
fn a_peer_whose_limit_falls_below_that_of_its_denial_invites_another_request() {
    let (mut a, mut b) = half_spent();
    assert_eq!(answer_of_a(&mut a, request_of_b(&mut b, 100, 1_000), 1_000).spare, 0);
    let offers = |a: &mut Node, ms| a.poll(ms).iter().filter(|(_, it)| matches!(it, Frame::RightsGrant(_))).count();
    assert_eq!(offers(&mut a, 2_000), 0);
    assert_eq!(a.spend(daily(1, 60), 3_000, 1), 0);
    assert_eq!((3..20).map(|second| offers(&mut a, second * 1_000)).sum::<usize>(), 5);
}

#[test]
fn a_node_that_waits_for_the_debts_of_peers_does_not_keep_its_last_permit() {
    for (limit, expected) in [(100, 0), (99, 2)] {
        let (mut a, mut b) = half_spent();
        assert_eq!((a.spend(daily(1, 100), 0, 1), b.spend(daily(1, 100), 0, 30)), (0, 30));
        let Some((_, Frame::RightsRequest(request))) = a.poll(0).pop() else { panic!("no request") };
        b.poll(0);
        assert_eq!(b.spend(daily(1, 100), 100, 18), 18);
        b.configure(&[daily(1, limit)], 100);
        b.spend(daily(1, limit), 100, 1);
        b.receive_request("a", RightsRequest { wanted_total: 9, ..request }, 100);
        assert_eq!(b.escrow.stats().given, expected, "{limit}");
    }
}

#[test]
fn a_crash_closes_only_the_families_and_periods_that_the_disk_has_had() {
    let yearly = ConfiguredLimit { period: Period::Year.into(), ..daily(1, 9) };
    let first = configured("a", None, &[daily(1, 9)], true);
    assert_eq!([daily(1, 9), daily(2, 9), yearly].map(|limit| first.spend(limit, 0, 1)), [1, 0, 0]);
    let mut second = configured("a", first.disk.as_deref(), &[daily(2, 9), yearly], true);
    assert!(second.escrow.facts(at(0)).held.values().all(|places| *places == SHARE_PLACES));
    second.configure(&[daily(1, 20), daily(2, 9), yearly], 0);
    assert_eq!([daily(1, 20), daily(2, 9), yearly].map(|limit| second.spend(limit, 0, 5)), [0, 5, 5]);
    let third = configured("a", second.disk.as_deref(), &[daily(2, 9), daily(3, 9)], true);
    assert_eq!([daily(2, 9), daily(3, 9)].map(|limit| third.spend(limit, 0, 20)), [0, 9]);
}

#[test]
fn the_sample_of_an_unverified_stop_is_read_whole() {
    let sample = include_str!("../../../../../tests/releases/strict-1-unverified.json");
    let file = PersistedShares::from_text(sample).unwrap();
    assert_eq!(file.to_text(), sample.trim());
    assert_eq!((file.gone.get("c"), file.is_unverified), (Some(&2), true));
}

#[test]
fn the_sample_of_a_confirmed_stop_is_read_whole() {
    let sample = include_str!("../../../../../tests/releases/strict-1-confirmed.json");
    let file = PersistedShares::from_text(sample).unwrap();
    assert_eq!((file.to_text().as_str(), file.is_confirmed), (sample.trim(), true));
}

#[test]
fn the_sample_with_families_is_read_whole() {
    let sample = include_str!("../../../../../tests/releases/strict-1-families.json");
    assert_eq!(PersistedShares::from_text(sample).map(|file| file.to_text()).as_deref(), Some(sample.trim()));
    let node = configured("a", Some(sample), &[daily(1, 9), daily(2, 9)], true);
    assert_eq!([daily(1, 9), daily(2, 9)].map(|limit| node.spend(limit, 0, 20)), [0, 9]);
}

#[test]
fn a_request_without_a_permit_waits_for_a_peer_that_restarts() {
    let (mut a, _) = pair();
    let attempt = |node: &Node, ms: u64| {
        let subject = StrictSubject { hash: 5, family: CounterFamily::UNKNOWN };
        let limits = [Limit { period: Period::Second, limit: 10.0 }];
        node.counters.strict().attempt(subject, &limits, true, BEGIN_MS + ms)
    };
    let disconnect =
        |node: &mut Node, ms: u64| node.escrow.on(EscrowInput::Disconnected { peer: "b".to_owned() }, at(ms));
    a.connect("b", 16_000);
    assert_eq!(a.admit(10, 16_000, 20), 5);

    a.escrow.expect_return("b", at(16_000));
    disconnect(&mut a, 16_000);
    let wait = attempt(&a, 16_000).expect_err("the request waits");
    assert!(a.poll(16_100).is_empty());
    assert!(a.escrow.wake_ms(at(16_100)) > 16_100);

    // The request does not wait for a second peer that is still away.
    a.escrow.expect_return("c", at(16_100));
    a.connect("b", 16_500);
    assert!(wait.has_changed());
    let _wait = attempt(&a, 16_500).expect_err("the request waits");
    assert!(matches!(&a.poll(16_500)[..], [(peer, Frame::RightsRequest(_)), ..] if peer == "b"));

    // A peer that fails is not awaited, nor one whose successor does not come.
    a.escrow.end_return("c");
    disconnect(&mut a, 16_600);
    assert!(!attempt(&a, 16_600).unwrap().admitted);
    a.escrow.expect_return("b", at(16_600));
    a.poll(22_000);
    assert_eq!(a.admit(10, 22_000, 20), 5);
    assert!(!attempt(&a, 22_000).unwrap().admitted);
}
