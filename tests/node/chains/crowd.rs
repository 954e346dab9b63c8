//! Concurrent requests on several routes that share a limit, and their law.
//!
//! Each route has some plugins of the chain, and may delay or refuse its requests after the limit has admitted them.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tidegate_base::random::Random;

use crate::chains::plugins::{HOST, YEAR};
use crate::chains::promises::{Instance, Promise};
use crate::chains::service::Ports;
use crate::scenario::client::Response;

pub const LAW: &str = "one node admits exactly its limit";

#[derive(Serialize, Deserialize)]
pub struct Crowd {
    /// The plugin of the service, with its config.
    pub plugin: String,
    config: Value,
    /// The units that the tightest window admits.
    limit: u64,
    /// The first has no plugins, and costs one unit.
    routes: Vec<CrowdRoute>,
    /// The position of the route of each concurrent request.
    requests: Vec<usize>,
}

#[derive(Serialize, Deserialize)]
struct CrowdRoute {
    /// Configs by the name of their plugin.
    plugins: Map<String, Value>,
    cost: u64,
    /// The status of a request that the limit admits. Only 200 counts.
    status: u16,
}

impl Crowd {
    pub fn generate(random: &mut Random, chain: &[(&'static str, Instance)]) -> Self {
        let limit = random.between(2, 5);
        let (plugin, config) = shared_limit(random, limit);

        let mut routes = vec![CrowdRoute { plugins: Map::new(), cost: 1, status: 200 }];
        for _ in 0..random.between(1, 2) {
            let cost = if plugin == "quota" { random.between(1, 2) } else { 1 };
            routes.push(CrowdRoute::generate(random, chain, cost));
        }

        let requests = (0..random.between(limit, limit + 4)).map(|_| random.below(routes.len())).collect();
        Self { plugin: plugin.to_owned(), config, limit, routes, requests }
    }

    /// Returns the service for a declarative configuration. The path of a route is its position.
    pub fn service(&self, host: &str) -> Value {
        let route = |(at, route): (usize, &CrowdRoute)| {
            let plugins = route.plugins.iter().map(|(name, config)| json!({"name": name, "config": config}));
            let cost = format!("cost:{}", route.cost);
            json!({"hosts": [host], "paths": [format!("/{at}")], "tags": [cost], "plugins": Value::from_iter(plugins)})
        };
        json!({
            "name": host, "host": HOST, "port": Ports::PLACEHOLDERS.http, "retries": 0,
            "plugins": [{"name": self.plugin, "config": self.config}],
            "routes": Value::from_iter(self.routes.iter().enumerate().map(route)),
        })
    }

    /// The concurrent requests get at most the limit, and one is refused only if the others may have used it up. Later
    /// requests get exactly the rest, and their headers state it. `send` sends to these routes at once.
    pub fn check(&self, mut send: impl FnMut(&[usize]) -> Vec<Response>) -> Result<(), &'static str> {
        let mut served = 0;
        let mut given_back = 0;
        let mut refused = Vec::new();
        for (at, response) in self.requests.iter().zip(send(&self.requests)) {
            let route = &self.routes[*at];
            match response.status {
                429 => refused.push(route.cost),
                status if status != route.status => return Err("a request has a wrong status"),
                200 if !self.is_free(route) => served += route.cost,
                _ => given_back += route.cost,
            }
        }

        let rest = self.limit.checked_sub(served).ok_or("concurrent requests exceed the limit")?;
        if refused.iter().any(|cost| cost + given_back <= rest) {
            return Err("a concurrent request is refused below the limit");
        }

        for remaining in (0..rest).rev() {
            let response = send(&[0]).remove(0);
            if response.status != 200 {
                return Err("a later request is refused below the limit");
            }
            if response.header("ratelimit-remaining") != Some(remaining.to_string().as_str()) {
                return Err("a later response has a wrong remaining number");
            }
        }
        if send(&[0])[0].status == 429 { Ok(()) } else { Err("a later request exceeds the limit") }
    }

    /// A quota charges nothing for the answer of a plugin, which rate limits count.
    fn is_free(&self, route: &CrowdRoute) -> bool {
        self.plugin == "quota" && route.plugins.contains_key("request-termination")
    }
}

impl CrowdRoute {
    fn generate(random: &mut Random, chain: &[(&'static str, Instance)], cost: u64) -> Self {
        let chosen = chain.iter().filter(|(name, instance)| passes_any_request(name, instance) && random.chance(0.5));
        let mut plugins: Map<_, _> = chosen.map(|(name, it)| ((*name).to_owned(), it.config.clone())).collect();

        let code = |rest| json!({"access": [format!("ngx.sleep(0.003) {rest}")]});
        let (name, config, status) = match random.below(7) {
            0 | 1 => ("concurrency-limiting", json!({"limit": 1, "queue_size": 20, "queue_timeout": 60_000}), 200),
            2 => ("post-function", code(""), 200),
            3 => ("post-function", code("kong.response.exit(403)"), 403),
            4 => ("request-termination", json!({"status_code": 503}), 503),
            5 => ("request-termination", json!({"status_code": 200}), 200),
            _ => ("pre-function", code(""), 200),
        };
        plugins.insert(name.to_owned(), config);
        Self { plugins, cost, status }
    }
}

/// Returns a plugin and its config. The limit is for a year, and some have one for a day beside it.
fn shared_limit(random: &mut Random, limit: u64) -> (&'static str, Value) {
    let windows = random.pick(&[1, 2]);
    let is_strict = random.chance(0.15);
    let guarantee = if is_strict { "strict" } else { "forecast" };
    let policy = if is_strict { "cluster" } else { random.pick(&["local", "cluster"]) };

    let plugin = random.pick(&["rate-limiting", "rate-limiting-advanced", "service-protection", "quota"]);
    let mut config = match plugin {
        "rate-limiting" => {
            json!({"year": limit, "day": (windows == 2).then_some(limit), "policy": policy, "guarantee": guarantee})
        }
        "quota" => {
            // All routes of a node share the counter of a name.
            let name = format!("n{}", random.next_u64());
            let limits = [
                json!({"name": name, "limit": limit, "period": "year", "mode": if is_strict { "strict" } else { "hard" }}),
                json!({"name": "wide", "limit": 1_000_000_000, "period": "day"}),
            ];
            json!({"limits": limits[..windows], "count_statuses": random.chance(0.3).then_some([200])})
        }
        _ => {
            let limits = [limit, 100];
            let sizes = [YEAR, 86_400];
            let window_type = if is_strict { "fixed" } else { random.pick(&["fixed", "sliding"]) };
            json!({
                "limit": limits[..windows], "window_size": sizes[..windows], "window_type": window_type,
                "strategy": policy, "guarantee": guarantee, "disable_penalty": true,
            })
        }
    };
    config["strict_wait_ms"] = 10_000.into();
    (plugin, config)
}

/// Whether a plugin lets a bare request pass, and changes neither the limit nor who pays.
fn passes_any_request(name: &str, instance: &Instance) -> bool {
    let only_hides =
        |promise: &Promise| matches!(promise, Promise::HidesFromClient(..) | Promise::HidesFromService(..));
    instance.promises.iter().all(only_hides) && !["ai-", "grpc-", "quota"].iter().any(|start| name.starts_with(start))
}
