//! `GET /cluster/limits/fullest`: the fullest rate-limit counters of all nodes, each split by region.
//!
//! `GET /cluster/limits` shows the counters of one node, which has names only for the clients that it has served.

use std::collections::BTreeMap;

use serde::Serialize;
use tidegate_cluster::core::view::{Cluster, CounterUsage};
use tidegate_core::order::Order;
use tidegate_limits::counter::{AnyPeriod, Window};
use tidegate_proto::call::messages::{CounterRow, RowName};
use tidegate_proto::call::topics::FULLEST_COUNTERS;

use crate::handles::AdminHandles;
use crate::handles::node_answers::{self, NodeAnswer};
use crate::message::query::QueryArguments;
use crate::message::reply::ReplyResult;
use crate::message::typed::{self, ClusterRows, EntityId};

/// Maximum number of counters in the answer of a node, which then stays below 1 MB.
const COUNTERS_MAX: usize = 1_000;

/// The rows of one counter and window together.
#[derive(Default, Serialize)]
pub(crate) struct FullCounter {
    pub key: String,
    pub limit_by: Option<String>,
    pub identifier: Option<String>,
    pub route: Option<EntityId>,
    pub service: Option<EntityId>,
    pub period: String,
    pub window_end: u64,
    pub strict: bool,
    pub limit: u64,
    pub counted: u64,
    /// `counted` without the credit.
    pub used: u64,
    pub regions: BTreeMap<String, u64>,
    #[serde(skip)]
    credit: u64,
}

/// Returns this node's answer to `FULLEST_COUNTERS`. It has twice as many counters as are asked for, because the nodes
/// rank them a little differently.
pub(crate) fn answer(cluster: &dyn Cluster, size: usize) -> Vec<CounterRow> {
    let row = |usage: CounterUsage<AnyPeriod>| {
        let window = Window::at(usage.period, usage.window_start_s);
        let credit = cluster.counters().map(|counters| counters.credits().in_window(usage.key, window).on_node(None));
        CounterRow {
            key: usage.key,
            period: usage.period.to_string(),
            window_end: window.end_s(),
            limit: usage.limit,
            is_strict: usage.strict,
            own: usage.own,
            counted: if usage.strict { usage.own } else { usage.own + usage.remote },
            credit: credit.unwrap_or_default(),
            name: usage.name.map(|name| RowName {
                limit_by: name.limit_by.to_owned(),
                identifier: name.identifier,
                route: name.route,
                service: name.service,
            }),
        }
    };
    cluster.top_counters_any(size.saturating_mul(2).min(COUNTERS_MAX)).into_iter().map(row).collect()
}

/// Responds with the `size` counters that have used the largest part of their limit.
pub(crate) async fn list(handles: &AdminHandles, query: &QueryArguments) -> ReplyResult {
    let size = query.size()?;
    let own = answer(&*handles.cluster, size);
    let (reports, missing) = node_answers::collect(handles, FULLEST_COUNTERS, size, own).await;
    Ok(typed::ok(ClusterRows { data: fullest(reports).into_iter().take(size).collect(), missing }))
}

fn fullest(reports: Vec<NodeAnswer<Vec<CounterRow>>>) -> Vec<FullCounter> {
    let mut sums = BTreeMap::<(u64, u64), FullCounter>::new();
    for NodeAnswer { region, response, .. } in reports {
        for row in response {
            let sum = sums.entry((row.key, row.window_end)).or_insert_with(|| FullCounter {
                key: format!("{:016x}", row.key),
                period: row.period,
                window_end: row.window_end,
                strict: row.is_strict,
                limit: row.limit,
                ..FullCounter::default()
            });
            if row.own > 0 {
                let in_region = sum.regions.entry(region.clone()).or_default();
                *in_region = in_region.saturating_add(row.own);
            }
            // Neither the sum of the own counts nor the total on a node is too high, so the greatest one is used.
            sum.counted = sum.counted.max(row.counted).max(sum.regions.values().copied().fold(0, u64::saturating_add));
            sum.credit = sum.credit.max(row.credit);
            sum.used = sum.counted.saturating_sub(sum.credit);
            if let Some(name) = row.name.filter(|_| sum.limit_by.is_none()) {
                (sum.limit_by, sum.identifier) = (Some(name.limit_by), Some(name.identifier));
                [sum.route, sum.service] = [name.route, name.service].map(|id| id.map(|id| EntityId { id }));
            }
        }
    }
    let mut sums: Vec<_> = sums.into_values().filter(|sum| sum.counted > 0).collect();
    let part = |sum: &FullCounter| sum.used as f64 / sum.limit.max(1) as f64;
    sums.order_by(|a, b| part(b).total_cmp(&part(a)).then(b.used.cmp(&a.used)));
    sums
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn counters_are_summed_by_region_and_ranked_without_their_credits() {
        let row = |key, own, counted, credit| {
            let period = "minute".to_owned();
            CounterRow { key, period, window_end: 60, limit: 10, is_strict: false, own, counted, credit, name: None }
        };
        let name = RowName { limit_by: "consumer".into(), identifier: "ann".into(), route: None, service: None };
        let report = |region: &str, rows| NodeAnswer { node: String::new(), region: region.into(), response: rows };
        let sums = fullest(vec![
            report("fra", vec![row(1, 0, 3, 0), row(2, 4, 9, 6)]),
            report("syd", vec![CounterRow { name: Some(name), ..row(1, 3, 3, 0) }]),
            report("syd", vec![row(1, 2, 2, 0), row(3, 0, 0, 0)]),
        ]);
        let shown =
            |sum: &FullCounter| ["identifier", "counted", "used", "regions"].map(|name| json!(sum)[name].clone());
        let expected = json!([["ann", 5, 5, { "syd": 5 }], [null, 9, 3, { "fra": 4 }]]);
        assert_eq!(json!(sums.iter().map(shown).collect::<Vec<_>>()), expected);
    }
}
