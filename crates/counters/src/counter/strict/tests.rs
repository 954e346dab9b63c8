use std::time::Duration;

use tokio::time::Instant;

use super::*;
use crate::counter::Consistency;
use crate::counter::CounterOptions;
use crate::counter::Counters;
use crate::counter::Verdict;
use crate::counter::consumption::credits::{Credit, CreditRecord};

const NOW_S: u64 = 1_795_519_380;
const MINUTE: Period = Period::Minute;

fn counters(shares: &[(u64, Share)], until_s: u64) -> Counters {
    let counters = Counters::new(CounterOptions { capacity: 4_096, key: [7; 16] });
    counters.strict().set_schedule(&ShareSchedule { shares: shares.to_vec(), until_s });
    counters
}

fn half() -> Share {
    Share::new(0, share::SHARE_PLACES / 2)
}

/// Returns how many of `times` requests are admitted by a strict limit per minute.
fn hits(counters: &Counters, limit: u64, now_s: u64, times: usize) -> usize {
    let limits = [Limit { period: MINUTE, limit: limit as f64 }];
    (0..times).filter(|_| counters.hit(5, Consistency::Strict, &limits, now_s * 1000).admitted).count()
}

fn key() -> u64 {
    Counters::key(5, MINUTE)
}

fn window(now_s: u64) -> Window {
    Window::at(MINUTE, now_s)
}

#[test]
fn without_a_schedule_nothing_is_admitted() {
    let counters = Counters::default();
    assert_eq!(hits(&counters, 100, NOW_S, 10), 0);
    assert!(counters.strict().take_refused_early() && !counters.strict().take_refused_early());
    assert_eq!(counters.strict().rights(key(), window(NOW_S)), None);
}

#[test]
fn a_node_spends_its_base_and_received_permits_but_not_given_ones() {
    let counters = counters(&[(0, half())], u64::MAX);
    assert_eq!(hits(&counters, 100, NOW_S, 30), 30);
    let strict = counters.strict();
    assert_eq!(strict.give(key(), window(NOW_S), 100, 5, 0), Some(Donation { given: 5, spare: 15 }));
    assert_eq!(strict.give(key(), window(NOW_S), 100, 50, 1_000), Some(Donation { given: 7, spare: 8 }));
    assert_eq!(strict.give(key(), window(NOW_S), 100, 50, 2), Some(Donation { given: 6, spare: 2 }));
    assert!(strict.receive(key(), window(NOW_S), 10));
    assert_eq!(hits(&counters, 100, NOW_S, 100), 12);
    assert_eq!(strict.give(key(), window(NOW_S), 100, 50, 0), Some(Donation { given: 0, spare: 0 }));
    assert!(!strict.receive(key(), window(NOW_S + 60), 10), "the window is not open");
}

#[test]
fn a_window_has_the_permits_of_its_latest_limit_less_those_that_are_spent() {
    let counters = counters(&[(0, half())], u64::MAX);
    let debt = || counters.strict().rights(key(), window(NOW_S)).unwrap().debt();
    assert_eq!((hits(&counters, 20, NOW_S, 99), hits(&counters, 100, NOW_S, 30)), (10, 30));
    assert_eq!((hits(&counters, 60, NOW_S, 99), debt()), (0, 10));
    counters.strict().receive(key(), window(NOW_S), 12);
    assert_eq!((hits(&counters, 60, NOW_S, 99), hits(&counters, 100, NOW_S, 99)), (2, 20));
    counters.strict().set_ceiling(key(), window(NOW_S).any(), Some(120));
    assert_eq!(hits(&counters, 1_000, NOW_S, 999), 10);
}

#[test]
fn a_recipient_applies_its_own_limit_to_the_permits_of_the_peer() {
    for (peer_limit, recipient_limit) in [(100, 200), (200, 100), (100, 40)] {
        let other_half = Share::new(share::SHARE_PLACES / 2, share::SHARE_PLACES);
        let (peer, recipient) = (counters(&[(0, other_half)], u64::MAX), counters(&[(0, half())], u64::MAX));
        assert_eq!((hits(&peer, peer_limit, NOW_S, 30), hits(&recipient, recipient_limit, NOW_S, 1)), (30, 1));
        let (bounds, lost) = (other_half.bounds(), LostWindows::default());
        let inherited = vec![InheritedShare { from_s: 0, until_s: u64::MAX, bounds, lost, ended_s: 0 }];
        assert!(recipient.strict().inherit(&SavedPermits { inherited, ..peer.strict().close() }));
        assert_eq!(31 + hits(&recipient, recipient_limit, NOW_S, 999) as u64, recipient_limit);
        assert_eq!(hits(&recipient, 300, NOW_S, 999) as u64, 300 - recipient_limit);
    }
}

