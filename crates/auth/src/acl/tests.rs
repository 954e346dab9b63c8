//! Decisions by the groups of consumers and of requests, and the group headers that the upstream receives.

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::plugin::Scope;
use tidegate_core::plugin::directory::CredentialRef;
use tidegate_core::plugin::directory::groups::GroupDirectory;
use tidegate_core::testing::search::Seeds;

use super::*;
use crate::acl::facts::FACTS;
use crate::testing::{ExchangeFixture, build, describe, directory_of, principal};

fn list(names: &str) -> GroupList {
    GroupList::new(names.split(' ').map(Box::from).collect())
}

/// Runs the plugin for a request of a consumer. The consumer `gold` is in the groups `gold` and `all`, `crew` only in
/// the consumer group `crew`, and `none` in no group; `""` is a request without a consumer. `authenticated`: groups of
/// the request itself. Returns the result and the value of the group header for the upstream.
fn run(config: Value, consumer: &str, has_credential: bool, authenticated: Option<&str>) -> (String, Option<String>) {
    run_all(&[config], consumer, has_credential, authenticated)
}

/// As `run`, for several instances in a row.
fn run_all(
    configs: &[Value],
    consumer: &str,
    has_credential: bool,
    authenticated: Option<&str>,
) -> (String, Option<String>) {
    let [gold, crew, none] = [(1, "gold"), (2, "crew"), (3, "none")].map(|(id, name)| principal(id, Some(name), None));
    let mut directory = directory_of(&[&gold, &crew, &none], &[]);
    directory.groups = Arc::new(GroupDirectory {
        acl_groups: [(gold.id, Arc::new(list("gold all")))].into_iter().collect(),
        all_groups: [(crew.id, Arc::new(list("crew")))].into_iter().collect(),
    });
    let directory = Arc::new(directory);
    let mut fixture = ExchangeFixture::get("/").with_directory(&directory).with_header("x-consumer-groups", "forged");
    let mut exchange = fixture.exchange();
    exchange.consumer = directory.consumer(consumer);
    exchange.credential = has_credential.then(|| CredentialRef { id: uuid::Uuid::nil() });
    if let Some(names) = authenticated {
        exchange.extensions.insert(AuthenticatedGroups(list(names)));
    }
    let mut steps = configs.iter().map(|it| build("acl", it.clone(), Scope::default()).unwrap().access(&mut exchange));
    let step = steps.find(|step| !matches!(step, Step::Continue)).unwrap_or(Step::Continue);
    let name =
        if fixture.header("x-authenticated-groups").is_some() { "x-authenticated-groups" } else { "x-consumer-groups" };
    (describe(&step), fixture.header(name))
}

const FORBIDDEN: &str = "403 You cannot consume this service";
const UNAUTHORIZED: &str = "401 Unauthorized";

#[test]
fn consumers_are_allowed_or_denied_by_their_groups() {
    let check = |config: Value, consumer: &str, expected: &str| {
        assert_eq!(run(config.clone(), consumer, true, None).0, expected, "{config} {consumer}");
    };
    let allow = json!({"allow": ["gold", "platinum"]});
    check(allow.clone(), "gold", "continue");
    check(allow.clone(), "crew", FORBIDDEN);
    check(allow.clone(), "none", FORBIDDEN);
    check(allow, "", FORBIDDEN);
    let deny = json!({"deny": ["all"]});
    check(deny.clone(), "gold", FORBIDDEN);
    check(deny.clone(), "none", "continue");
    check(deny, "", FORBIDDEN);
}

#[test]
fn requests_without_a_credential_and_groups_are_unauthorized() {
    let check = |config: Value, consumer: &str, expected: &str| {
        assert_eq!(run(config.clone(), consumer, false, None).0, expected, "{config} {consumer}");
    };
    check(json!({"allow": ["gold"]}), "", UNAUTHORIZED);
    check(json!({"deny": ["gold"]}), "", UNAUTHORIZED);
    check(json!({"allow": ["gold"]}), "none", UNAUTHORIZED);
    check(json!({"deny": ["gold"]}), "none", "continue");
    check(json!({"allow": ["other"]}), "gold", FORBIDDEN);
    check(json!({"allow": ["gold"]}), "gold", "continue");
}

#[test]
fn consumer_groups_count_only_with_include_consumer_groups() {
    assert_eq!(run(json!({"allow": ["crew"]}), "crew", true, None).0, FORBIDDEN);
    let with_groups = |names: &str| json!({"allow": [names], "include_consumer_groups": true});
    assert_eq!(run(with_groups("crew"), "crew", true, None), ("continue".into(), Some("crew".into())));
    assert_eq!(run(with_groups("gold"), "gold", true, None), ("continue".into(), Some("all, gold".into())));
}

