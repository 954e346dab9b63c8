//! The plugins of each workload.

use clap::ValueEnum;
use serde_json::{Value, json};

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum CustomerWorkload {
    /// The same as the reference, which shows the error of the ratios
    KeyAuth,
    /// rate-limiting with minute=6000
    Minute,
    /// The same with guarantee=strict
    Strict,
    /// quota for a month and a minute, and metering
    Quota,
}

impl CustomerWorkload {
    pub fn plugins(self) -> Vec<Value> {
        let key_auth = json!({"name": "key-auth"});
        let mut limit = json!({"name": "rate-limiting", "config": {"minute": 6000, "policy": "cluster"}});
        match self {
            Self::KeyAuth => vec![key_auth],
            Self::Minute => vec![key_auth, limit],
            Self::Strict => {
                limit["config"]["guarantee"] = json!("strict");
                vec![key_auth, limit]
            }
            Self::Quota => {
                let limits = json!([{"limit": 10_000_000, "period": "month"}, {"limit": 6000, "period": "minute"}]);
                vec![key_auth, json!({"name": "quota", "config": {"limits": limits}}), json!({"name": "metering"})]
            }
        }
    }
}
