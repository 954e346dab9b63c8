//! `GET /cluster/traffic/timeline`: the course of the traffic with its statuses and latencies, over all nodes.
//!
//! Unlike those of `GET /cluster/traffic`, the answers of the nodes do not grow with the number of routes.

use std::num::NonZeroU64;

use tidegate_base::clock::unix_s;
use tidegate_core::traffic::Traffic;
use tidegate_core::traffic::history::{Timeline, TimelineStep};
use tidegate_proto::call::messages::TrafficQuery;
use tidegate_proto::call::{Call, topics};

use crate::answers::timeline::{LatencyBucket, NodeRequests, StatusCounts, TimelineReport};
use crate::endpoints::traffic;
use crate::handles::AdminHandles;
use crate::handles::node_answers::{self, NodeAnswer};
use crate::message::query::QueryArguments;
use crate::message::reply::ReplyResult;
use crate::message::typed;

/// Maximum number of steps. Nodes derive the length of a step from it, so it is part of the protocol.
const STEPS_MAX: u64 = 180;

pub(crate) const TIMELINE: Call<TrafficQuery, Timeline> = topics::timeline();

/// Returns this node's answer to `TIMELINE`.
pub(crate) fn answer(traffic: &Traffic, query: TrafficQuery) -> Timeline {
    traffic.history.timeline(unix_s().unsigned_abs(), query.window_s, step_s(query), query.route)
}

/// Responds with the traffic of the last `window` seconds. `route` and `region` select a part of it.
pub(crate) async fn show(handles: &AdminHandles, query: &QueryArguments) -> ReplyResult {
    let selection = match traffic::selection(handles, query) {
        Ok(selection) => selection,
        Err(refusal) => return Ok(*refusal),
    };
    let end = unix_s().unsigned_abs();
    let own = answer(&handles.queries.traffic, selection);
    let mut sum = Timeline::default();
    sum.steps.resize(own.steps.len(), TimelineStep::default());
    let (mut reports, missing) = node_answers::collect(handles, TIMELINE, selection, own).await;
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
