//! The headers of chosen limits, value by value. A summary has the status, the three `RateLimit-*`, `Retry-After` and
//! `X-Should-Retry`.

use serde_json::{Value, json};

use crate::tests::limit_headers::gateway::{Configured, Gateway, model_proxy};

fn rate(config: Value) -> Configured {
    ("rate-limiting", config)
}

/// Returns `rate-limiting-advanced` with a fixed window, and these further fields.
fn advanced(limit: u64, size_s: u64, fields: Value) -> Configured {
    let mut config = json!({"limit": [limit], "window_size": [size_s], "window_type": "fixed"});
    config.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    ("rate-limiting-advanced", config)
}

fn quota(limit: u64, period: &str, mode: &str) -> Configured {
    ("quota", json!({"limits": [{"limit": limit, "period": period, "mode": mode}], "usage_path": "/usage"}))
}

fn budget(tokens: u64, size_s: u64) -> Configured {
    let provider = json!({"name": "openai", "limit": [tokens], "window_size": [size_s]});
    ("ai-rate-limiting-advanced", json!({"llm_providers": [provider], "window_type": "fixed"}))
}

fn summaries<const N: usize>(plugins: &[Configured]) -> [String; N] {
    let mut gateway = Gateway::new(plugins);
    [(); N].map(|()| gateway.send().summary())
}

#[tokio::test(start_paused = true)]
async fn one_instance_shows_each_window_and_the_tightest() {
    let mut gateway = Gateway::new(&[rate(json!({"minute": 2, "hour": 10}))]);
    gateway.now_ms += 15_000;
    for (summary, minute, hour) in
        [("200 2 1 45 - -", "1", "9"), ("200 2 0 45 - -", "0", "8"), ("429 2 0 45 45 -", "0", "8")]
    {
        let response = gateway.send();
        let windows = ["x-ratelimit-remaining-minute", "x-ratelimit-remaining-hour"].map(|name| response.text(name));
        assert_eq!((response.summary().as_str(), windows), (summary, [minute, hour]));
    }

    assert_eq!(summaries(&[rate(json!({"second": 2, "hour": 2}))]), ["200 2 1 3600 - -"], "the longer of equal ones");
    let fractions = ["200 2.5 1.5 60 - -", "200 2.5 0.5 60 - -", "200 2.5 0 60 - -", "429 2.5 0 60 60 -"];
    assert_eq!(summaries(&[rate(json!({"minute": 2.5}))]), fractions);
}

