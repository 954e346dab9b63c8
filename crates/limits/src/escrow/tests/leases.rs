//! What a process continues with after a crash, and which files it must not use.

use super::*;
use crate::counter::budget::{Budget, BudgetClaim};

const STAMP: u64 = 77;

/// A process with leases, and a disk that writes when it is told to.
struct Leased {
    node: Node,
    file: Vec<u8>,
    ms: u64,
}

impl Leased {
    fn start(name: &str, standalone: bool, (disk, file): (Option<String>, Vec<u8>), ms: u64) -> Self {
        let counters = Arc::new(Counters::new(CounterOptions { capacity: 4_096, key: [7; 16] }));
        let me = EscrowIdentity { node_id: name.to_owned(), incarnation: ms + 1, standalone };
        let (shares, stored) =
            (disk.as_deref().and_then(PersistedShares::from_text), StoredLeases::from_bytes(&file, STAMP));
        let mut escrow = Escrow::with_leases(me, counters.clone(), shares, stored.ok(), at(ms));
        escrow.on(EscrowInput::InUse(true), at(ms));
        if disk.is_none() && standalone {
            escrow.confirm_first_disk();
        }
        let mut leased = Self { node: Node { escrow, disk, counters, promise: None }, file, ms };
        leased.write();
        leased
    }

    /// Returns a node without peers that has admitted 100 of 1,000 requests a day.
    fn used() -> Self {
        let mut first = Self::start("a", true, (None, Vec::new()), 0);
        assert_eq!(first.serve(Period::Day, 1_000, 100), 100);
        first
    }

    fn files(&self) -> (Option<String>, Vec<u8>) {
        (self.node.disk.clone(), self.file.clone())
    }

    /// Returns the next process, to which a peer has reported the same weights.
    fn after_crash(&self) -> Self {
        let persisted = self.node.escrow.shares.persisted();
        let mut next = Self::start(&self.node.escrow.me, persisted.standalone, self.files(), self.ms + 1_000);
        let peer = persisted.nodes.iter().find(|node| **node != self.node.escrow.me).cloned();
        if let Some((peer, promise)) = peer.zip(persisted.promised) {
            next.node.escrow.on(EscrowInput::Promise { peer, promise }, at(next.ms));
        }
        next
    }

    /// Performs all writes, and returns the frames to send.
    fn write(&mut self) -> Vec<(String, Frame)> {
        let mut frames = self.node.poll(self.ms);
        while let Some(write) = self.node.escrow.poll_leases(at(self.ms)) {
            if matches!(write, LeaseWrite::Replace(_)) {
                self.file.clear();
            }
            self.file.extend(write.to_bytes(STAMP));
            self.node.escrow.leases_written(LeaseOutcome::Written, at(self.ms));
        }
        frames.extend(self.node.poll(self.ms));
        frames
    }

    fn fail(&mut self, outcome: LeaseOutcome) {
        assert!(self.node.escrow.poll_leases(at(self.ms)).is_some());
        self.node.escrow.leases_written(outcome, at(self.ms));
    }

    /// Returns how many requests are admitted that wait for the disk.
    fn serve(&mut self, period: Period, limit: u64, requests: usize) -> usize {
        let (counters, limits) = (self.node.counters.clone(), [Limit { period, limit: limit as f64 }]);
        let (subject, unix_ms) = (StrictSubject { hash: 5, family: CounterFamily::UNKNOWN }, BEGIN_MS + self.ms);
        let mut is_admitted = || {
            let attempt = counters.strict().attempt(subject, &limits, false, unix_ms);
            self.write();
            attempt.unwrap_or_else(|_| counters.strict().hit(subject, &limits, unix_ms)).admitted
        };
        (0..requests).filter(|_| is_admitted()).count()
    }

    fn rest(mut self) -> usize {
        self.serve(Period::Day, 1_000, 1_001)
    }
}

#[test]
fn a_crash_costs_at_most_a_lease_and_nothing_where_no_request_came() {
    let mut first = Leased::used();
    assert_eq!(first.serve(Period::Minute, 100, 1), 1);
    let rest = first.after_crash().rest();
    assert!((890..=900).contains(&rest), "{rest}");
    let mut third = first.after_crash().after_crash();
    assert_eq!((third.serve(Period::Month, 50, 99), third.serve(Period::Minute, 100, 1)), (50, 0));
    assert_eq!(third.rest(), rest);
    assert_eq!(first.after_crash().serve(Period::Day, 2_000, 2_000), rest + 1_000, "a raised limit");
    assert_eq!(first.after_crash().serve(Period::Day, 500, 500), rest - 500, "a lowered limit");
}

