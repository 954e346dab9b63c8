//! Random sets of two or three limits, and a client that relies on their headers.

use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::testing::search::Seeds;

use crate::bundled::{PLUGINS, declarations};
use crate::tests::limit_headers::gateway::{Configured, Gateway, Response, model_proxy};

const REQUESTS: usize = 60;

/// A plugin with limits, whether a chain may have it twice, and a function that returns a random config.
type LimitPlugin = (&'static str, bool, fn(&mut Random) -> Value);

const LIMITS: &[LimitPlugin] = &[
    ("rate-limiting", true, rate_limiting),
    ("rate-limiting-advanced", true, advanced),
    ("service-protection", false, advanced),
    ("quota", true, quota),
    ("response-ratelimiting", false, response_ratelimiting),
    ("concurrency-limiting", false, |random| json!({"limit": 1 + random.below(2)})),
    ("ai-rate-limiting-advanced", false, budget),
];

/// The plugins that count, and never refuse an HTTP request.
const WITHOUT_HEADERS: &[&str] = &["metering", "connection-limiting"];

fn rate_limiting(random: &mut Random) -> Value {
    let mut config = json!({"policy": random.pick(&["local", "cluster"])});
    let limit = random.pick(&[1.0, 2.0, 2.5, 4.0, 7.0]);
    config[random.pick(&["second", "minute", "hour"])] = limit.into();
    if random.chance(0.5) {
        config["day"] = (limit + random.below(9) as f64).into();
    }
    if config["policy"] == "cluster" && config["second"].is_null() && limit != 2.5 && random.chance(0.3) {
        config["guarantee"] = "strict".into();
    }
    config
}

fn advanced(random: &mut Random) -> Value {
    let sizes = random.pick(&[&[3][..], &[60], &[3_600], &[10, 60], &[7, 86_400]]);
    let limits = Vec::from_iter(sizes.iter().map(|_| 1 + random.below(7)));
    let mut config = json!({
        "limit": limits,
        "window_size": sizes,
        "window_type": random.pick(&["sliding", "sliding", "fixed"]),
        "strategy": random.pick(&["local", "cluster"]),
        "disable_penalty": random.chance(0.5),
        "ietf_headers": random.chance(0.5),
        "shadow": random.chance(0.1),
    });
    if random.chance(0.2) {
        config["count_statuses"] = json!([401]);
    }
    config
}

fn quota(random: &mut Random) -> Value {
    // The second limit has the same headers as a rate limit.
    let name = format!("calls{}", random.next_u64());
    let mut limits = Vec::new();
    for name in [name.as_str(), random.pick(&["minute", "hour"])].into_iter().take(1 + random.below(2)) {
        let period = random.pick(&["minute", "hour", "day"]);
        let mode = random.pick(&["hard", "hard", "strict", "soft"]);
        limits.push(json!({"name": name, "limit": 3 + random.below(12), "period": period, "mode": mode}));
    }
    let mut config = json!({"limits": limits, "shadow": random.chance(0.1)});
    if random.chance(0.25) {
        config["count_statuses"] = json!([200]);
    }
    config
}

fn response_ratelimiting(random: &mut Random) -> Value {
    let video = json!({random.pick(&["minute", "hour"]): 1 + random.below(6)});
    json!({"limits": {"video": video}, "block_on_first_violation": random.chance(0.5)})
}

fn budget(random: &mut Random) -> Value {
    let provider =
        json!({"name": "openai", "limit": [30 + random.below(90)], "window_size": [random.pick(&[60, 3_600])]});
    json!({"llm_providers": [provider], "window_type": random.pick(&["sliding", "fixed"])})
}

fn random_plugins(random: &mut Random) -> Vec<Configured> {
    let count = 2 + random.below(2);
    let mut plugins: Vec<Configured> = Vec::new();
    while plugins.len() < count {
        let (name, may_repeat, config) = random.pick(LIMITS);
        let is_repeated = plugins.iter().any(|(earlier, _)| *earlier == name);
        if is_repeated && !may_repeat {
            continue;
        }
        let mut config = config(random);
        config["hide_client_headers"] = random.chance(0.15).into();
        // Two quotas with a limit of the same name would share its counter.
        if is_repeated && let Some(Value::Array(limits)) = config.get_mut("limits") {
            limits.truncate(1);
        }
        plugins.push((name, config));
    }
    if plugins.iter().any(|(name, _)| *name == "ai-rate-limiting-advanced") {
        plugins.push(model_proxy());
    }
    plugins
}

/// What the headers of the last response have said about the next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Promise {
    /// `RateLimit-Remaining` has shown room.
    Room,
    /// The client has waited for `RateLimit-Reset` with nothing left.
    Reset,
    /// The client has waited for `Retry-After`.
    Retry,
    /// The client returns a second before `RateLimit-Reset`, with nothing left.
    TooEarly,
}

/// Returns what remains and the reset, from the old headers or else from the IETF field. Checks that both agree,
/// if all limits are enforced.
fn room(response: &Response, are_all_enforced: bool) -> Option<(u64, u64)> {
    let old = response.number("ratelimit-remaining").zip(response.number("ratelimit-reset"));
    let item = response.text("ratelimit").split_once(";r=");
    let ietf = item.map(|(name, numbers)| {
        assert!(response.text("ratelimit-policy").contains(&format!("{name};q=")), "{response:?}");
        let (remaining, reset_s) = numbers.split_once(";t=").unwrap();
        (remaining.parse::<u64>().unwrap(), reset_s.parse::<u64>().unwrap())
    });
    if let Some((old, ietf)) = old.zip(ietf).filter(|_| are_all_enforced) {
        // The IETF field also describes limits that hide their old headers.
        assert!(ietf.0 <= old.0 || old.0 == 0, "{response:?}");
    }
    old.or(ietf)
}