#[tokio::test(start_paused = true)]
async fn two_limits_show_the_one_with_least_room() {
    let plugins = [rate(json!({"month": 10_000})), advanced(2, 60, json!({"window_type": "sliding"}))];
    assert_eq!(summaries(&plugins), ["200 2 1 60 - -", "200 2 0 90 - -", "429 2 0 90 90 false"]);
    assert_eq!(Gateway::new(&plugins).send_all(3).text("x-ratelimit-remaining-month"), "9998");

    for limits in [[5, 9], [9, 5]] {
        let response = Gateway::new(&[rate(json!({"minute": limits[0]})), advanced(limits[1], 60, json!({}))]).send();
        let pair = ["x-ratelimit-limit-minute", "x-ratelimit-remaining-minute"].map(|name| response.text(name));
        assert_eq!(pair, ["5", "4"]);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_after_is_the_longest_wait_also_of_limits_whose_turn_has_not_come() {
    let videos = json!({"limits": {"video": {"day": 1}}, "block_on_first_violation": true});
    for later in [
        vec![rate(json!({"day": 1}))],
        vec![rate(json!({"day": 1, "policy": "cluster", "guarantee": "strict"}))],
        vec![rate(json!({"day": 1, "hide_client_headers": true}))],
        vec![quota(1, "day", "hard")],
        vec![quota(1, "day", "strict")],
        vec![("service-protection", advanced(1, 86_400, json!({})).1)],
        vec![("response-ratelimiting", videos)],
        vec![budget(20, 86_400), model_proxy()],
    ] {
        let [_, refusal] = summaries(&[&[advanced(1, 60, json!({}))], &later[..]].concat());
        assert_eq!(refusal, "429 1 0 86400 86400 false", "{later:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn limits_that_would_not_refuse_add_no_wait() {
    for other in [quota(1, "day", "soft"), advanced(1, 86_400, json!({"shadow": true}))] {
        assert_eq!(summaries(&[rate(json!({"minute": 1})), other]), ["200 1 0 60 - -", "429 1 0 60 60 -"]);
    }
    // The refused request has not taken the last unit of the earlier limit.
    let refusal = Gateway::new(&[rate(json!({"day": 2})), quota(1, "minute", "hard")]).send_all(2);
    assert_eq!([&refusal.summary(), refusal.text("x-ratelimit-remaining-day")], ["429 1 0 60 60 -", "1"]);

    let mut gateway = Gateway::new(&[rate(json!({"minute": 1})), quota(1, "day", "hard")]);
    gateway.send();
    gateway.path = "/usage";
    assert_eq!(gateway.send().summary(), "429 1 0 60 60 -");
    gateway.path = "/";
    gateway.set_cost(0);
    assert_eq!(gateway.send().summary(), "429 1 0 60 60 -");
}

#[tokio::test(start_paused = true)]
async fn a_quota_shows_the_unit_that_a_replaced_response_gives_back() {
    for (is_hidden, summary) in [(false, "429 2 0 60 60 -"), (true, "429 - - - - -")] {
        let videos = json!({"limits": {"video": {"minute": 1}}, "hide_client_headers": is_hidden});
        let refusal = Gateway::new(&[quota(2, "day", "hard"), ("response-ratelimiting", videos)]).send_all(2);
        assert_eq!([&refusal.summary(), refusal.text("x-ratelimit-remaining-day")], [summary, "1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_quota_shows_the_price_that_a_later_plugin_decides() {
    let metering = ("metering", json!({"count_statuses": [200]}));
    let mut gateway = Gateway::new(&[rate(json!({"minute": 5})), quota(1, "day", "hard"), metering]);
    gateway.status = 500;
    let failure = gateway.send();
    assert_eq!([&failure.summary(), failure.text("x-ratelimit-remaining-minute")], ["500 1 1 86400 - -", "4"]);
    gateway.status = 200;
    assert_eq!(gateway.send().summary(), "200 1 0 86400 - -");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_a_guard_refuses_takes_no_room_in_the_headers() {
    let guard = ("ai-prompt-guard", json!({"deny_patterns": ["Hi"]}));
    assert_eq!(summaries(&[rate(json!({"day": 1})), guard]), ["400 1 1 86400 - -"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_hidden_limit_is_not_shown_and_not_contradicted() {
    let plugins = [rate(json!({"day": 100})), advanced(2, 60, json!({"hide_client_headers": true}))];
    assert_eq!(summaries(&plugins), ["200 100 99 86400 - -", "200 - - - - -", "429 - - - - -"]);
}

#[tokio::test(start_paused = true)]
async fn nothing_remains_if_the_cost_of_the_route_does_not_fit() {
    let mut gateway = Gateway::new(&[rate(json!({"minute": 4})), quota(25, "day", "hard")]);
    gateway.set_cost(10);
    let [first, second] = [(); 2].map(|()| gateway.send());
    assert_eq!([first.summary(), second.summary()], ["200 4 3 60 - -", "200 25 0 86400 - -"]);
    assert_eq!(second.text("x-ratelimit-remaining-day"), "5");
}

#[tokio::test(start_paused = true)]
async fn a_response_that_counts_is_included_in_its_own_headers() {
    let mut gateway = Gateway::new(&[advanced(1, 60, json!({"count_statuses": [401], "ietf_headers": true}))]);
    assert_eq!(gateway.send().summary(), "200 1 1 60 - -");
    gateway.status = 401;
    let failure = gateway.send();
    assert_eq!([&failure.summary(), failure.text("ratelimit")], ["401 1 0 60 - -", r#""minute";r=0;t=60"#]);
}

#[tokio::test(start_paused = true)]
async fn every_limit_with_a_long_wait_tells_libraries_not_to_retry() {
    let videos = |blocks| json!({"limits": {"video": {"day": 1}}, "block_on_first_violation": blocks});
    for plugins in [
        vec![quota(1, "day", "hard")],
        vec![rate(json!({"day": 1}))],
        vec![advanced(1, 86_400, json!({}))],
        vec![("service-protection", advanced(1, 86_400, json!({})).1)],
        vec![("response-ratelimiting", videos(true))],
        vec![("response-ratelimiting", videos(false))],
        vec![budget(20, 86_400), model_proxy()],
    ] {
        let refusal = Gateway::new(&plugins).send_all(2);
        assert_eq!([refusal.text("retry-after"), refusal.text("x-should-retry")], ["86400", "false"], "{plugins:?}");
    }
    assert_eq!(Gateway::new(&[budget(20, 60), model_proxy()]).send_all(2).summary(), "429 - - - 60 true");

    let mut gateway = Gateway::new(&[quota(5, "minute", "hard")]);
    gateway.set_cost(6);
    assert_eq!(gateway.send().summary(), "429 5 0 60 60 false", "no wait helps");
}

#[tokio::test(start_paused = true)]
async fn the_ietf_fields_describe_the_tightest_limit_of_any_plugin() {
    let plugins = [advanced(9, 10, json!({"ietf_headers": true})), quota(3, "day", "hard")];
    let response = Gateway::new(&plugins).send();
    assert_eq!(response.text("ratelimit-policy"), r#""10s";q=9;w=10, "quota-day";q=3;w=86400"#);
    assert_eq!(response.text("ratelimit"), r#""quota-day";r=2;t=86400"#);
}

#[tokio::test(start_paused = true)]
async fn headers_show_no_more_room_than_those_of_the_service() {
    let own = r#""minute";r=8;t=60"#;
    let old = |remaining| vec![("ratelimit-limit", "50"), ("ratelimit-remaining", remaining), ("ratelimit-reset", "7")];
    for (headers, summary, ietf) in [
        (old("3"), "200 50 3 7 - -", r#""upstream";r=3;t=7"#),
        (old("30"), "200 9 8 60 - -", own),
        (old("many"), "200 9 8 60 - -", own),
        (old("-1"), "200 9 8 60 - -", own),
        (vec![("ratelimit", r#""a";r=40, "b";r=2;t=5"#)], "200 9 2 5 - -", r#""a";r=40, "b";r=2;t=5"#),
        (vec![("ratelimit", r#""a";r=40"#)], "200 9 8 60 - -", r#""a";r=40, "minute";r=8;t=60"#),
        (vec![("ratelimit", "limit=5, remaining=1, reset=4")], "200 9 1 4 - -", "limit=5, remaining=1, reset=4"),
        (vec![("x-ratelimit-limit", "5"), ("x-ratelimit-remaining", "0")], "200 5 0 - - -", r#""upstream";r=0"#),
        (vec![("x-ratelimit-remaining-minute", "4")], "200 9 4 60 - -", r#""upstream";r=4"#),
    ] {
        let mut gateway = Gateway::new(&[advanced(9, 60, json!({"ietf_headers": true}))]);
        gateway.headers.clone_from(&headers);
        let response = gateway.send();
        assert_eq!([&response.summary(), response.text("ratelimit")], [summary, ietf], "{headers:?}");
        let minute = if headers[0].0.ends_with("minute") { "4" } else { "8" };
        assert_eq!(response.text("x-ratelimit-remaining-minute"), minute);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_by_the_service_gets_the_longest_wait_too() {
    let mut gateway = Gateway::new(&[rate(json!({"hour": 2}))]);
    gateway.status = 429;
    gateway.headers = vec![("retry-after", "5")];
    assert_eq!([(); 2].map(|()| gateway.send().summary()), ["429 2 0 5 5 -", "429 2 0 3600 3600 false"]);
}

#[tokio::test(start_paused = true)]
async fn web_pages_can_read_the_headers_that_follow_from_the_response() {
    let videos = ("response-ratelimiting", json!({"limits": {"video": {"hour": 1}}}));
    let calls = json!({"limits": [{"name": "calls", "limit": 9, "period": "day"}], "cost_header": "X-Cost"});
    let refusal = Gateway::new(&[("cors", json!({})), videos, ("quota", calls)]).send_all(2);
    let exposed = Vec::from_iter(refusal.text("access-control-expose-headers").split(','));
    for name in ["retry-after", "x-should-retry", "x-ratelimit-remaining-video-hour", "x-ratelimit-remaining-calls"] {
        assert!(exposed.contains(&name), "{name}: {exposed:?}");
    }
}
