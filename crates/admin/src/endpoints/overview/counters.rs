//! `GET /cluster/limits/fullest`: the fullest rate-limit counters of all nodes, each split by region.
//!
//! `GET /cluster/limits` shows the counters of one node.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, ReplyResult};
use tidegate_admin_http::typed;
use tidegate_base::clock::unix_ms;
use tidegate_base::order::Order;
use tidegate_cluster::core::view::Cluster;
use tidegate_limits::counter::strict::StrictCounters;
use tidegate_limits::counter::{AnyPeriod, Consistency, Counters, Window};
use tidegate_limits::report::CounterSummary;
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{CounterRow, RowName};
use tidegate_proto::call::topics::FULLEST_COUNTERS;
use tokio::task::JoinError;
use uuid::Uuid;

use crate::answers::counters::FullCounter;
use crate::answers::shared::{ClusterRows, EntityId};
use crate::answers::word::Word;
use crate::background::VIEWS;
use crate::endpoints::overview::ranking::{self, RANKED_MAX};
use crate::endpoints::usage::current_limits::{self, CurrentLimit};
use crate::endpoints::usage::user_names;
use crate::handles::AdminHandles;
use crate::handles::node_answers::{self, NodeAnswer};

/// Maximum number of counters in the answer of a node, which then stays below 1 MB.
const COUNTERS_MAX: usize = 1_000;

/// Returns this node's answer to `FULLEST_COUNTERS`. It has twice as many counters as are asked for, because the nodes
/// rank them a little differently.
pub(crate) async fn answer(cluster: Arc<dyn Cluster>, size: usize) -> Result<Vec<CounterRow>, CallError> {
    fullest_rows(cluster, size.saturating_mul(2).min(COUNTERS_MAX)).await.map_err(|_| CallError::Lost)
}

async fn fullest_rows(cluster: Arc<dyn Cluster>, max: usize) -> Result<Vec<CounterRow>, JoinError> {
    VIEWS.run(move || rows(&*cluster, &ranking::most_used(&*cluster, max))).await
}

pub(crate) fn rows(cluster: &dyn Cluster, usages: &[CounterSummary<AnyPeriod>]) -> Vec<CounterRow> {
    let me = cluster.view().me;
    let row = |usage: &CounterSummary<AnyPeriod>| {
        let window = Window::at(usage.period, usage.window_start_s);
        let credit = cluster.counters().map(|it| it.credits().in_window(usage.key, window).on_node(Some(&me)));
        // `remote` of a strict counter are rights. Its twin has the requests of all nodes, also of those that have ended.
        let twin = Counters::subject_of(StrictCounters::twin_of(usage.key), usage.period);
        let of_twin = |it: &Arc<Counters>| it.window_counts(twin, Consistency::Cluster, usage.period, unix_ms());
        let of_all = || cluster.counters().map(of_twin).filter(|it| it.window == window).map_or(0, |it| it.current);
        CounterRow {
            key: usage.key,
            period: usage.period.to_string(),
            window_end: window.end_s(),
            limit: usage.limit,
            is_strict: usage.strict,
            own: usage.own,
            counted: if usage.strict { usage.own.max(of_all()) } else { usage.own + usage.remote },
            credit: credit.unwrap_or_default(),
            name: usage.name.clone().map(|name| RowName {
                limit_by: name.limit_by.to_owned(),
                identifier: name.identifier,
                route: name.route,
                service: name.service,
            }),
        }
    };
    usages.iter().map(row).collect()
}

/// Whether a counter is less full than the limit of its last request says, so that others may be fuller.
pub(crate) fn is_overrated(row: &CounterRow, limits: &HashMap<u64, CurrentLimit>) -> bool {
    limits.get(&row.key).is_none_or(|current| current.limit > row.limit)
}

/// Responds with the `size` counters that have used the largest part of their limit.
pub(crate) async fn list(handles: &AdminHandles, query: &QueryArguments) -> ReplyResult {
    Ok(of_cluster(handles, query.size()?).await.map_or_else(|panic| reply::unexpected(&panic), typed::ok))
}

