//! A random config for each plugin that has limits. The limits are small, and their windows outlast a phase of the test.

use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::rate_limits::verdicts::service::TOKENS;

/// Longest wait for a permit. A node that is reloaded during the cut waits this long in vain.
const PERMIT_WAIT_MS: u64 = 3_000;
const ANY_SCOPE: &[&[&str]] =
    &[&["service"], &["route"], &["consumer"], &["consumer", "service"], &["consumer", "route"], &["consumer_group"]];

pub struct LimitKind {
    pub name: &'static str,
    /// The combinations of entities that an instance can have.
    pub scopes: &'static [&'static [&'static str]],
    pub traffic: Traffic,
    /// Returns a config. Its refusals have the second argument as their message, if the plugin has such an option.
    pub config: fn(&mut Random, &str) -> Value,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    Requests,
    /// Requests on a route with `ai-proxy`.
    ModelCalls,
    Streams,
}

pub const TABLE: &[LimitKind] = &[
    LimitKind { name: "rate-limiting", scopes: ANY_SCOPE, traffic: Traffic::Requests, config: rate },
    LimitKind { name: "rate-limiting-advanced", scopes: ANY_SCOPE, traffic: Traffic::Requests, config: advanced },
    LimitKind { name: "service-protection", scopes: &[&["service"]], traffic: Traffic::Requests, config: protection },
    LimitKind { name: "quota", scopes: ANY_SCOPE, traffic: Traffic::Requests, config: quota },
    LimitKind {
        name: "response-ratelimiting",
        scopes: &[&["service"], &["route"], &["consumer"]],
        traffic: Traffic::Requests,
        config: units,
    },
    LimitKind { name: "concurrency-limiting", scopes: ANY_SCOPE, traffic: Traffic::Requests, config: concurrency },
    LimitKind { name: "ai-rate-limiting-advanced", scopes: ANY_SCOPE, traffic: Traffic::ModelCalls, config: budget },
    LimitKind {
        name: "connection-limiting",
        scopes: &[&["service"], &["route"]],
        traffic: Traffic::Streams,
        config: connections,
    },
];

fn rate(random: &mut Random, message: &str) -> Value {
    let by = random.pick(&["consumer", "credential", "ip", "service", "header"]);
    let mut config = json!({"limit_by": by, "header_name": "X-Tenant", "error_message": message});
    config[random.pick(&["hour", "year"])] = random.between(2, 7).into();
    share(random, &mut config, "policy");
    config
}

fn advanced(random: &mut Random, message: &str) -> Value {
    let mut config = protection(random, message);
    config["identifier"] = random.pick(&["consumer", "credential", "ip", "service", "route", "header"]).into();
    config["header_name"] = "X-Tenant".into();
    if config["guarantee"].is_null() {
        match random.below(6) {
            0 => config["shadow"] = true.into(),
            1 => (config["count_statuses"], config["hold_until_response"]) = (json!([200]), true.into()),
            _ => {}
        }
    }
    config
}

fn protection(random: &mut Random, message: &str) -> Value {
    let mut config = json!({"limit": [random.between(2, 7)], "window_size": [3_600], "error_message": message});
    config["disable_penalty"] = random.chance(0.5).into();
    share(random, &mut config, "strategy");
    config["window_type"] = window_type(random, &config).into();
    config
}

fn quota(random: &mut Random, _: &str) -> Value {
    let mut limits = Vec::new();
    for name in ["calls", "units"].into_iter().take(1 + random.below(2)) {
        let mode = random.pick(&["hard", "hard", "strict", "soft"]);
        let period = random.pick(&["hour", "month"]);
        limits.push(json!({"name": name, "limit": random.between(2, 12), "period": period, "mode": mode}));
    }
    let mut config = json!({"limits": limits, "strict_wait_ms": PERMIT_WAIT_MS, "shadow": random.chance(0.1)});
    if random.chance(0.5) {
        config["cost_header"] = "X-Cost".into();
    }
    config
}

fn units(random: &mut Random, _: &str) -> Value {
    json!({
        "limits": {"video": {"hour": random.between(1, 5)}},
        "limit_by": random.pick(&["consumer", "credential", "ip"]),
        "policy": random.pick(&["local", "cluster"]),
        "block_on_first_violation": random.chance(0.5),
    })
}

fn concurrency(random: &mut Random, message: &str) -> Value {
    json!({
        "limit": 1,
        "limit_by": random.pick(&["consumer", "ip", "service", "route"]),
        "policy": random.pick(&["local", "cluster", "cluster"]),
        "error_message": message,
    })
}

fn budget(random: &mut Random, message: &str) -> Value {
    // The rest is too small for a prompt.
    let limit = random.between(3, 6) * TOKENS + 3;
    let mut config = json!({"identifier": random.pick(&["consumer", "ip", "service"]), "error_message": message});
    if random.chance(0.5) {
        config["llm_providers"] = json!([{"name": "openai", "limit": [limit], "window_size": [3_600]}]);
    } else {
        config["policies"] = json!([{"limits": [{"limit": limit, "window_size": 3_600}]}]);
    }
    share(random, &mut config, "strategy");
    config["window_type"] = window_type(random, &config).into();
    config
}

fn connections(random: &mut Random, _: &str) -> Value {
    json!({
        "open": random.between(1, 2),
        "hour": random.between(2, 9),
        "limit_by": random.pick(&["ip", "service", "route"]),
        "policy": random.pick(&["local", "cluster"]),
    })
}

/// Makes a limit local, shared or strict.
fn share(random: &mut Random, config: &mut Value, field: &str) {
    let sharing = random.pick(&["local", "shared", "strict"]);
    config[field] = if sharing == "local" { "local" } else { "cluster" }.into();
    if sharing == "strict" {
        config["guarantee"] = "strict".into();
        config["strict_wait_ms"] = PERMIT_WAIT_MS.into();
    }
}

fn window_type(random: &mut Random, config: &Value) -> &'static str {
    if config["guarantee"] == "strict" { "fixed" } else { random.pick(&["fixed", "sliding"]) }
}
