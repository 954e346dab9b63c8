//! `GET /cluster/limits/shadow`: the clients that limits in shadow mode would have refused, over all nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_core::clock::unix_ms;
use uuid::Uuid;

use crate::handles::node_queries::Topic;
use crate::handles::{AdminHandles, node_answers};
use crate::message::query::QueryArguments;
use crate::message::reply::{self, Reply};
use tidegate_limits::counter::{Counters, ShadowedSubject};

/// Number of subjects in one part of an answer, which is at most 1 MB.
const PART_LEN: usize = 250;

/// The requests of one subject that one instance would have refused on one node.
#[derive(Serialize, Deserialize)]
struct ShadowRow {
    plugin: Uuid,
    subject: u64,
    limit_by: String,
    identifier: String,
    requests: u64,
    first_ms: u64,
    last_ms: u64,
}

/// The rows of one subject and instance together, with their requests by region.
struct ShadowSum {
    total: ShadowRow,
    regions: BTreeMap<String, u64>,
}

/// Returns the parts of this node's answer to `Topic::Shadow`.
pub fn answer(counters: &Counters) -> Vec<Value> {
    let row = |ShadowedSubject { plugin, subject, name, requests, first_ms, last_ms }| {
        let (limit_by, identifier) = (name.limit_by.to_owned(), name.identifier);
        ShadowRow { plugin, subject, limit_by, identifier, requests, first_ms, last_ms }
    };
    let rows: Vec<ShadowRow> = counters.shadow().subjects(unix_ms()).into_iter().map(row).collect();
    rows.chunks(PART_LEN).map(|part| json!(part)).collect()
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
    let mut answers = node_answers::collect(handles, Topic::Shadow, &Value::Null).await;
    let view = handles.cluster.view();
    let own = handles.cluster.counters().map(|counters| answer(counters)).unwrap_or_default();
    answers.parts.extend(own.into_iter().map(|part| (view.me.clone(), part)));
    let mut sums = BTreeMap::<(Uuid, u64), ShadowSum>::new();
    for (node, part) in answers.parts {
        let region = view.nodes.iter().find(|member| member.node_id == node).map_or(&node, |member| &member.region);
        let rows = serde_json::from_value::<Vec<ShadowRow>>(part).unwrap_or_default();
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
    reply::ok(&json!({ "data": rows, "missing": answers.missing }))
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