#[test]
fn the_count_carries_over_whenever_the_guarantee_changes() {
    let (counters, limits) = (counters(&[(0, Share::WHOLE)], u64::MAX), [Limit { period: MINUTE, limit: 7.0 }]);
    counters.strict().carry_counts_over();
    let guarantees = [Consistency::Cluster, Consistency::Strict].into_iter().flat_map(|it| [it; 2]).cycle();
    for (used, consistency) in (0..12).zip(guarantees) {
        let verdict = counters.hit(5, consistency, &limits, NOW_S * 1000);
        assert_eq!((verdict.admitted, verdict.usage[0]), (used < 7, used.min(7)), "{consistency:?}");
    }
    counters.credits().merge([Credit::new(key(), window(NOW_S).any(), 50)], "me", NOW_S);
    assert_eq!(hits(&counters, 7, NOW_S, 99), 4, "a credit returns only what was not strict");
    assert_eq!(hits(&counters, 7, NOW_S + 60, 99), 7);
}

#[test]
fn a_credit_from_before_the_limit_was_strict_is_divided_by_the_shares() {
    for (share, earlier, expected) in [(Share::WHOLE, 0, 150), (half(), 30, 60), (half(), 120, 15)] {
        let counters = counters(&[(0, share)], u64::MAX);
        counters.strict().carry_counts_over();
        let note = Some(r#"{"without_rights":true}"#.to_owned());
        let record = CreditRecord { credit: Credit::new(key(), window(NOW_S).any(), 50), created_ms: None, note };
        counters.credits().add([record.into()], "me", NOW_S);
        for _ in 0..earlier {
            counters.hit(5, Consistency::Cluster, &[Limit { period: MINUTE, limit: 100.0 }], NOW_S * 1000);
        }
        assert_eq!(hits(&counters, 100, NOW_S, 200), expected);
    }
}

#[test]
fn the_share_depends_on_the_start_of_the_window() {
    let counters = counters(&[(NOW_S + 60, half()), (NOW_S + 120, Share::WHOLE)], NOW_S + 180);
    let admitted: Vec<usize> = (0..4).map(|minute| hits(&counters, 100, NOW_S + 60 * minute, 200)).collect();
    assert_eq!(admitted, [0, 50, 100, 0]);
    counters.strict().set_schedule(&ShareSchedule { shares: vec![(NOW_S + 180, half())], until_s: NOW_S + 240 });
    assert_eq!(hits(&counters, 100, NOW_S + 180, 200), 50);
}

/// The clock may be set back, so the node may be asked for a window again that it has dropped.
#[test]
fn a_dropped_window_is_not_opened_again() {
    let counters = counters(&[(0, Share::WHOLE)], u64::MAX);
    assert_eq!(hits(&counters, 10, NOW_S + 60, 7), 7);
    assert_eq!(hits(&counters, 10, NOW_S, 3), 3, "the previous window may still be opened");
    assert_eq!(hits(&counters, 10, NOW_S + 60, 7), 3);
    assert_eq!(hits(&counters, 10, NOW_S, 100), 7);
    assert_eq!(hits(&counters, 10, NOW_S + 120, 1), 1);
    assert_eq!(hits(&counters, 10, NOW_S, 100), 0);
    counters.strict().expire((NOW_S + 190) * 1000);
    assert_eq!(counters.strict().stats().counters, 0);
    assert_eq!(hits(&counters, 10, NOW_S + 120, 100), 0, "freed, and refused");
    assert_eq!(hits(&counters, 10, NOW_S + 180, 100), 10);
}

#[test]
fn a_request_needs_a_permit_for_every_limit() {
    let counters = counters(&[(0, Share::WHOLE)], u64::MAX);
    let limits = [Limit { period: MINUTE, limit: 5.0 }, Limit { period: Period::Hour, limit: 3.0 }];
    let verdicts: Vec<Verdict> = (0..5).map(|_| counters.hit(5, Consistency::Strict, &limits, NOW_S * 1000)).collect();
    let reported: Vec<(bool, [u64; 2])> =
        verdicts.iter().map(|verdict| (verdict.admitted, [verdict.usage[0], verdict.usage[1]])).collect();
    let expected = [(true, [0, 0]), (true, [1, 1]), (true, [2, 2]), (false, [3, 3]), (false, [3, 3])];
    assert_eq!(reported, expected);
}

#[test]
fn usage_shows_the_limit_as_used_only_to_a_refused_request() {
    let counters = counters(&[(0, half())], u64::MAX);
    let limits = [Limit { period: MINUTE, limit: 10.0 }];
    let usage = || counters.hit(5, Consistency::Strict, &limits, NOW_S * 1000).usage[0];
    let mut reported: Vec<u64> = (0..6).map(|_| usage()).collect();
    counters.strict().receive(key(), window(NOW_S), 2);
    reported.extend((0..3).map(|_| usage()));
    assert_eq!(reported, [0, 1, 2, 3, 4, 10, 5, 6, 10]);
}

#[test]
fn a_refusal_by_a_used_up_limit_does_not_blame_one_that_only_lacks_a_permit() {
    let counters = counters(&[(0, half())], u64::MAX);
    let limits = [Limit { period: MINUTE, limit: 4.0 }, Limit { period: Period::Day, limit: 4.0 }];
    let usage = || counters.hit(5, Consistency::Strict, &limits, NOW_S * 1000).usage.to_vec();
    assert_eq!([(); 3].map(|()| usage()), [[0, 0], [1, 1], [4, 4]]);

    counters.strict().set_spent_at_peers(key(), window(NOW_S).any(), 2);
    assert_eq!(usage(), [4, 2]);
}

#[test]
fn memory_is_bounded_and_further_subjects_are_refused() {
    let counters = counters(&[(0, Share::WHOLE)], u64::MAX);
    let limits = [Limit { period: MINUTE, limit: 10.0 }];
    let mut admitted = 0;
    for number in 0_u64..20_000 {
        let subject = counters.subject(uuid::Uuid::nil(), uuid::Uuid::nil(), &number.to_le_bytes());
        admitted += u64::from(counters.hit(subject, Consistency::Strict, &limits, NOW_S * 1000).admitted);
    }
    let stats = counters.strict().stats();
    assert_eq!((admitted, stats.table_full), (1_024, 20_000 - 1_024));
    assert_eq!((stats.counters, stats.admitted), (1_024, 1_024));
}

#[test]
fn changes_are_listed_once_and_call_the_wakeup_callback() {
    let counters = counters(&[(0, Share::WHOLE)], u64::MAX);
    let calls = Arc::new(AtomicU64::new(0));
    let counted = calls.clone();
    counters.on_wakeup(Arc::new(move || {
        counted.fetch_add(1, Ordering::Relaxed);
    }));
    assert!(counters.arm_wakeup());
    hits(&counters, 10, NOW_S, 20);
    assert_eq!(calls.load(Ordering::Relaxed), 1);
    assert!(!counters.arm_wakeup());
    let mut keys = Vec::new();
    assert!(counters.strict().drain_changed(&mut keys, 0) || counters.strict().drain_changed(&mut keys, 10));
    assert_eq!(keys, [(key(), MINUTE)]);
    assert!(counters.arm_wakeup());
    hits(&counters, 10, NOW_S, 1);
    assert_eq!(calls.load(Ordering::Relaxed), 2);
}

#[test]
fn a_counter_is_reported_the_more_often_the_fewer_permits_it_has() {
    let counters = counters(&[(0, Share::WHOLE)], u64::MAX);
    let mut reported = Vec::new();
    for left in (0..1_000).rev() {
        hits(&counters, 1_000, NOW_S, 1);
        let mut keys = Vec::new();
        counters.strict().drain_changed(&mut keys, 10);
        reported.extend(keys.first().map(|_| left));
    }
    assert_eq!(reported[..3], [875, 765, 669]);
    assert!(reported.len() < 50 && reported.ends_with(&[7, 6, 5, 4, 3, 2, 1, 0]), "{reported:?}");
}

/// The requests admitted and the permits given away add up to exactly the limit.
#[test]
fn concurrent_hits_and_transfers_use_each_permit_once() {
    let counters = counters(&[(0, Share::WHOLE)], u64::MAX);
    let (admitted, given) = (AtomicU64::new(0), AtomicU64::new(0));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| admitted.fetch_add(hits(&counters, 5_000, NOW_S, 1_000) as u64, Ordering::Relaxed));
            scope.spawn(|| {
                for _ in 0..100 {
                    let donation = counters.strict().give(key(), window(NOW_S), 5_000, 3, 10_000).unwrap();
                    given.fetch_add(donation.given, Ordering::Relaxed);
                }
            });
        }
    });
    assert_eq!(admitted.load(Ordering::Relaxed) + given.load(Ordering::Relaxed), 5_000);
}

