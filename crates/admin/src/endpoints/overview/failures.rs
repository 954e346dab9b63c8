//! `GET /cluster/failures`: the last failed requests that the nodes keep for each route, with their causes.

use std::cmp::Reverse;

use tidegate_base::order::Order;
use tidegate_core::traffic::failures::FailureQuery;
use tidegate_core::traffic::requests::{ReportedRequest, RequestFilter};
use tidegate_core::traffic::with_rollout::WithRollout;
use tidegate_proto::call::messages::NodeEvent;

use crate::answers::traffic::FailureList;
use crate::caller::Caller;
use crate::endpoints::tail;
use crate::handles::AdminHandles;
use crate::handles::node_answers::{self, NodeAnswer};
use crate::handles::node_queries::FAILURES;
use crate::message::query::QueryArguments;
use crate::message::reply::ReplyResult;
use crate::message::typed;
use crate::rollouts::notice;

/// Responds with the newest `size` failures. Takes `request_id`, and the filters of `GET /cluster/tail` except `sample`.
pub(crate) async fn list(handles: &AdminHandles, caller: &Caller, query: &QueryArguments) -> ReplyResult {
    let filter = match tail::filter(query) {
        Ok(filter) => RequestFilter { sample: None, ..filter },
        Err(invalid) => return Ok(invalid.reply()),
    };
    let size = query.size()?;
    let wanted_region = query.first("region");
    let query = FailureQuery { filter, request_id: query.first("request_id").map(str::to_owned), size };
    let own = handles.queries.traffic.failures().find_with_rollouts(&query);
    let (answers, missing) = node_answers::collect(handles, FAILURES, query, own).await;
    let answers = answers.into_iter().filter(|answer| wanted_region.is_none_or(|region| region == answer.region));
    let with_node = |NodeAnswer { node, region, response }: NodeAnswer<Vec<WithRollout<ReportedRequest>>>| {
        response.into_iter().map(move |event| NodeEvent { event, node: node.clone(), region: region.clone() })
    };
    let mut data: Vec<_> = answers.flat_map(with_node).collect();
    data.order_by_key(|failure| Reverse(failure.event.item.request.time_ms));
    data.truncate(size);
    for failure in &mut data {
        notice::name_rollout(&mut failure.event.rollout, handles, &caller.identity);
    }
    Ok(typed::ok(FailureList { data, missing }))
}
