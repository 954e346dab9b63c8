//! Values of `User-Agent` that are accepted and rejected.

use serde_json::{Value, json};
use tidegate_core::plugin::Scope;

use crate::testing::{ExchangeFixture, build, build_validated, describe};

/// Returns the result for a request with these `User-Agent` headers.
fn run(config: &Value, agents: &[&str]) -> String {
    let mut fixture = ExchangeFixture::get("/");
    for agent in agents {
        fixture = fixture.with_header("user-agent", agent);
    }
    describe(&build("bot-detection", config.clone(), Scope::default()).unwrap().access(&mut fixture.exchange()))
}

#[test]
fn known_bots_are_rejected_and_browsers_are_not() {
    for agent in [
        "Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)",
        "Mozilla/5.0 (compatible; YandexBot/3.0; +http://yandex.com/bots)",
        "AdsBot-Google (+http://www.google.com/adsbot.html)",
        "Baiduspider",
        "SPIDER",
        "My Scraper",
        "somebot/1",
        "facebookexternalhit/1.1",
        "aws-cli/2.1 Python",
        "Go-http-client/1.1",
        "Zao/0.1",
        "Argus/1",
    ] {
        assert_eq!(run(&json!({}), &[agent]), "403 Forbidden", "{agent}");
    }
    for agent in [
        "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/120.0.0.0 Safari/537.36",
        "Mozilla/5.0 (Windows NT 10.0; Win64; x64; rv:121.0) Gecko/20100101 Firefox/121.0",
        "curl/8.0",
        "robot",
        "aws-cli",
        "not Zao",
        "xArgus/1",
        "",
    ] {
        assert_eq!(run(&json!({}), &[agent]), "continue", "{agent}");
    }
}

#[test]
fn allow_comes_before_deny_and_the_known_bots() {
    let config = json!({"allow": ["Googlebot/2", "^good"], "deny": ["my-?tool", "good"]});
    let check = |agent: &str, expected: &str| assert_eq!(run(&config, &[agent]), expected, "{agent}");
    check("x Googlebot/2.1", "continue");
    check("Googlebot/1.1", "403 Forbidden");
    check("a mytool 1", "403 Forbidden");
    check("my--tool", "continue");
    check("good", "continue");
    check("a good one", "403 Forbidden");
}

#[test]
fn requests_with_several_user_agent_headers_are_rejected() {
    assert_eq!(run(&json!({}), &[]), "continue");
    assert_eq!(run(&json!({}), &["curl/8.0", "curl/8.0"]), "400 Only one User-Agent header allowed");
}

#[test]
fn a_user_agent_that_would_take_too_long_to_search_is_rejected() {
    let config = json!({"allow": [".*1[01]{100}$"]});
    assert_eq!(run(&config, &[&"1".repeat(200)]), "continue");
    assert_eq!(run(&config, &[&"1".repeat(8_000)]), "403 Forbidden");
}

#[test]
fn patterns_can_look_around_and_reject_when_they_take_too_long() {
    let config = json!({"deny": ["^(?!good).*tool", "^(a|aa)+(?!a)b"]});
    assert!(build_validated("bot-detection", config.clone()).is_ok());
    assert_eq!(run(&config, &["my tool"]), "403 Forbidden");
    assert_eq!(run(&config, &["good tool"]), "continue");
    assert_eq!(run(&config, &["aaa"]), "continue");
    assert_eq!(run(&config, &[&"a".repeat(60)]), "403 Forbidden");
}
