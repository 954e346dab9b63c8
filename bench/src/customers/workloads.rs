//! The workloads of the part `cost`: their plugins, and their bounds on CPU time.

use clap::ValueEnum;
use serde_json::{Value, json};

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum CustomerWorkload {
    KeyAuth,
    Minute,
    Second,
    Sliding,
    Strict,
    Quota,
    Roaming,
}

impl CustomerWorkload {
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    pub fn plugins(self) -> Vec<Value> {
        let key_auth = json!({"name": "key-auth"});
        match self {
            Self::KeyAuth => vec![key_auth],
            Self::Minute | Self::Roaming => vec![key_auth, rate_limiting(json!({"minute": 6000}))],
            Self::Second => vec![key_auth, rate_limiting(json!({"second": 200}))],
            Self::Strict => vec![key_auth, rate_limiting(json!({"minute": 6000, "guarantee": "strict"}))],
            Self::Sliding => {
                let config = json!({"limit": [6000], "window_size": [60], "strategy": "cluster"});
                vec![key_auth, json!({"name": "rate-limiting-advanced", "config": config})]
            }
            Self::Quota => {
                let limits = json!([{"limit": 10_000_000, "period": "month"}, {"limit": 6000, "period": "minute"}]);
                vec![key_auth, json!({"name": "quota", "config": {"limits": limits}}), json!({"name": "metering"})]
            }
        }
    }

    /// Returns the maximum ratio of the CPU time to that of key-auth alone, if a cluster of this size has one.
    pub fn ratio_max(self, nodes: usize) -> Option<f64> {
        let (limit_max, quota_max) = match nodes {
            3 => (1.2, 1.35),
            12 => (1.35, 1.6),
            _ => return None,
        };
        match self {
            Self::Minute | Self::Second | Self::Sliding => Some(limit_max),
            Self::Quota => Some(quota_max),
            Self::KeyAuth | Self::Strict | Self::Roaming => None,
        }
    }
}

/// Returns the plugin `rate-limiting` with `config` and the policy `cluster`.
pub fn rate_limiting(mut config: Value) -> Value {
    config["policy"] = json!("cluster");
    json!({"name": "rate-limiting", "config": config})
}