async fn of_cluster(handles: &AdminHandles, size: usize) -> Result<ClusterRows<FullCounter>, JoinError> {
    let mut asked = size;
    loop {
        let own = fullest_rows(Arc::clone(&handles.cluster), 2 * asked).await?;
        let (reports, missing) = node_answers::collect(handles, FULLEST_COUNTERS, asked, own).await;
        let of_task = handles.clone();
        if let Some(mut data) = VIEWS.run(move || merged(&of_task, reports, size, asked)).await? {
            user_names::fill(handles, &mut data, |row| (row.identifier.as_deref(), &mut row.user)).await;
            return Ok(ClusterRows { data, missing });
        }
        asked = RANKED_MAX / 2;
    }
}

/// Returns the `size` fullest counters in the answers to a call for `asked` ones. `None`: the limits of so many counters
/// have changed that the nodes must be asked for more.
fn merged(
    handles: &AdminHandles,
    reports: Vec<NodeAnswer<Vec<CounterRow>>>,
    size: usize,
    asked: usize,
) -> Option<Vec<FullCounter>> {
    let mut distinct = Vec::from_iter(reports.iter().flat_map(|report| report.response.clone()));
    distinct.order_by_key(|row| (row.key, row.name.is_none(), Reverse(row.own)));
    distinct.dedup_by_key(|row| row.key);
    let limits = current_limits::find(handles, &distinct);

    let hides_others = |rows: &[CounterRow]| {
        rows.len() >= 2 * asked && rows.iter().filter(|row| !is_overrated(row, &limits)).count() < size
    };
    let suffices = asked > size || !reports.iter().any(|report| hides_others(&report.response));
    suffices.then(|| fullest(reports, &limits).into_iter().take(size).collect())
}

fn fullest(reports: Vec<NodeAnswer<Vec<CounterRow>>>, limits: &HashMap<u64, CurrentLimit>) -> Vec<FullCounter> {
    let mut sums = BTreeMap::<(u64, u64), FullCounter>::new();
    for NodeAnswer { region, response, .. } in reports {
        for row in response {
            let Some(CurrentLimit { key, limit, policy, is_shadow, name }) = limits.get(&row.key) else { continue };
            let reference = |id: fn(&RowName) -> Option<Uuid>| name.as_ref().and_then(id).map(|id| EntityId { id });
            let sum = sums.entry((*key, row.window_end)).or_insert_with(|| FullCounter {
                key: format!("{key:016x}"),
                limit_by: name.as_ref().map(|name| name.limit_by.clone()),
                identifier: name.as_ref().map(|name| name.identifier.clone()),
                route: reference(|name| name.route),
                service: reference(|name| name.service),
                period: row.period,
                window_end: row.window_end,
                strict: *policy == Some(Consistency::Strict),
                policy: policy.map(Word::Known),
                shadow: *is_shadow,
                limit: *limit,
                ..FullCounter::default()
            });
            if *policy == Some(Consistency::Local) {
                let used = row.own.saturating_sub(row.credit);
                if (used, row.own) > (sum.used, sum.counted) {
                    sum.used = used;
                    sum.counted = row.own;
                    sum.credit = row.credit;
                    sum.regions = [(region.clone(), row.own)].into();
                }
                continue;
            }
            if row.own > 0 {
                let in_region = sum.regions.entry(region.clone()).or_default();
                *in_region = in_region.saturating_add(row.own);
            }
            // Neither the sum of the own counts nor the total on a node is too high, so the greatest one is used.
            sum.counted = sum.counted.max(row.counted).max(sum.regions.values().copied().fold(0, u64::saturating_add));
            sum.credit = sum.credit.max(row.credit);
            sum.used = sum.counted.saturating_sub(sum.credit);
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
        let named = CounterRow { name: Some(name), ..row(1, 3, 3, 0) };
        let limits = [&named, &row(2, 0, 0, 0), &row(3, 0, 0, 0)].map(|row| (row.key, CurrentLimit::reported(row)));
        let reports = vec![
            report("fra", vec![row(1, 0, 3, 0), row(2, 4, 9, 6)]),
            report("syd", vec![named]),
            report("syd", vec![row(1, 2, 2, 0), row(3, 0, 0, 0), row(4, 9, 9, 0)]),
        ];
        let sums = fullest(reports, &limits.into());
        let shown =
            |sum: &FullCounter| ["identifier", "counted", "used", "regions"].map(|name| json!(sum)[name].clone());
        let expected = json!([["ann", 5, 5, { "syd": 5 }], [null, 9, 3, { "fra": 4 }]]);
        assert_eq!(json!(sums.iter().map(shown).collect::<Vec<_>>()), expected);
    }
}
