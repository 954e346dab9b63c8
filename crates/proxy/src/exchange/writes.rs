//! Outdates the stored responses for a written URL, where no cache sees the write succeed: on a route without one, and if
//! no response arrives.

use std::time::Duration;

use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::stand_in::StandIn;
use tidegate_core::plugin::tools::response_cache::written_paths::written_paths;
use tidegate_core::router::RouteQuery;
use tidegate_snapshot::compiled::MatchedRoute;
use tidegate_snapshot::plan::RoutePlan;

use crate::exchange::record::ExchangeRecord;
use crate::exchange::request_view::host_name;
use crate::exchange::routing::route_query;

/// Pauses in seconds between the invalidations after an unanswered write. The service may commit it at any time, and a
/// read before that stores the old state again. Together they last as long as the default `read_timeout`.
const REPEAT_PAUSES_S: [u64; 6] = [1, 2, 4, 8, 15, 30];

/// After a successful write, outdates its URL and those that the response names.
#[inline(never)]
pub(super) fn outdate_after_response(record: &ExchangeRecord, head: &ResponseHead) {
    if !may_write(record) || !(head.status.is_success() || head.status.is_redirection()) {
        return;
    }
    let host = host_name(&record.head);
    for path in written_paths(&host, record.path(), head.fields()) {
        let Some(found) = reading_route(record, &path) else { continue };
        // A cache that has run for this exchange outdates the responses of its route itself.
        let is_outdated = is_own(record, found.plan) && record.plugins.stand_in().is_some();
        if !is_outdated && let Some(cache) = following_cache(found.plan) {
            cache.note_write(&host, &path);
        }
    }
}

/// Outdates the URL of a write that the service may execute, although the exchange has ended without its response.
#[inline(never)]
pub(super) fn outdate_if_unanswered(record: &ExchangeRecord) {
    if !may_write(record) || !record.cause.is_unanswered() {
        return;
    }
    let Some(found) = reading_route(record, record.path()) else { return };
    let Some(cache) = following_cache(found.plan) else { return };
    if is_own(record, found.plan) && !cache.is_write(&record.head.method) {
        return;
    }
    let host = host_name(&record.head);
    cache.note_write(&host, record.path());

    let snapshot = record.plugins.snapshot().clone();
    let matched = found.found;
    let path = record.path().to_vec();
    record.facts.connection.worker.detached_fills.follow_write(async move {
        let Some(cache) = snapshot.plan(&matched).and_then(following_cache) else { return };
        for pause_s in REPEAT_PAUSES_S {
            tokio::time::sleep(Duration::from_secs(pause_s)).await;
            cache.note_write(&host, &path);
        }
    });
}

fn may_write(record: &ExchangeRecord) -> bool {
    !record.head.method.is_safe() && !record.facts.is_grpc
}

/// Returns the route that this client's GET for a path takes.
fn reading_route<'r>(record: &'r ExchangeRecord, path: &[u8]) -> Option<MatchedRoute<'r>> {
    record.plugins.snapshot().find(&RouteQuery { method: "GET", path, ..route_query(record) })
}

fn is_own(record: &ExchangeRecord, plan: &RoutePlan) -> bool {
    record.plugins.plan().is_some_and(|own| own.route_id == plan.route_id)
}

fn following_cache(plan: &RoutePlan) -> Option<&dyn StandIn> {
    plan.chain.stand_ins().find(|cache| cache.follows_writes())
}
