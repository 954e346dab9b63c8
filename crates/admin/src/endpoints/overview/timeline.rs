//! `GET /cluster/traffic/timeline`: the course of the traffic with its statuses and latencies, over all nodes.
//!
//! Unlike those of `GET /cluster/traffic`, the answers of the nodes do not grow with the number of routes.

use std::num::NonZeroU64;

use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::ReplyResult;
use tidegate_admin_http::typed;
use tidegate_base::clock::unix_s;
use tidegate_core::traffic::Traffic;
use tidegate_core::traffic::history::{Timeline, TimelineStep};
use tidegate_proto::call::messages::{OfRoutes, TrafficQuery};
use tidegate_proto::call::{Call, topics};

use crate::answers::timeline::{LatencyBucket, NodeRequests, StatusCounts, TimelineReport};
use crate::caller::Caller;
use crate::endpoints::traffic;
use crate::handles::AdminHandles;
use crate::handles::node_answers::{self, NodeAnswer, RoutesCall};
use crate::team::TeamView;

/// Maximum number of steps. Nodes derive the length of a step from it, so it is part of the protocol.
const STEPS_MAX: u64 = 180;

pub(crate) const TIMELINE: Call<TrafficQuery, Timeline> = topics::timeline();
pub(crate) const ROUTE_TIMELINE: Call<OfRoutes<TrafficQuery>, Timeline> = topics::route_timeline();

const OF_TEAM: RoutesCall<TrafficQuery, Timeline> = RoutesCall {
    of_routes: ROUTE_TIMELINE,
    of_one: TIMELINE,
    with_route: |query, route| TrafficQuery { route: Some(route), ..*query },
    merge: |timelines| {
        let mut sum = Timeline::default();
        timelines.iter().for_each(|timeline| sum.merge(timeline));
        sum
    },
};

/// Returns this node's answer to `TIMELINE`.
pub(crate) fn answer(traffic: &Traffic, query: TrafficQuery) -> Timeline {
    traffic.history.timeline(unix_s().unsigned_abs(), query.window_s, step_s(query), query.route)
}

/// Returns this node's answer to `ROUTE_TIMELINE`.
pub(crate) fn answer_for_routes(traffic: &Traffic, OfRoutes { routes, query }: &OfRoutes<TrafficQuery>) -> Timeline {
    let has_route = |id| routes.contains(&id) && query.route.is_none_or(|wanted| wanted == id);
    traffic.history.timeline_of_routes(unix_s().unsigned_abs(), query.window_s, step_s(*query), &has_route)
}

/// Responds with the traffic of the last `window` seconds. `route` and `region` select a part of it.
pub(crate) async fn show(handles: &AdminHandles, caller: &Caller, query: &QueryArguments) -> ReplyResult {
    let selection = match traffic::selection(handles, caller, query) {
        Ok(selection) => selection,
        Err(refusal) => return Ok(*refusal),
    };
    let end = unix_s().unsigned_abs();
    let traffic = &handles.queries.traffic;
    let (mut reports, missing) = match TeamView::of(caller, &handles.ledger) {
        Some(team) if selection.route.is_none() => {
            let request = OfRoutes { routes: team.routes(), query: selection };
            OF_TEAM.collect(handles, &request, answer_for_routes(traffic, &request)).await
        }
        Some(_) | None => node_answers::collect(handles, TIMELINE, selection, answer(traffic, selection)).await,
    };
    let mut sum = Timeline::default();
    sum.steps.resize(selection.window_s.div_ceil(step_s(selection).get()) as usize, TimelineStep::default());
    reports.retain(|report| query.first("region").is_none_or(|region| region == report.region));
    let mut nodes = Vec::new();
    reports.retain(|report| report.response.steps.len() == sum.steps.len());
    for NodeAnswer { node, region, response: timeline } in reports {
        sum.merge(&timeline);
        nodes.push(NodeRequests { node, region, requests: timeline.total()[0] });
    }
    let bucket = |(below_ms, requests)| LatencyBucket { below_ms, requests };
    Ok(typed::ok(TimelineReport {
        window_s: selection.window_s,
        recorded_s: sum.recorded_s.min(selection.window_s),
        step_s: step_s(selection).get(),
        end,
        total: counts(sum.total()),
        p50_ms: sum.durations.percentile(0.5),
        p99_ms: sum.durations.percentile(0.99),
        steps: sum.steps.into_iter().map(counts).collect(),
        statuses: sum.statuses,
        latencies: sum.durations.histogram().into_iter().map(bucket).collect(),
        nodes,
        missing,
    }))
}

fn step_s(query: TrafficQuery) -> NonZeroU64 {
    NonZeroU64::new(query.window_s.div_ceil(STEPS_MAX)).unwrap_or(NonZeroU64::MIN)
}

fn counts([requests, client_errors, server_errors, refused]: TimelineStep) -> StatusCounts {
    StatusCounts { requests, client_errors, server_errors, refused }
}
