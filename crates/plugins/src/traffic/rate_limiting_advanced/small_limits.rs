//! Warns of a sliding limit that is so small that it refuses a steady client far below it.
//!
//! A counter has two counts and no times, so it takes the requests of the previous window as evenly spread. That costs a
//! steady client up to one request in each window. Rounding in the client's favour would let a limit of 1 admit two
//! requests in a row, and the times of requests fit neither into a counter nor into the totals that nodes exchange.

use serde::Deserialize;
use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::ConfigReview;

use crate::traffic::rate_limiting_advanced::config::AdvancedConfig;
use crate::traffic::rate_limiting_advanced::declaration::{ADVANCED, SERVICE_PROTECTION};

/// The limits of which one request is more than a tenth.
const SMALL_LIMITS: std::ops::Range<u64> = 1..10;

#[derive(Debug)]
pub(crate) struct SmallLimitReview;

impl ConfigReview for SmallLimitReview {
    fn warnings(&self, _: &str, _: &Doc) -> Vec<String> {
        Vec::new()
    }

    fn advice(&self, plugin: &str, config: &Doc) -> Option<String> {
        if ![ADVANCED.name, SERVICE_PROTECTION.name].contains(&plugin) {
            return None;
        }
        let is_shadow = config.get("shadow").is_some_and(|shadow| shadow == true);
        let config = AdvancedConfig::deserialize(config).ok()?;
        // A shadow refuses nobody, and a limit on failures is no rate that a client plans to use up.
        if is_shadow || config.count_statuses.is_some() {
            return None;
        }

        let mut limits = config.limits().ok()?.into_iter();
        let small = limits.find(|limit| limit.period.is_sliding() && SMALL_LIMITS.contains(&limit.max_requests()))?;
        Some(format!(
            "{plugin}: a sliding limit of {} in {} s can refuse a client that stays below it; \
             set window_type to fixed, which serves such a client",
            small.max_requests(),
            small.period.length_s()
        ))
    }
}
