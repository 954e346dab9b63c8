//! `GET /cluster/limits/shadow`: the clients that limits in shadow mode, and validations that only notify, would have
//! refused, over all nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, ReplyResult};
use tidegate_admin_http::typed;
use tidegate_base::clock::unix_ms;
use tidegate_base::order::Order;
use tidegate_cluster::core::view::Cluster;
use tidegate_counters::counter::{ShadowEntry, ShadowedSubject};
use tidegate_proto::call::messages::{DetailedShadowRow, ShadowRow};
use tidegate_proto::call::topics::DETAILED_SHADOW;
use uuid::Uuid;

use crate::answers::counters::ShadowedClient;
use crate::answers::shared::{ClusterRows, EntityId};
use crate::endpoints::usage::user_names;
use crate::handles::AdminHandles;
use crate::handles::node_answers::{self, NodeAnswer};

/// Returns this node's answer to `DETAILED_SHADOW`.
pub(super) fn answer(cluster: &dyn Cluster) -> Vec<DetailedShadowRow> {
    let row = |(ShadowedSubject { plugin, subject, name, requests, first_ms, last_ms }, operation): ShadowEntry| {
        let limit_by = name.limit_by.to_owned();
        let identifier = name.identifier;
        let mut row =
            DetailedShadowRow::from(ShadowRow { plugin, subject, limit_by, identifier, requests, first_ms, last_ms });
        (row.operation, row.reason) = operation.map(|it| (it.name.to_string(), it.reason.to_string())).unzip();
        row
    };
    cluster.counters().into_iter().flat_map(|counters| counters.shadow().entries(unix_ms())).map(row).collect()
}

/// Responds with the `size` subjects that would have been refused most often. `plugin`: id of the only instance to show.
pub(crate) async fn list(handles: &AdminHandles, query: &QueryArguments) -> ReplyResult {
    let size = query.size()?;
    let Ok(plugin) = query.first("plugin").map(str::parse::<Uuid>).transpose() else {
        return Ok(reply::bad_request("plugin must be the id of a plugin, as GET /plugins shows it"));
    };
    let (answers, missing) = node_answers::collect(handles, DETAILED_SHADOW, (), answer(&*handles.cluster)).await;
    let mut sums = BTreeMap::<(Uuid, u64), ShadowedClient>::new();
    for NodeAnswer { region, response: rows, .. } in answers {
        let selected = rows.into_iter().filter(|detailed| plugin.is_none_or(|id| id == detailed.row.plugin));
        for DetailedShadowRow { row, operation, reason, .. } in selected {
            let sum = sums.entry((row.plugin, row.subject)).or_insert_with(|| ShadowedClient {
                plugin: EntityId { id: row.plugin },
                limit_by: row.limit_by,
                identifier: row.identifier,
                user: None,
                operation,
                reason: None,
                requests: 0,
                regions: BTreeMap::new(),
                first_at: u64::MAX,
                last_at: 0,
            });
            if row.last_ms / 1000 >= sum.last_at {
                sum.reason = reason;
            }
            (sum.first_at, sum.last_at) = (sum.first_at.min(row.first_ms / 1000), sum.last_at.max(row.last_ms / 1000));
            for count in [&mut sum.requests, sum.regions.entry(region.clone()).or_default()] {
                *count = count.saturating_add(row.requests);
            }
        }
    }
    let mut data: Vec<_> = sums.into_values().collect();
    data.order_by_key(|sum| Reverse(sum.requests));
    data.truncate(size);
    user_names::fill(handles, &mut data, |row| (Some(row.identifier.as_str()), &mut row.user)).await;
    Ok(typed::ok(ClusterRows { data, missing }))
}
