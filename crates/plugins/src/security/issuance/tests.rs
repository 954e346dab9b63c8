use serde_json::{Value, json};
use tidegate_entity::kind::plugin_declaration::ConfigReview;

use crate::security::issuance::config::{AcmeConfig, AcmeReview};
use crate::security::issuance::records::{NameRecord, OrderClaim, RenewalAdvice, account_key, account_keys, pause_key};
use crate::security::issuance::schedule::{AcmeJob, AcmeScheduler, IssuerPeers, LEASE_S, WantedName};
use crate::testing::tools::config_with_defaults;

const DAY_S: i64 = 86_400;
const NOW_S: i64 = 1_000 * DAY_S;
const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn config(mut members: Value) -> AcmeConfig {
    members["account_email"] = json!("a@b.test");
    members.as_object_mut().unwrap().entry("api_uri").or_insert(json!("https://127.0.0.1/dir"));
    AcmeConfig::read(&config_with_defaults("acme", members)).unwrap()
}

/// Returns a name whose certificate begins now and is valid for `life_s`.
fn wanted(name: &str, life_s: Option<i64>) -> WantedName {
    let record = NameRecord::read(None, &config(json!({})));
    WantedName { name: name.to_owned(), validity: life_s.map(|life_s| (NOW_S, NOW_S + life_s)), record }
}

fn peers(me: &str, lost: &[&str]) -> IssuerPeers {
    let alive = NODES.iter().filter(|node| **node != me && !lost.contains(node)).map(ToString::to_string).collect();
    let lost = lost.iter().map(ToString::to_string).collect();
    IssuerPeers { me: me.to_owned(), has_mesh: true, alive, lost, is_converged: true }
}

/// Returns the seconds after which a node starts its first jobs, and those jobs, if nothing else changes.
fn first_jobs(
    names: &[WantedName],
    has_account: bool,
    peers: &IssuerPeers,
    age_s: i64,
) -> (i64, Vec<(usize, AcmeJob)>) {
    let (mut scheduler, config, mut now_s) = (AcmeScheduler::new(NOW_S - age_s), config(json!({})), NOW_S);
    loop {
        let plan = scheduler.plan(&config, names, has_account, peers, now_s);
        if !plan.jobs.is_empty() {
            return (now_s - NOW_S, plan.jobs);
        }
        now_s = plan.wake_at_s.filter(|at_s| *at_s > now_s).unwrap();
    }
}

/// Returns the sorted times at which the nodes that are not lost would begin.
fn turns(names: &[WantedName], lost: &[&str], age_s: i64) -> Vec<i64> {
    let nodes = NODES.iter().filter(|node| !lost.contains(node));
    let mut times: Vec<i64> = nodes.map(|node| first_jobs(names, true, &peers(node, lost), age_s).0).collect();
    times.sort_unstable();
    times
}

#[test]
fn nodes_take_turns_and_new_ones_wait_for_their_peers() {
    let names = [wanted("a.test", None)];
    assert_eq!(turns(&names, &[], DAY_S), [0, 10, 20, 30, 40]);
    assert_eq!(turns(&names, &[], 0), [3, 13, 23, 33, 43]);
    assert_eq!(turns(&names, &["a", "b"], 0), [11, 21, 31]);
    let alone = |has_mesh| first_jobs(&names, true, &IssuerPeers { has_mesh, ..IssuerPeers::default() }, 0).0;
    assert_eq!((alone(false), alone(true)), (0, 11));
}

#[test]
fn a_claim_holds_until_its_node_is_lost_or_its_lease_ends() {
    let mut names = [wanted("a.test", Some(90 * DAY_S))];
    names[0].record.claim = Some(OrderClaim { node: "a".to_owned(), until: NOW_S + LEASE_S });
    let of_all = turns(&names, &[], DAY_S);
    assert!(of_all[0] == 0 && of_all[1] >= LEASE_S, "only the restarted node continues at once: {of_all:?}");
    assert_eq!(turns(&names, &["a"], DAY_S), [0, 10, 20, 30]);
    assert_eq!(first_jobs(&names, true, &IssuerPeers::default(), 0), (LEASE_S, vec![(0, AcmeJob::Order)]));
}

#[test]
fn jobs_are_bounded_and_a_failing_name_delays_no_other() {
    let mut names: Vec<_> = (0..9).map(|number| wanted(&format!("{number}.test"), None)).collect();
    names[0].record = names[0].record.clone().failed("no such name", 0, NOW_S);
    let positions = |has_account| {
        Vec::from_iter(first_jobs(&names, has_account, &IssuerPeers::default(), 0).1.iter().map(|job| job.0))
    };
    assert_eq!((positions(true), positions(false)), (vec![1, 2, 3, 4], vec![1]));
}