#[test]
fn an_option_of_any_instance_applies_to_the_header_in_either_order() {
    let options = ["hide_groups_header", "always_use_authenticated_groups", "include_consumer_groups"];
    let config = |bits: usize| {
        let mut config = json!({"deny": ["banned"]});
        (0..).zip(options).for_each(|(bit, option)| config[option] = (bits >> bit & 1 == 1).into());
        config
    };
    for (first, second) in (0..64).map(|pair| (pair / 8, pair % 8)) {
        for (consumer, authenticated) in [("gold", None), ("crew", None), ("crew", Some("staff"))] {
            let both = run_all(&[config(first), config(second)], consumer, true, authenticated);
            assert_eq!(both, run(config(first | second), consumer, true, authenticated), "{first} {second} {consumer}");
        }
    }

    // The decisions stay separate.
    let [with, without] = [true, false].map(|is_on| json!({"allow": ["crew"], "include_consumer_groups": is_on}));
    assert_eq!(run_all(&[with, without], "crew", true, None).0, FORBIDDEN);
}

#[test]
fn the_upstream_receives_all_groups_of_the_consumer_instead_of_a_forged_header() {
    let header = |config: Value, consumer: &str| run(config, consumer, true, None).1;
    assert_eq!(header(json!({"allow": ["gold"]}), "gold").as_deref(), Some("all, gold"));
    assert_eq!(header(json!({"deny": ["x"]}), "none").as_deref(), Some(""));
    assert_eq!(header(json!({"allow": ["gold"], "hide_groups_header": true}), "gold"), None);
}

#[test]
fn groups_of_the_request_replace_those_of_an_anonymous_consumer() {
    let check = |config: Value, consumer: &str, has_credential: bool, expected: (&str, &str)| {
        let (found, header) = run(config.clone(), consumer, has_credential, Some("admin"));
        assert_eq!((found.as_str(), header.unwrap().as_str()), expected, "{config} {consumer}");
    };
    let allow = json!({"allow": ["admin"]});
    check(allow.clone(), "", true, ("continue", "admin"));
    check(allow.clone(), "gold", false, ("continue", "admin"));
    check(allow, "gold", true, (FORBIDDEN, "forged"));
    let always = json!({"allow": ["admin"], "always_use_authenticated_groups": true});
    check(always, "gold", true, ("continue", "admin"));
}

#[test]
fn forged_group_headers_of_either_name_are_removed() {
    let mut fixture = ExchangeFixture::get("/")
        .with_header("x-consumer-groups", "forged")
        .with_header("x-authenticated-groups", "forged");
    let mut exchange = fixture.exchange();
    exchange.extensions.insert(AuthenticatedGroups(list("admin")));
    let step = build("acl", json!({"allow": ["admin"]}), Scope::default()).unwrap().access(&mut exchange);
    assert_eq!(describe(&step), "continue");
    assert_eq!(fixture.header("x-authenticated-groups").as_deref(), Some("admin"));
    assert_eq!(fixture.header("x-consumer-groups"), None);
}

#[test]
fn a_config_that_admits_another_client_is_weaker_and_a_certain_weakening_admits_one() {
    let subset = |bits: usize| {
        let groups = ["gold", "all", "crew"].into_iter().enumerate();
        Vec::from_iter(groups.filter(|(at, _)| (bits >> at) & 1 == 1).map(|(_, group)| group))
    };
    let config = |random: &mut Random| {
        let mut config = json!({"include_consumer_groups": random.chance(0.2)});
        config[random.pick(&["allow", "deny"])] = subset(1 + random.below(7)).into();
        config
    };
    let own_groups = Vec::from_iter((1..8).map(|bits| subset(bits).join(" ")));
    let mut clients = vec![("gold", None), ("crew", None), ("none", None), ("", None)];
    clients.extend(own_groups.iter().map(|groups| ("", Some(groups.as_str()))));

    for seed in &mut Seeds::search(0..300) {
        let random = &mut Random(seed);
        let old = config(random);
        let new = config(random);
        let is_opened = clients.iter().any(|&(consumer, groups)| {
            let admits = |config: &Value| run(config.clone(), consumer, true, groups).0 == "continue";
            !admits(&old) && admits(&new)
        });
        match FACTS.weakening(&old, &new) {
            Some(weakening) => assert!(is_opened || !weakening.is_certain, "{old} to {new}: {weakening:?}"),
            None => assert!(!is_opened, "{old} to {new}"),
        }
    }
}
