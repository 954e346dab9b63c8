//! The law of conditions: a skipped plugin is like an absent one, and any other like one without a condition.
//!
//! One plugin of a chain gets a condition whose value the test chooses for each request. The request also goes to a route
//! that has no condition, and that has the plugin or lacks it. So no evaluator takes part in the verdict.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::chains::promises::{Instance, Promise};

pub const LAW: &str = "a skipped plugin is like an absent one";
/// The header with the value of a pending condition. Neither the service nor a cache of shareable responses reads it.
pub const SWITCH: &str = "X-Runs";

/// Conditions that the route decides, each with the share of the requests for which it is true.
const SETTLED: &[(&str, f64)] =
    &[("!service.name.endsWith('.test')", 0.0), ("service.name != 'other' || http.method == 'GET'", 1.0)];
/// As `SETTLED`, for conditions that each request decides.
const PENDING: &[(&str, f64)] = &[
    ("http.headers.x_runs == 'true'", 0.5),
    ("!('false' in http.headers_list.x_runs) && route.tags == null", 0.5),
    ("default(http.headers.x_runs == 'true' || http.headers.absent.contains('a'), false)", 0.5),
    ("!cidr('127.0.0.0/8').containsIP(net.src.ip)", 0.0),
];

#[derive(Debug, Serialize, Deserialize)]
pub struct Condition {
    /// The position of the plugin.
    pub at: usize,
    text: String,
    /// Whether the plugin runs, for each request of the chain.
    pub values: Vec<bool>,
}

impl Condition {
    pub fn generate(random: &mut Random, plugins: &[(&str, Instance)], requests: usize) -> Self {
        let at = random.below(plugins.len());
        // Transcoding waits for each plugin that may judge the body, even if that plugin is then skipped.
        let has = |prefix| plugins.iter().any(|(name, _)| name.starts_with(prefix));
        let shows_delay = match plugins[at].0 {
            "post-function" | "request-transformer-advanced" => true,
            // The plugins for language models run before it. They accept the JSON, but not the converted call.
            "request-termination" => has("ai-"),
            _ => false,
        };
        let is_settled = (shows_delay && has("grpc-")) || random.chance(0.3);
        let (text, share) = random.pick(if is_settled { SETTLED } else { PENDING });
        let mut values = Vec::from_iter((0..requests).map(|_| random.chance(share)));

        // Another limit counts all requests, so all must be compared with the same route.
        let is_limit = |instance: &Instance| instance.promises.iter().any(|it| matches!(it, Promise::Admits(_)));
        if plugins.iter().enumerate().any(|(position, (_, instance))| position != at && is_limit(instance)) {
            values = vec![values[0]; requests];
        }
        Self { at, text: text.to_owned(), values }
    }

    /// Copies the plugin from a service to its route, with the condition. The wider instance must then never run.
    pub fn attach(&self, service: &mut Value) {
        let mut plugin = service["plugins"][self.at].clone();
        plugin["condition"] = self.text.as_str().into();
        // No route can have this plugin.
        if plugin["name"] == "service-protection" {
            service["plugins"][self.at] = plugin;
        } else {
            service["routes"][0]["plugins"] = json!([plugin]);
        }
    }
}