#[test]
fn a_failure_of_the_store_pauses_the_node() {
    let (mut scheduler, config, names) = (AcmeScheduler::new(0), config(json!({})), [wanted("a.test", None)]);
    let started = |scheduler: &mut AcmeScheduler, now_s| {
        scheduler.plan(&config, &names, true, &IssuerPeers::default(), now_s).jobs.len()
    };
    assert_eq!([started(&mut scheduler, NOW_S), started(&mut scheduler, NOW_S)], [1, 0]);
    scheduler.ended("a.test", false, NOW_S);
    assert_eq!([started(&mut scheduler, NOW_S + 9), started(&mut scheduler, NOW_S + 10)], [0, 1]);
}

#[test]
fn renewal_follows_the_advice_or_a_share_of_the_life() {
    for (life_days, advised_day, threshold_days, expected_day) in [
        (90, None, 14, 60),
        (6, None, 14, 3),
        (90, None, 40, 50),
        (90, None, 365, 45),
        (90, Some(62), 14, 62),
        (90, Some(-1), 14, -1),
        (90, Some(200), 0, 75),
    ] {
        let mut name = wanted("a.test", Some(life_days * DAY_S));
        let renew_at = advised_day.map(|day: i64| NOW_S + day * DAY_S);
        name.record.advice = Some(RenewalAdvice { not_before: NOW_S, renew_at, ask_at: NOW_S + 7 });
        let due_s = name.order_at_s(&config(json!({"renew_threshold_days": threshold_days})));
        assert_eq!(due_s, NOW_S + expected_day * DAY_S, "{life_days} {advised_day:?} {threshold_days}");
        let expected = if expected_day < 0 { (0, AcmeJob::Order) } else { (7, AcmeJob::AskForAdvice) };
        let (after_s, jobs) = first_jobs(&[name], true, &IssuerPeers::default(), 0);
        assert_eq!((after_s, jobs[0].1), expected);
    }
    let advice = |window, pause_s| RenewalAdvice::new("a.test", 0, window, pause_s, 0);
    assert!((100..200).contains(&advice(Some((100, 200)), 0).renew_at.unwrap()));
    assert_eq!(advice(Some((100, 100)), 0).renew_at, None);
    assert_eq!([0, 1, 7_200, 9 * DAY_S].map(|pause_s| advice(None, pause_s).ask_at), [21_600, 60, 7_200, 43_200]);
}

#[test]
fn failures_stay_below_five_an_hour_and_obey_the_authority() {
    let pauses = |minutes: i64, life_s| {
        let (config, mut name, mut now_s) =
            (config(json!({"fail_backoff_minutes": minutes})), wanted("a.test", life_s), NOW_S);
        name.record.order = serde_json::from_value(json!({"url": "", "key": ""})).ok();
        [(); 6].map(|()| {
            name.record = name.record.clone().failed("refused", 0, now_s);
            let failed_s = std::mem::replace(&mut now_s, name.order_at_s(&config));
            now_s - failed_s
        })
    };
    assert_eq!(pauses(5, None), [300, 300, 600, 6_000, DAY_S, DAY_S]);
    assert_eq!(pauses(0, None), [1, 60, 600, 6_000, DAY_S, DAY_S]);
    assert_eq!(pauses(0, Some(12_000)), [1, 60, 600, 3_600, 3_600, 3_600]);
    let (config, mut name) = (config(json!({})), wanted("a.test", None));
    name.record = NameRecord { is_requested: true, ..name.record.failed("too many", NOW_S + DAY_S, NOW_S) };
    assert_eq!(name.order_at_s(&config), NOW_S + DAY_S);
}

#[test]
fn a_certificate_that_is_deleted_again_and_again_leaves_one_order_for_the_operator() {
    let (config, mut name) = (config(json!({})), wanted("a.test", None));
    for day in 0..4 {
        assert!(name.order_at_s(&config) <= NOW_S);
        name.record = name.record.issued("a", NOW_S + day * DAY_S);
    }
    assert_eq!(name.order_at_s(&config), NOW_S + 7 * DAY_S);
    name.record.is_requested = true;
    assert!(name.order_at_s(&config) <= NOW_S);
}