/// Plays one client, and returns the promises that were checked.
fn play(seed: u64) -> Vec<Promise> {
    let random = &mut Random(seed);
    let plugins = random_plugins(random);
    let cost = random.pick(&[1, 1, 1, 0, 2, 3]);
    let mut gateway = Gateway::new(&plugins);
    gateway.set_cost(cost);
    gateway.now_ms += random.between(0, 86_400_000);

    let has = |is_wanted: fn(&Configured) -> bool| plugins.iter().any(is_wanted);
    let has_turns = has(|(_, config)| config["disable_penalty"] == false && config["window_type"] == "sliding");
    let has_hidden = has(|(_, config)| config["hide_client_headers"] == true);
    let has_soft = has(|(name, config)| *name == "quota" && config.to_string().contains("soft"));
    // Soft limits and free routes pass with nothing left.
    let are_all_enforced = !has_soft && cost > 0;
    // Otherwise `RateLimit-Remaining` promises only the next request.
    let shows_all_room = !has_hidden && !has(|(name, _)| *name == "response-ratelimiting");

    let mut checked = Vec::new();
    let mut history = String::new();
    let mut promise = None;
    let mut promised_requests = 0_u64;
    let mut was_refused_late = false;
    for _ in 0..REQUESTS {
        gateway.status = random.pick(&[200, 200, 401]);
        let response = gateway.send();
        let is_refused = response.status == 429;
        history += &format!("\n{} ms, {promise:?}: {}", gateway.now_ms, response.summary());
        let case = || format!("cost {cost}, {}{history}\n{response:?}", json!(plugins));

        // The size of a call to a model, and the units in a response, are not known before. Of the refusals here, only that
        // of a budget has its body already.
        let is_late = is_refused && response.has_reached_service;
        let is_foreseeable = !is_late && response.text("content-type") == "-";
        match promise {
            Some(Promise::Room | Promise::Reset) => assert!(!(is_refused && is_foreseeable), "{}", case()),
            Some(Promise::Retry) => {
                // A call whose answer was replaced by a refusal has still spent its tokens, after the headers were sent.
                let is_news = if was_refused_late { !is_late && !is_foreseeable } else { is_late };
                assert!(!is_refused || is_news, "{}", case());
            }
            Some(Promise::TooEarly) => assert!(is_refused, "{}", case()),
            None => {}
        }
        assert!(promised_requests == 0 || !(is_refused && is_foreseeable), "{}", case());
        checked.extend(promise);
        was_refused_late = is_late;

        let room = room(&response, are_all_enforced);
        let retry_s = response.number("retry-after");
        assert!(retry_s.is_some() == is_refused || has_hidden && is_refused, "{}", case());
        assert_eq!(response.text("x-should-retry") == "false", retry_s > Some(60), "{}", case());
        if let Some((remaining, reset_s)) = room.filter(|_| is_refused) {
            assert_eq!(remaining, 0, "{}", case());
            assert!(retry_s.is_none_or(|it| it == reset_s || has_turns && it > reset_s), "{}", case());
        }
        promised_requests = promised_requests.saturating_sub(1);
        if let Some((remaining, _)) = room.filter(|_| shows_all_room) {
            promised_requests = promised_requests.max(remaining / cost.max(1));
        }

        let is_enforced = is_refused || are_all_enforced;
        let (next, wait_ms) = match (room, retry_s) {
            (Some((1.., _)), _) => (Some(Promise::Room), random.pick(&[0, 0, 0, 1, 400, 2_500, 45_000])),
            (Some((_, reset_s)), _) if is_enforced && random.chance(0.25) => {
                (Some(Promise::TooEarly), (reset_s - 1) * 1_000)
            }
            (_, Some(retry_s)) => (Some(Promise::Retry), retry_s * 1_000),
            (Some((_, reset_s)), _) if random.chance(0.5) => (Some(Promise::Reset), reset_s * 1_000),
            _ => (None, random.pick(&[0, 0, 700, 20_000, 1_000_000])),
        };
        promise = next;
        gateway.now_ms += wait_ms;
    }
    checked
}

#[tokio::test(start_paused = true)]
async fn a_client_that_obeys_the_headers_is_never_refused() {
    let mut checked = [0; 4];
    for seed in Seeds::search(0..400) {
        for promise in play(seed) {
            checked[promise as usize] += 1;
        }
    }
    println!("promises of room, of a reset, of a retry, and early returns: {checked:?}");
    assert!(checked.iter().sum::<u64>() > 0);
}

#[test]
fn every_plugin_that_counts_has_a_row() {
    let declarations = declarations();
    for name in PLUGINS.iter().map(|plugin| plugin.declaration.name) {
        let is_listed = LIMITS.iter().any(|(listed, ..)| *listed == name) || WITHOUT_HEADERS.contains(&name);
        assert!(is_listed || declarations.facts(name).counting.is_none(), "add {name} to LIMITS");
    }
}