#[test]
fn a_crash_between_the_two_files_gives_no_share_twice() {
    let first = Leased::used();
    let (second, rest) = (first.after_crash(), first.after_crash().rest());
    for files in [(first.files().0, second.files().1), (second.files().0, first.files().1)] {
        let mut third = Leased::start("a", true, files, 2_000);
        let window = crate::counter::Window::at(Period::Year.into(), BEGIN_MS / 1000);
        let shares = third.node.counters.strict().inherited().into_iter().map(|it| it.in_window(window).fraction());
        assert_eq!((shares.sum::<f64>(), third.serve(Period::Year, 50, 99), third.rest()), (1.0, 50, rest));
    }
}

#[test]
fn leases_that_may_be_outdated_are_not_used() {
    let first = Leased::used();
    let (disk, file) = first.files();
    let rest = |name, disk: &Option<String>, file: &[u8]| {
        Leased::start(name, true, (disk.clone(), file.to_vec()), 1_000).rest()
    };
    assert_eq!(StoredLeases::from_bytes(&file, STAMP + 1).err(), Some("it is a copy"));
    assert_eq!((rest("b", &disk, &file), rest("a", &disk, b"")), (0, 0));
    for at in [3, 60, file.len() - 5] {
        let mut damaged = file.clone();
        damaged[at] ^= 1;
        assert_eq!(rest("a", &disk, &damaged), 0, "byte {at}");
    }
    assert_eq!(rest("a", &disk, &[&file[..], b"12345678 [[1,"].concat()), rest("a", &disk, &file));
    // A process that keeps no leases has run since, as those of the first build of 0.2.0 do.
    assert_eq!(rest("a", &node("a", 9, disk.as_deref(), 500, true).disk, &file), 0);

    // The next process of a regular stop has other leases, from its first moment on.
    let mut second = Leased::start("a", true, (first.node.stop(0), file.clone()), 500);
    assert_eq!(second.after_crash().rest(), 900);
    assert_eq!((second.serve(Period::Day, 1_000, 500), rest("a", &second.node.disk, &file)), (500, 0));
}

#[test]
fn a_disk_that_fails_permits_one_lease_and_a_full_one_all_permits() {
    let mut first = Leased::used();
    let day = |leased: &Leased| leased.node.admit_per(Period::Day, 1_000, leased.ms, 50);
    let unrecorded = day(&first);
    first.fail(LeaseOutcome::Failed);
    assert!((5..=10).contains(&unrecorded) && day(&first) == 0, "{unrecorded}");
    assert_eq!(first.after_crash().rest(), 900 - unrecorded);
    first.ms += RETRY_MS;
    first.fail(LeaseOutcome::Removed);
    assert!(day(&first) == 50 && first.node.escrow.condition(at(first.ms)).has_disk_failed);
    first.ms += 10_000;
    first.write();
    assert_eq!(first.after_crash().rest(), 840 - unrecorded);
}

#[test]
fn reservations_wait_for_their_records_and_returned_permits_outlast_a_crash() {
    let mut first = Leased::start("a", true, (None, Vec::new()), 0);
    let claim = |period: Period| {
        let limit = Limit { period: period.into(), limit: 1_000.0 };
        let budget = Budget { subject: 5, family: CounterFamily::UNKNOWN, consistency: Consistency::Strict, limit };
        BudgetClaim { budget, amount: 200, needed: 200 }
    };
    let (counters, claims) = (first.node.counters.clone(), [Period::Hour, Period::Day].map(claim));
    for position in 0..2 {
        let shortage = counters.reserve(&claims, BEGIN_MS).err();
        first.write();
        assert!(shortage.is_some_and(|it| it.position == position && it.wait.is_some_and(|wait| wait.has_changed())));
    }
    let reservation = counters.reserve(&claims, BEGIN_MS);
    assert_eq!(first.after_crash().rest(), 800);
    first.write();
    reservation.into_iter().for_each(|reservation| reservation.settle(|_| 30, BEGIN_MS));
    first.write();
    assert_eq!(first.after_crash().rest(), 770, "the next reservation is the lease");
}

