//! `GET /cluster/failures`: the last failed requests that the nodes keep for each route, with their causes.

use std::cmp::Reverse;

use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::ReplyResult;
use tidegate_admin_http::typed;
use tidegate_base::order::Order;
use tidegate_core::traffic::failures::FailureQuery;
use tidegate_core::traffic::requests::{ReportedRequest, RequestFilter};
use tidegate_core::traffic::with_rollout::WithRollout;
use tidegate_proto::call::messages::{NodeEvent, OfRoutes};

use crate::answers::traffic::FailureList;
use crate::caller::Caller;
use crate::endpoints::tail;
use crate::handles::AdminHandles;
use crate::handles::node_answers::{self, NodeAnswer, RoutesCall};
use crate::handles::node_queries::{FAILURES, ROUTE_FAILURES};
use crate::rollouts::notice;
use crate::team::TeamView;

const OF_TEAM: RoutesCall<FailureQuery, Vec<WithRollout<ReportedRequest>>> = RoutesCall {
    of_routes: ROUTE_FAILURES,
    of_one: FAILURES,
    with_route: |query, route| {
        let filter = RequestFilter { route: Some(route.to_string()), ..query.filter.clone() };
        FailureQuery { filter, ..query.clone() }
    },
    merge: |lists| lists.into_iter().flatten().collect(),
};

/// Responds with the newest `size` failures. Takes `request_id`, and the filters of `GET /cluster/tail` except `sample`.
pub(crate) async fn list(handles: &AdminHandles, caller: &Caller, query: &QueryArguments) -> ReplyResult {
    let filter = match tail::filter(handles, caller, query) {
        Ok(filter) => RequestFilter { sample: None, ..filter },
        Err(refusal) => return Ok(refusal),
    };
    let size = query.size()?;
    let wanted_region = query.first("region");
    let mut query = FailureQuery { filter, request_id: query.first("request_id").map(str::to_owned), size };
    let team = TeamView::of(caller, &handles.ledger);
    let (answers, missing) = if let Some(team) = &team {
        let routes = team.select_routes(query.filter.route.take().as_deref());
        let request = OfRoutes { routes, query };
        OF_TEAM.collect(handles, &request, handles.queries.failures_of(&request)).await
    } else {
        let own = handles.queries.traffic.failures().find_of_routes(&query, &|_| true);
        node_answers::collect(handles, FAILURES, query, own).await
    };
    let answers = answers.into_iter().filter(|answer| wanted_region.is_none_or(|region| region == answer.region));
    let with_node = |NodeAnswer { node, region, response }: NodeAnswer<Vec<WithRollout<ReportedRequest>>>| {
        response.into_iter().map(move |event| NodeEvent { event, node: node.clone(), region: region.clone() })
    };
    let mut data: Vec<_> = answers.flat_map(with_node).collect();
    data.order_by_key(|failure| Reverse(failure.event.item.request.time_ms));
    data.truncate(size);
    for failure in &mut data {
        notice::name_rollout(&mut failure.event.rollout, handles, &caller.identity);
        if let Some(team) = &team {
            team.redact(&mut failure.event.item);
        }
    }
    Ok(typed::ok(FailureList { data, missing }))
}
