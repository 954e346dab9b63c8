//! `GET /cluster/traffic`: requests, errors and durations by route and region, over all nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply, ReplyResult};
use tidegate_admin_http::time;
use tidegate_admin_http::typed;
use tidegate_base::clock::unix_s;
use tidegate_core::traffic::history::{RouteTraffic, SECONDS_MAX};
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_proto::call::messages::{NodeTraffic, TrafficQuery};
use uuid::Uuid;

use crate::answers::shared::NamedEntity;
use crate::answers::traffic::{RegionRow, RouteRow, TrafficFigures, TrafficReport};
use crate::caller::Caller;
use crate::handles::node_queries::TRAFFIC;
use crate::handles::{AdminHandles, node_answers};
use crate::team::TeamView;

/// Default length of the period in seconds.
const WINDOW_S: u64 = 60;

/// The traffic of a route, in total and by region.
#[derive(Default)]
struct RouteSum {
    total: RouteTraffic,
    regions: BTreeMap<String, RouteTraffic>,
}

/// Returns the number by which a route is ranked, the greatest first.
type Rank = fn(&RouteTraffic) -> f64;

/// The values of the argument `sort`; the first is the default.
const ORDERS: [(&str, Rank); 4] = [
    ("requests", |traffic| traffic.requests as f64),
    ("errors", |traffic| traffic.server_errors as f64),
    ("p50", |traffic| traffic.durations.percentile(0.5).unwrap_or_default()),
    ("p99", |traffic| traffic.durations.percentile(0.99).unwrap_or_default()),
];

/// Responds with the traffic of the last `window` seconds, at most 900. `route`: id or name of the only route to show;
/// `region`: the only region to count; `sort`: one of `ORDERS`; `size`: maximum number of routes.
pub(crate) async fn show(handles: &AdminHandles, caller: &Caller, query: &QueryArguments) -> ReplyResult {
    let selection = match selection(handles, caller, query) {
        Ok(selection) => selection,
        Err(refusal) => return Ok(*refusal),
    };
    let size = query.size()?;
    let Some((_, rank)) = ORDERS.iter().find(|(name, _)| query.first("sort").is_none_or(|sort| sort == *name)) else {
        return Ok(reply::bad_request("sort must be requests, errors, p50 or p99"));
    };
    let window_s = selection.window_s;
    let region = query.first("region");
    let (answers, missing) =
        node_answers::collect(handles, TRAFFIC, selection, handles.queries.routes(selection)).await;
    let parts = answers.into_iter().map(|answer| answer.response);
    let parts = parts.filter(|part| region.is_none_or(|region| region == part.region));
    let mut sums: Vec<_> = sums(parts).into_iter().collect();
    if let Some(team) = TeamView::of(caller, &handles.ledger) {
        sums.retain(|(route, _)| route.is_some_and(|id| team.has(Kind::ROUTES, id)));
    }
    // The bits of floats that are not negative have the same order as their values.
    sums.sort_by_cached_key(|(route, sum)| (Reverse((rank(&sum.total).to_bits(), sum.total.requests)), *route));
    let of_region = |(region, traffic)| RegionRow { figures: figures(&traffic, window_s), region };
    let rows = sums.into_iter().take(size).map(|(route, sum)| RouteRow {
        figures: figures(&sum.total, window_s),
        route: route.map(|id| NamedEntity { id, name: name(handles, id) }),
        regions: sum.regions.into_iter().map(of_region).collect(),
    });
    Ok(typed::ok(TrafficReport { window_s, data: rows.collect(), missing }))
}

/// Reads the arguments `window` and `route`. A route outside the scope of the caller is not found.
pub(super) fn selection(
    handles: &AdminHandles,
    caller: &Caller,
    query: &QueryArguments,
) -> Result<TrafficQuery, Box<Reply>> {
    let window_s = query.first("window").map_or(Some(WINDOW_S), |text| time::count(text, time::SECOND));
    let window_s = window_s.filter(|window_s| (1..=SECONDS_MAX).contains(window_s)).ok_or_else(|| {
        let given = query.first("window").unwrap_or_default();
        let text = format!("window must be from 1 to {SECONDS_MAX} seconds, such as 30 or 5m, not '{given}'");
        Box::new(reply::bad_request(&text))
    })?;
    let find = |key| match TeamView::of(caller, &handles.ledger) {
        Some(team) => team.select_routes(Some(key)).pop_first(),
        None => route_id(handles, key),
    };
    let route = query.first("route").map(|key| find(key).ok_or_else(|| Box::new(reply::not_found())));
    Ok(TrafficQuery { window_s, route: route.transpose()? })
}

fn sums(parts: impl Iterator<Item = NodeTraffic<Vec<RouteTraffic>>>) -> BTreeMap<Option<Uuid>, RouteSum> {
    let mut sums = BTreeMap::<_, RouteSum>::new();
    for NodeTraffic { region, routes } in parts {
        for traffic in routes {
            let sum = sums.entry(traffic.route).or_default();
            sum.total.merge(&traffic);
            sum.regions.entry(region.clone()).or_default().merge(&traffic);
        }
    }
    sums
}

fn figures(traffic: &RouteTraffic, window_s: u64) -> TrafficFigures {
    let rate = |count: u64| (count as f64 / window_s as f64 * 100.0).round() / 100.0;
    TrafficFigures {
        requests: traffic.requests,
        client_errors: traffic.client_errors,
        server_errors: traffic.server_errors,
        requests_per_s: rate(traffic.requests),
        client_errors_per_s: rate(traffic.client_errors),
        server_errors_per_s: rate(traffic.server_errors),
        p50_ms: traffic.durations.percentile(0.5),
        p95_ms: traffic.durations.percentile(0.95),
        p99_ms: traffic.durations.percentile(0.99),
    }
}

/// Returns the id of a route, given its id or name.
fn route_id(handles: &AdminHandles, key: &str) -> Option<Uuid> {
    if let Ok(id) = key.parse() {
        return Some(id);
    }
    handles.ledger.read(|catalog| Some(Draft::new(catalog, unix_s()).by_key(Kind::ROUTES, "name", key)?.id()))
}

/// Returns the name of a route; `None` if it has none or was deleted.
fn name(handles: &AdminHandles, id: Uuid) -> Option<String> {
    let route = handles.ledger.read(|catalog| Draft::new(catalog, unix_s()).get(Kind::ROUTES, id))?;
    Some(route.doc().get("name")?.as_str()?.to_owned())
}