#[test]
fn the_weekly_limit_holds_neither_an_advised_renewal_nor_a_begun_order() {
    let (config, mut name) = (config(json!({})), wanted("a.test", Some(90 * DAY_S)));
    let due = [(); 8].map(|()| {
        name.record = name.record.clone().issued("a", NOW_S);
        name.record.advice = Some(RenewalAdvice { not_before: NOW_S, renew_at: Some(NOW_S - 1), ask_at: 0 });
        name.order_at_s(&config) - NOW_S
    });
    assert_eq!(due, [-1, -1, -1, -1, -1, -1, -1, DAY_S]);
    name.validity = None;
    assert_eq!(name.order_at_s(&config), NOW_S + 7 * DAY_S);
    name.record.order = serde_json::from_value(json!({"url": "", "key": ""})).ok();
    assert_eq!(name.order_at_s(&config), 0);
}

#[test]
fn all_spellings_of_an_authority_share_its_account_and_its_certificates() {
    let of = |end: &str| config(json!({"api_uri": format!("https://127.0.0.1/acme{end}")}));
    let spellings = ["/directory", "", "/", "/directory/"];
    for before in spellings.map(of) {
        let stored = json!(NameRecord::read(None, &before).issued("a", NOW_S)).to_string();
        for (after, is_same) in spellings.map(|end| (of(end), true)).into_iter().chain([(of("/staging"), false)]) {
            let name = WantedName { record: NameRecord::read(Some(&stored), &after), ..wanted("a", Some(90 * DAY_S)) };
            let has_account = account_keys(&after).any(|key| key == account_key(&before));
            let is_kept = name.order_at_s(&after) > NOW_S && name.record.issued_at == [NOW_S];
            assert_eq!([has_account, is_kept, pause_key(&before) == pause_key(&after)], [is_same; 3]);
        }
    }
}

#[test]
fn a_failure_for_all_names_holds_them_as_demanded_and_longer_without_an_account() {
    let ends = |demanded_s| {
        let failure = NameRecord::default().failed("busy", demanded_s, 0).failure.unwrap();
        [true, false].map(|has_account| failure.holds_all_until_s(&config(json!({})), has_account))
    };
    assert_eq!([0, 2, 3_600].map(ends), [[0, 300], [2, 300], [3_600, 3_600]]);
}

#[test]
fn a_stored_record_is_read_and_another_authority_starts_anew() {
    let stored = r#"{"authority":"https://127.0.0.1/dir","attempts":2,"is_requested":false,"claim":{"node":"a","until":9},
        "order":{"url":"u","key":"k"},"failure":{"count":1,"at":5,"retry_at":999999999,"reason":"r"},
        "issuer":{"authority":"https://127.0.0.1/dir","node":"a"},"issued_at":[3],
        "advice":{"not_before":3,"renew_at":null,"ask_at":8}}"#;
    let record = NameRecord::read(Some(stored), &config(json!({})));
    assert_eq!(json!(record), serde_json::from_str::<Value>(stored).unwrap());
    let other = config(json!({"api_uri": "https://127.0.0.2/dir"}));
    let record = NameRecord { claim: None, ..NameRecord::read(Some(stored), &other) };
    assert_eq!(WantedName { record, ..wanted("a.test", Some(90 * DAY_S)) }.order_at_s(&other), 0);
}

#[test]
fn only_domain_names_that_match_are_allowed() {
    let (listed, any) = (
        config(json!({"domains": ["A.test", "*.b.test", "c.*", "10.0.0.1"]})),
        config(json!({"allow_any_domain": true})),
    );
    assert_eq!(Vec::from_iter(listed.listed_names()), ["a.test"]);
    for (name, by_list, by_any) in [
        ("a.test", true, true),
        ("x.y.b.test", true, true),
        ("c.org", true, true),
        ("b.test", false, true),
        ("xb.test", false, true),
        ("*.b.test", false, false),
        ("a/.b.test", false, false),
        ("10.0.0.1", false, false),
        ("localhost", false, false),
    ] {
        assert_eq!((listed.allows(name), any.allows(name)), (by_list, by_any), "{name}");
    }
}

#[test]
fn the_default_authority_is_not_contacted_until_its_terms_are_accepted() {
    let stored = config_with_defaults("acme", json!({"account_email": "a@b.test", "domains": ["a.test"]}));
    let (config, names) = (AcmeConfig::read(&stored).unwrap(), [wanted("a.test", None)]);
    let plan = AcmeScheduler::new(0).plan(&config, &names, true, &IssuerPeers::default(), NOW_S);
    assert_eq!((plan.jobs.len(), plan.wake_at_s), (0, None));
    assert!(AcmeReview.warnings("acme", &stored)[0].contains("until tos_accepted is true"));
}
