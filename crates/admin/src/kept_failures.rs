//! The last failed requests that all nodes keep, as far as a caller sees them.

use std::cmp::Reverse;

use tidegate_base::order::Order;
use tidegate_core::traffic::failures::FailureQuery;
use tidegate_core::traffic::requests::{ReportedRequest, RequestFilter};
use tidegate_core::traffic::with_rollout::WithRollout;
use tidegate_proto::call::messages::{NodeEvent, OfRoutes};

use crate::answers::traffic::FailureList;
use crate::caller::Caller;
use crate::handles::AdminHandles;
use crate::handles::node_answers::{self, NodeAnswer, RoutesCall};
use crate::handles::node_queries::{FAILURES, OfClients, ROUTE_FAILURES};
use crate::rollouts::notice;
use crate::team::TeamView;

const OF_TEAM: RoutesCall<OfClients<FailureQuery>, Vec<WithRollout<ReportedRequest>>> = RoutesCall {
    of_routes: ROUTE_FAILURES,
    of_one: FAILURES,
    with_route: |OfClients { query, ip }, route| {
        let filter = RequestFilter { route: Some(route.to_string()), ..query.filter.clone() };
        OfClients { query: FailureQuery { filter, ..query.clone() }, ip: ip.clone() }
    },
    merge: |lists| lists.into_iter().flatten().collect(),
};

/// Returns the failures of all nodes, or of those in one region, as far as the caller sees them.
pub(crate) async fn collect(
    handles: &AdminHandles,
    caller: &Caller,
    mut wanted: OfClients<FailureQuery>,
    wanted_region: Option<&str>,
) -> FailureList {
    let size = wanted.query.size;
    let clients = wanted.range();
    let team = TeamView::of(caller, &handles.ledger);
    let (answers, missing) = if let Some(team) = &team {
        let routes = team.select_routes(wanted.query.filter.route.take().as_deref());
        let request = OfRoutes { routes, query: wanted };
        OF_TEAM.collect(handles, &request, handles.queries.failures_of(&request)).await
    } else {
        let own = handles.queries.failures(&wanted, &|_| true);
        node_answers::collect(handles, FAILURES, wanted, own).await
    };
    let answers = answers.into_iter().filter(|answer| wanted_region.is_none_or(|region| region == answer.region));
    let with_node = |NodeAnswer { node, region, response }: NodeAnswer<Vec<WithRollout<ReportedRequest>>>| {
        response.into_iter().map(move |event| NodeEvent { event, node: node.clone(), region: region.clone() })
    };
    let mut data: Vec<_> = answers.flat_map(with_node).collect();
    data.retain(|failure| clients.is_none_or(|clients| clients.has(failure.event.item.request.client_ip)));
    data.order_by_key(|failure| Reverse(failure.event.item.request.time_ms));
    data.truncate(size);
    for failure in &mut data {
        notice::name_rollout(&mut failure.event.rollout, handles, &caller.identity);
        if let Some(team) = &team {
            team.redact(&mut failure.event.item);
        }
    }
    FailureList { data, missing }
}