/// Returns two connected nodes with equal shares.
fn leased_pair() -> [Leased; 2] {
    let [mut a, mut b] = ["a", "b"].map(|name| Leased::start(name, false, (None, Vec::new()), 0));
    let weights = roster(&[&a.node, &b.node], 0).next_weights(None).unwrap_or_default();
    agree(&mut [&mut a.node, &mut b.node], &weights, 0);
    a.node.connect("b", 0);
    b.node.connect("a", 0);
    [a, b]
}

#[test]
fn permits_are_sent_when_the_disk_has_recorded_it() {
    let [mut a, mut b] = leased_pair();
    assert_eq!(a.serve(Period::Day, 1_000, 100), 100);
    assert!(a.node.escrow.on(EscrowInput::Leaving, at(0)).is_empty() && a.node.poll(0).is_empty());
    // The answer to a later request of the same window does not overtake the grant.
    a.node.connect("c", 0);
    let key = Counters::key(5, Period::Day);
    let window = crate::counter::Window::at(Period::Day, BEGIN_MS / 1000).number;
    let request = RightsRequest {
        key,
        period: 3,
        window,
        limit: 1_000,
        wanted_total: 1,
        incarnation: 1,
        donor_incarnation: 1,
        extensions: Vec::new(),
    };
    assert!(a.node.receive_request("c", request, 0).is_empty());
    let frames = a.write();
    let [(_, Frame::RightsGrant(grant)), _] = &frames[..] else { panic!("{frames:?}") };
    b.node.receive_grant("a", grant.clone(), 0);
    b.write();
    assert_eq!((a.after_crash().rest(), b.after_crash().rest()), (0, 900));
}

#[test]
fn a_handoff_needs_no_departure_and_outlasts_crashes_of_both_nodes() {
    let [mut a, mut b] = leased_pair();
    assert_eq!(a.serve(Period::Day, 1_000, 100), 100);
    // An earlier crash has made the share an inherited one.
    let (mut a, rest) = (a.after_crash(), a.after_crash().rest());
    assert!(a.node.escrow.give_up() && a.node.escrow.bequest(at(a.ms)).is_none());
    a.write();
    assert!(a.node.escrow.bequest(at(a.ms)).is_some_and(|handoff| b.node.escrow.inherit(&handoff)));
    b.write();
    let year = |leased: &Leased| leased.after_crash().serve(Period::Year, 50, 99);
    assert_eq!((a.after_crash().rest(), year(&a), b.after_crash().rest(), year(&b)), (0, 0, 500 + rest, 50));
}

#[test]
fn the_poorest_peer_is_the_first_recipient_and_nodes_that_stop_together_differ() {
    let peer = |name: &str, places| (name.to_owned(), StrictFacts { term: None, held: [(4, places)].into() });
    let recipients = |rank| StrictFacts::heirs(vec![peer("a", 9), peer("b", 0), peer("c", 5)], rank).concat();
    assert_eq!([0, 1, 3].map(recipients), ["bca", "cab", "bca"]);
    assert!(StrictFacts::heirs(Vec::new(), 1).is_empty());
}

#[test]
fn the_sample_of_leases_is_read_whole() {
    let disk = include_str!("../../../../../tests/releases/leases-1.json").to_owned();
    let file = include_bytes!("../../../../../tests/releases/leases-1.txt").to_vec();
    let mut next = Leased::start("a", true, (Some(disk), file), 2_000);
    let admitted = [Period::Minute, Period::Month, Period::Year].map(|period| next.serve(period, 200, 201));
    assert_eq!((admitted, next.rest()), ([0, 168, 200], 894));
}

#[test]
fn a_credit_is_whole_where_the_share_is_lost_and_outlasts_a_crash() {
    let mut node = Leased::start("a", true, (Leased::used().files().0, Vec::new()), 1_000);
    assert_eq!(node.serve(Period::Day, 1_000, 1), 0);
    let credit = |node: &mut Leased, period: Period, amount| {
        let (counters, subject) =
            (node.node.counters.clone(), StrictSubject { hash: 5, family: CounterFamily::UNKNOWN });
        let permits = counters.strict().prepare_credit(subject, (period.into(), 1_000), amount, BEGIN_MS);
        let window = crate::counter::Window::at(period.into(), BEGIN_MS / 1000);
        let stored = crate::counter::consumption::credits::Credit::new(Counters::key(5, period), window, amount);
        counters.credits().merge([stored], "a", BEGIN_MS / 1000);
        drop(permits.map(|permits| counters.strict().add_credit(permits)));
        node.write();
    };
    credit(&mut node, Period::Day, 300);
    assert_eq!((node.after_crash().rest(), node.rest()), (290, 300));

    let mut node = Leased::used();
    credit(&mut node, Period::Day, 300);
    assert_eq!(node.serve(Period::Day, 1_000, 1_300), 1_200);
}

