//! `POST /debug/match`: finds only the routes of many requests. No plugin runs, and nothing is counted or written.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::typed;
use tidegate_base::pace;
use tidegate_entity::Kind;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::plan::RoutePlan;
use tidegate_store::ledger::Ledger;

use crate::answers::route_probes::{ComparedParts, ProbeOutcome, ProbedRoutes, RouteProbe, header_key};
use crate::answers::shared::NamedEntity;
use crate::endpoints::explain::request::ExplainedRequest;
use crate::team::TeamView;

/// Maximum size of the body in bytes, which bounds the memory of the parsed requests.
const BODY_BYTES_MAX: usize = 1 << 20;
/// CPU time after which the answer ends. Regular expressions can take 10 ms for each request.
const CPU_TIME_MAX: Duration = Duration::from_secs(1);
/// Number of requests between two readings of the CPU time, each of which is a system call.
const TIMED_REQUESTS: usize = 32;

const EXAMPLE: &str = r#"{"requests": [{"method": "GET", "host": "example.com", "target": "/a?b=1"}]}"#;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProbeList {
    requests: Vec<RouteProbe>,
}

/// Blocks.
pub(super) fn respond(snapshot: &Snapshot, ledger: &Ledger, team: Option<&TeamView>, body: &Bytes) -> Reply {
    if body.len() > BODY_BYTES_MAX {
        let text = format!("the body has {} bytes: send the requests in parts of up to {BODY_BYTES_MAX}", body.len());
        return reply::message(StatusCode::PAYLOAD_TOO_LARGE, &text);
    }
    let probes = match serde_json::from_slice::<ProbeList>(body) {
        Ok(list) => list.requests,
        Err(error) => return reply::bad_request(&format!("invalid body: {error}: send JSON such as {EXAMPLE}")),
    };

    let compared = (probes.is_empty() && team.is_none()).then(|| compared_parts(ledger));
    typed::ok(ProbedRoutes { compared, ..routes(snapshot, team, probes) })
}

fn routes(snapshot: &Snapshot, team: Option<&TeamView>, probes: Vec<RouteProbe>) -> ProbedRoutes {
    let deadline = pace::thread_cpu_time() + CPU_TIME_MAX;
    let mut answer = ProbedRoutes::default();
    let mut foreign = BTreeMap::new();
    let mut is_foreign =
        |id| *foreign.entry(id).or_insert_with(|| team.is_some_and(|team| !team.has(Kind::ROUTES, id)));
    let mut indexes = BTreeMap::new();
    for probe in probes {
        pace::yield_point();
        // All foreign routes share one outcome, so that the indexes do not distinguish them.
        let (plan, status, hidden) = match find(snapshot, probe) {
            (Some(plan), _) if is_foreign(plan.route_id) => (None, None, true),
            (plan, status) => (plan, status, false),
        };
        let index = indexes.entry((plan.map(|plan| plan.route_id), status, hidden)).or_insert_with(|| {
            let route = plan.map(|it| NamedEntity { id: it.route_id, name: it.route_name.as_deref().map(Into::into) });
            answer.outcomes.push(ProbeOutcome { route, status, hidden });
            answer.outcomes.len() - 1
        });
        answer.data.push(*index);

        if answer.data.len().is_multiple_of(TIMED_REQUESTS) && pace::thread_cpu_time() > deadline {
            break;
        }
    }
    answer
}

/// Returns the route, and the status if the gateway refuses the request before the plugins of that route.
fn find(snapshot: &Snapshot, probe: RouteProbe) -> (Option<&RoutePlan>, Option<u16>) {
    let Some(request) = ExplainedRequest::of_probe(probe) else { return (None, Some(400)) };
    let query = request.route_query();
    let Some(found) = snapshot.find(&query) else { return (None, None) };

    let evasion = snapshot.evaded_route(&query, &found).map(|_| 400);
    (Some(found.plan.as_ref()), evasion.or(found.plan.build_error.as_ref().map(|_| 500)))
}

/// May list too much, because it also finds the name of a field within a string of an expression.
fn compared_parts(ledger: &Ledger) -> ComparedParts {
    let routes: Vec<_> = ledger.read(|catalog| catalog.all(Kind::ROUTES).cloned().collect());
    let mut parts = ComparedParts::default();
    for route in routes {
        pace::yield_point();
        let doc = Value::from(route.doc());
        parts.host |= doc["hosts"].get(0).is_some() || doc["snis"].get(0).is_some();
        parts.headers.extend(doc["headers"].as_object().into_iter().flatten().map(|(name, _)| header_key(name)));

        let expression = doc["expression"].as_str().unwrap_or_default();
        for field in expression.split(|it: char| !it.is_ascii_alphanumeric() && !"._".contains(it)) {
            parts.host |= ["http.host", "tls.sni", "net.protocol", "net.dst.port", "net.port"].contains(&field);
            parts.query |= field.starts_with("http.queries.");
            parts.headers.extend(field.strip_prefix("http.headers.").map(header_key));
        }
    }
    parts
}
