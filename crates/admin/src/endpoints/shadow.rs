//! `GET /cluster/limits/shadow`: the clients that limits in shadow mode would have refused, over all nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidegate_cluster::core::view::Cluster;
use tidegate_core::clock::unix_ms;
use tidegate_limits::counter::ShadowedSubject;
use tidegate_proto::call::messages::ShadowRow;
use tidegate_proto::call::topics::SHADOW;
use uuid::Uuid;

use crate::handles::AdminHandles;
use crate::handles::node_answers::{self, NodeAnswer};
use crate::message::query::QueryArguments;
use crate::message::reply::{self, Reply};

/// The rows of one subject and instance together, with their requests by region.
struct ShadowSum {
    total: ShadowRow,
    regions: BTreeMap<String, u64>,
}

/// Returns this node's answer to `SHADOW`.
pub(super) fn answer(cluster: &dyn Cluster) -> Vec<ShadowRow> {
    let row = |ShadowedSubject { plugin, subject, name, requests, first_ms, last_ms }| {
        let (limit_by, identifier) = (name.limit_by.to_owned(), name.identifier);
        ShadowRow { plugin, subject, limit_by, identifier, requests, first_ms, last_ms }
    };
    cluster.counters().into_iter().flat_map(|counters| counters.shadow().subjects(unix_ms())).map(row).collect()
}

/// Responds with the `size` subjects that would have been refused most often. `plugin`: id of the only instance to show.
pub(crate) async fn list(handles: &AdminHandles, query: &QueryArguments) -> Reply {
    let size = match query.size() {
        Ok(size) => size,
        Err(rejection) => return reply::rejected(&rejection),
    };
    let Ok(plugin) = query.first("plugin").map(str::parse::<Uuid>).transpose() else {
        return reply::bad_request("plugin must be the id of a plugin, as GET /plugins shows it");
    };
    let (answers, missing) = node_answers::collect(handles, SHADOW, (), answer(&*handles.cluster)).await;
    let mut sums = BTreeMap::<(Uuid, u64), ShadowSum>::new();
    for NodeAnswer { region, response: rows, .. } in answers {
        for row in rows.into_iter().filter(|row| plugin.is_none_or(|id| id == row.plugin)) {
            let ShadowRow { requests, first_ms, last_ms, .. } = row;
            let ShadowSum { total, regions } = sums
                .entry((row.plugin, row.subject))
                .or_insert_with(|| ShadowSum { total: ShadowRow { requests: 0, ..row }, regions: BTreeMap::new() });
            (total.first_ms, total.last_ms) = (total.first_ms.min(first_ms), total.last_ms.max(last_ms));
            for sum in [&mut total.requests, regions.entry(region.clone()).or_default()] {
                *sum = sum.saturating_add(requests);
            }
        }
    }
    let mut sums: Vec<ShadowSum> = sums.into_values().collect();
    sums.sort_by_key(|sum| Reverse(sum.total.requests));
    let rows: Vec<Value> = sums.iter().take(size).map(to_json).collect();
    reply::ok(&json!({ "data": rows, "missing": missing }))
}

fn to_json(ShadowSum { total, regions }: &ShadowSum) -> Value {
    json!({
        "plugin": { "id": total.plugin },
        "limit_by": total.limit_by,
        "identifier": total.identifier,
        "requests": total.requests,
        "regions": regions,
        "first_at": total.first_ms / 1000,
        "last_at": total.last_ms / 1000,
    })
}