fn peer_of(leased: &Leased) -> Vec<EscrowPeer> {
    let escrow = &leased.node.escrow;
    let (facts, standing) = (Some(escrow.facts(at(leased.ms))), Some(escrow.standing()));
    vec![EscrowPeer {
        node_id: escrow.me.clone(),
        incarnation: 1,
        is_direct: true,
        is_stopping: false,
        facts,
        standing,
    }]
}

/// Returns a node that has the whole of the day, and one that has joined it.
fn founder_and_newcomer() -> [Leased; 2] {
    let [mut a, mut b] = ["a", "b"].map(|name| Leased::start(name, false, (None, Vec::new()), 0));
    let first = roster(&[&a.node], 0).next_weights(None).unwrap_or_default();
    agree(&mut [&mut a.node], &first, 0);
    let second = roster(&[&a.node, &b.node], 0).next_weights(Some(&first)).unwrap_or_default();
    agree(&mut [&mut a.node, &mut b.node], &second, 0);
    let family = CounterFamily::UNKNOWN;
    let limit = ConfiguredLimit { plugin: uuid::Uuid::nil(), family, period: Period::Day.into(), limit: 1_000 };
    a.node.escrow.set_limits([limit].into(), at(0));
    a.node.escrow.set_peers(peer_of(&b), at(0));
    [a, b]
}

fn prepare_gift(giver: &mut Leased) {
    assert!(!giver.node.escrow.has_surplus(at(0)), "the newcomer may be a canary");
    giver.node.escrow.prepare_gift(&[("b".to_owned(), Vec::new())].into(), at(rebalance::TRIAL_MS));
    assert!(giver.node.escrow.next_delivery().is_none(), "the disk has not recorded the gift");
    giver.write();
}

#[test]
fn a_rebalance_arrives_exactly_once_whichever_node_is_killed() {
    let [mut a, mut b] = founder_and_newcomer();
    assert_eq!(a.serve(Period::Day, 1_000, 100), 100);
    prepare_gift(&mut a);
    for is_recorded in [false, true, true] {
        (a, b) = (a.after_crash(), b.after_crash());
        [&mut a, &mut b].into_iter().for_each(|leased| leased.node.escrow.confirm_assignment());
        a.node.escrow.set_peers(peer_of(&b), at(a.ms));
        assert!(a.node.escrow.next_delivery().is_some_and(|delivery| b.node.escrow.accept(&delivery.parcel)));
        if is_recorded {
            b.write();
        }
        assert_eq!(b.node.escrow.is_durable(), is_recorded);
    }
    assert_eq!((a.rest(), b.rest()), (440, 450), "half of 900 each, less one lease");
}

#[test]
fn a_rebalance_under_a_lowered_limit_takes_its_part_of_the_debt() {
    let [mut a, mut b] = founder_and_newcomer();
    assert_eq!((a.serve(Period::Day, 1_000, 900), a.serve(Period::Day, 100, 1)), (900, 0));
    prepare_gift(&mut a);
    assert!(a.node.escrow.next_delivery().is_some_and(|delivery| b.node.escrow.accept(&delivery.parcel)));
    assert_eq!((a.rest(), b.rest()), (50, 50));
}

#[test]
fn the_sample_of_permits_that_belong_to_the_cluster_is_read_whole() {
    fn read<T: serde::Serialize + serde::de::DeserializeOwned>(name: &str) -> T {
        let all: serde_json::Value = include_str!("../../../../../tests/releases/rights-1.json").parse().unwrap();
        let value: T = serde_json::from_value(all[name].clone()).unwrap();
        assert_eq!(serde_json::to_value(&value).unwrap(), all[name], "{name}");
        value
    }
    read::<PersistedShares>("shares");
    read::<StoredLeases>("leases");
    assert_eq!(ShareAssignment::of_nodes(&read("weights")).share("a").rights(60), 40);

    let mut deposit = Parcel::from_bytes(&read::<Parcel>("deposit").to_bytes().unwrap()).unwrap();
    let mut next = Leased::start("a", false, (None, Vec::new()), 0);
    assert!(next.node.escrow.prepare_claim(&mut deposit) && next.node.escrow.accept(&deposit));
    assert_eq!((next.serve(Period::Month, 200, 201), next.rest()), (100, 400));
}
