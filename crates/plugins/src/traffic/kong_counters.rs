//! Finds the counters that continue the rows which Kong's `rate-limiting` and `response-ratelimiting` keep in PostgreSQL.
//!
//! Kong names a subject by a bare text. Here an identifier also has the sort of its subject, so a text that can be both a
//! header value and an address continues in both counters.

use std::collections::HashMap;

use serde_json::Value;
use tidegate_counters::counter::{Counters, Period};
use tidegate_entity::catalog::Catalog;
use tidegate_entity::{Doc, Kind};
use tidegate_plugin_kit::limiting::subject::{address_identifier, consumer_identifier, text_identifier};
use uuid::Uuid;

use crate::traffic::rate_limiting::period_limits;
use crate::traffic::response_ratelimiting::unit_identifier;

/// The limits with the policy `cluster`, by the columns `route_id`, `service_id` and `period` of their rows.
#[derive(Default)]
pub struct KongLimits(HashMap<(Uuid, Uuid, String), SharedLimit>);

/// A counter that continues a row.
pub struct ContinuedCounter {
    pub key: u64,
    pub period: Period,
    /// 0 if the instances that share the counter have different limits.
    pub limit: u64,
}

/// What the instances with the same rows have in common.
struct SharedLimit {
    unit: Option<String>,
    period: Period,
    limit: u64,
    counts_ids: bool,
    counts_texts: bool,
}

impl KongLimits {
    pub fn of(kong: &Catalog) -> Self {
        let mut limits = Self::default();
        for plugin in kong.all(Kind::PLUGINS).map(|plugin| Value::Object(plugin.doc())) {
            let config = &plugin["config"];
            match plugin["name"].as_str().filter(|_| config["policy"] == "cluster") {
                Some("rate-limiting") => limits.add(&plugin, None, config),
                Some("response-ratelimiting") => {
                    for (unit, periods) in config["limits"].as_object().into_iter().flatten() {
                        limits.add(&plugin, Some(unit), periods);
                    }
                }
                _ => {}
            }
        }
        limits
    }

    /// Returns the counters for a row; `None` if no limit reads it. `hasher` has the key of the cluster.
    pub fn counters(&self, row: &Doc, hasher: &Counters) -> Option<Vec<ContinuedCounter>> {
        let text = |column: &str| row.get(column)?.as_str();
        let route = text("route_id")?.parse().ok()?;
        let service = text("service_id")?.parse().ok()?;
        let shared = self.0.get(&(route, service, text("period")?.to_owned()))?;

        let subject = text("identifier")?;
        let identifiers = [
            subject.parse().ok().map(address_identifier),
            // Credentials and services have identifiers of the same sort.
            subject.parse().ok().filter(|_| shared.counts_ids).map(consumer_identifier),
            shared.counts_texts.then(|| text_identifier(subject.as_bytes())),
        ];
        let counters = identifiers.into_iter().flatten().map(|identifier| {
            let of_unit = shared.unit.as_ref().map(|unit| unit_identifier(unit, &identifier));
            let subject = hasher.subject(route, service, of_unit.as_deref().unwrap_or(&identifier));
            ContinuedCounter { key: Counters::key(subject, shared.period), period: shared.period, limit: shared.limit }
        });
        Some(counters.collect())
    }

    fn add(&mut self, plugin: &Value, unit: Option<&str>, periods: &Value) {
        let scope =
            |field: &str| plugin[field]["id"].as_str().and_then(|id| Uuid::try_parse(id).ok()).unwrap_or_default();
        let is_text = matches!(plugin["config"]["limit_by"].as_str(), Some("header" | "path"));
        for configured in periods.as_object().map(period_limits).unwrap_or_default() {
            let period = configured.period;
            let limit = configured.max_requests();
            let column = unit.map_or_else(|| period.name().to_owned(), |unit| format!("{unit}_{}", period.name()));
            let new =
                SharedLimit { unit: unit.map(str::to_owned), period, limit, counts_ids: false, counts_texts: false };

            let shared = self.0.entry((scope("route"), scope("service"), column)).or_insert(new);
            shared.counts_ids |= !is_text;
            shared.counts_texts |= is_text;
            if shared.limit != limit {
                shared.limit = 0;
            }
        }
    }
}