#[test]
fn an_open_window_gets_the_permits_by_which_its_share_grows() {
    let counters = counters(&[(0, half())], u64::MAX);
    assert_eq!(hits(&counters, 100, NOW_S, 200), 50);
    for expected in [50, 0] {
        counters.strict().set_schedule(&ShareSchedule { shares: vec![(0, Share::WHOLE)], until_s: u64::MAX });
        assert_eq!(hits(&counters, 100, NOW_S, 200), expected);
    }
}

#[test]
fn permits_that_do_not_fit_into_the_next_table_are_lost() {
    let (first, limits) = (Counters::default(), [Limit { period: MINUTE, limit: 2.0 }]);
    let schedule = ShareSchedule { shares: vec![(0, Share::WHOLE)], until_s: NOW_S + 15 };
    let admitted = |counters: &Counters| {
        (1..=100).filter(|subject| counters.hit(*subject, Consistency::Strict, &limits, NOW_S * 1000).admitted).count()
    };
    first.strict().set_schedule(&schedule);
    assert_eq!(admitted(&first), 100);
    let saved = first.strict().close();
    assert_eq!(admitted(&first), 0);
    let second = counters(&schedule.shares, schedule.until_s);
    second.strict().restore(&saved, schedule.until_s);
    assert_eq!((admitted(&second), admitted(&second)), (16, 0));
    assert!(second.strict().lost().contains(window(NOW_S).any()));
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_until_it_has_a_permit_or_cannot_get_one() {
    let counters = counters(&[], u64::MAX);
    let (strict, limits) = (counters.strict(), [Limit { period: MINUTE, limit: 2.0 }]);
    let attempt =
        || strict.hit_or_wait(StrictSubject { hash: 5, family: CounterFamily::UNKNOWN }, &limits, NOW_S * 1000);
    let waited = async |meanwhile: &dyn Fn()| {
        let (began, Err(wait)) = (Instant::now(), attempt()) else { return None };
        meanwhile();
        let verdict = strict.wait(wait, Duration::from_secs(1)).await;
        Some((verdict.admitted, began.elapsed().as_secs()))
    };
    assert_eq!(waited(&|| ()).await, None, "without peers");
    strict.set_prospect(PermitProspect::FromPeers);
    let waits = [attempt(), attempt(), attempt()];
    assert_eq!(waits.each_ref().map(Result::is_err), [true, true, false], "no more wait than the limit has left");
    drop(waits);
    assert_eq!(waited(&|| ()).await, Some((false, 1)));
    assert_eq!(waited(&|| _ = strict.receive(key(), window(NOW_S), 1)).await, Some((true, 0)));
    assert_eq!(waited(&|| strict.set_exhausted(key(), window(NOW_S).any(), true)).await, Some((false, 0)));
    assert_eq!((waited(&|| ()).await, strict.timed_out()), (None, 1));
    strict.set_prospect(PermitProspect::FromShare);
    assert_eq!(
        (waited(&|| ()).await, strict.timed_out()),
        (Some((false, 1)), 1),
        "neither a peer nor the disk is slow"
    );
    assert_eq!(waited(&|| strict.extend_waits(NOW_S * 1000)).await, Some((false, 1)), "a restart that is over");
    assert_eq!(waited(&|| strict.extend_waits(NOW_S * 1000 + 1)).await, Some((false, 3)));
}

#[test]
fn a_reservation_does_not_wait_for_the_permits_of_a_missing_share() {
    let counters = counters(&[(0, half())], u64::MAX);
    let strict = counters.strict();
    let limit = Limit { period: MINUTE, limit: 100.0 }.any();
    let subject = StrictSubject { hash: 5, family: CounterFamily::UNKNOWN };
    let reserve = |amount| strict.reserve(subject, limit, amount, NOW_S * 1_000);
    strict.set_prospect(PermitProspect::FromPeers);
    assert_eq!(hits(&counters, 100, NOW_S, 50), 50);

    strict.set_exhausted(key(), window(NOW_S).any(), true);
    assert!(matches!(reserve(1), Err(Some(_))), "requests at the peers may return permits");
    strict.set_shortages(&[(MINUTE.into(), 0)]);
    assert!(matches!(reserve(1), Err(None)));
    strict.set_exhausted(key(), window(NOW_S).any(), false);
    assert!(matches!(reserve(1), Err(Some(_))), "a peer has offered permits");
}
