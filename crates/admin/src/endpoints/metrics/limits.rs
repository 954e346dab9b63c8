//! Metrics `tidegate_limits_*`: decisions of rate limits, and the exchange of counts between nodes.
//!
//! There are no labels for consumers or addresses, because each value would create another time series. `GET
//! /cluster/limits` shows individual counters.

use crate::endpoints::limits::LimitMode;
use crate::endpoints::metrics::page::MetricsPage;
use tidegate_cluster::core::view::LimitStats;
use tidegate_limits::places::PlaceStats;
use tidegate_limits::rights::StrictStatus;

pub(crate) fn render(page: &mut MetricsPage, stats: &LimitStats, mode: &LimitMode) {
    decisions(page, stats);
    counters(page, stats);
    exchange(page, stats);
    page.family("tidegate_limits_degraded", "gauge", "Whether the counts of some member are missing or out of date.");
    page.sample("tidegate_limits_degraded", "", u64::from(mode.is_degraded()));
}

/// Adds the metrics of the plugin `concurrency-limiting`.
pub(crate) fn in_progress(page: &mut MetricsPage, stats: PlaceStats) {
    gauge(page, "tidegate_limits_in_progress", "Requests on this node that count for a concurrency limit.", stats.held);
    gauge(page, "tidegate_limits_queued", "Requests that wait because a concurrency limit is reached.", stats.waiting);
    let help = "Requests that a concurrency limit refused, at once or after waiting.";
    total(page, "tidegate_limits_refused_concurrency_total", help, stats.refused);
}

/// Adds the metric of the plugin `ai-rate-limiting-advanced`.
pub(crate) fn reservations(page: &mut MetricsPage, count: u64) {
    gauge(page, "tidegate_limits_reservations", "Requests on this node that hold a part of a token budget.", count);
}

fn decisions(page: &mut MetricsPage, stats: &LimitStats) {
    page.family("tidegate_limits_decisions_total", "counter", "Requests that rate limits admitted or refused.");
    page.sample("tidegate_limits_decisions_total", "result=\"admitted\"", stats.admitted);
    page.sample("tidegate_limits_decisions_total", "result=\"refused\"", stats.refused);
    total(
        page,
        "tidegate_limits_refused_by_forecast_total",
        "Requests refused only because of the forecast of other nodes' requests.",
        stats.refused_by_forecast,
    );
    total(
        page,
        "tidegate_limits_refused_strict_total",
        "Requests refused because this node had no right left for a strict limit.",
        stats.strict_refused,
    );
}

fn counters(page: &mut MetricsPage, stats: &LimitStats) {
    gauge(page, "tidegate_limits_counters", "Counters in memory, one per limited subject and period.", stats.counters);
    gauge(page, "tidegate_limits_tracked", "Counters that are exchanged with peers.", stats.tracked);
    total(
        page,
        "tidegate_limits_withheld",
        "Times that a counter was not sent to peers because its count was too small.",
        stats.withheld,
    );
    total(page, "tidegate_limits_evicted_total", "Counters removed to make room for others.", stats.evicted);
    total(
        page,
        "tidegate_limits_sketched_total",
        "Requests decided by the count sketch because no counter was free.",
        stats.sketched,
    );
}

/// The size of the exchanged counts is in `tidegate_cluster_frame_bytes_total`.
fn exchange(page: &mut MetricsPage, stats: &LimitStats) {
    page.family("tidegate_limits_entries_total", "counter", "Counter values exchanged with peers.");
    page.sample("tidegate_limits_entries_total", "direction=\"sent\"", stats.entries_sent);
    page.sample("tidegate_limits_entries_total", "direction=\"received\"", stats.entries_received);
    for (name, help, count) in [
        (
            "tidegate_limits_over_budget_total",
            "Times that counter values waited because the byte budget was used up.",
            stats.over_budget,
        ),
        (
            "tidegate_limits_foreign_windows_total",
            "Received counter values dropped because their window is not current.",
            stats.foreign_windows,
        ),
    ] {
        total(page, name, help, count);
    }
    page.family(
        "tidegate_limits_overshoot_total",
        "counter",
        "Requests admitted above a limit, known after all nodes reported their counts.",
    );
    page.sample("tidegate_limits_overshoot_total", "", stats.overshoot);
    let help = "Windows in which more requests were admitted than the limit.";
    total(page, "tidegate_limits_overshoot_windows_total", help, stats.overshoot_windows);
    gauge(
        page,
        "tidegate_limits_stale_peers",
        "Peers without a connection that do not count as dead.",
        stats.disconnected_peers.into(),
    );
    page.family(
        "tidegate_limits_clock_offset_seconds",
        "gauge",
        "Correction of this node's clock for the start of windows.",
    );
    page.sample("tidegate_limits_clock_offset_seconds", "", stats.offset_ms as f64 / 1000.0);
    strict(page, stats);
}

fn strict(page: &mut MetricsPage, stats: &LimitStats) {
    page.family("tidegate_limits_rights_total", "counter", "Rights of strict limits transferred between nodes.");
    page.sample("tidegate_limits_rights_total", "direction=\"given\"", stats.rights_given);
    page.sample("tidegate_limits_rights_total", "direction=\"taken\"", stats.rights_received);
    let help = "Share of each strict limit that this node holds at the start of a window, 0 to 1.";
    page.family("tidegate_limits_strict_share", "gauge", help);
    page.sample("tidegate_limits_strict_share", "", stats.strict_share);
    let help = "1 for the current state of strict limits on this node, 0 for the others.";
    page.family("tidegate_limits_strict_standing", "gauge", help);
    for name in StrictStatus::NAMES {
        let labels = format!("standing=\"{name}\"");
        page.sample("tidegate_limits_strict_standing", &labels, u64::from(name == stats.strict_status));
    }
}

fn total(page: &mut MetricsPage, name: &str, help: &str, count: u64) {
    page.family(name, "counter", help);
    page.sample(name, "", count);
}

fn gauge(page: &mut MetricsPage, name: &str, help: &str, value: u64) {
    page.family(name, "gauge", help);
    page.sample(name, "", value);
}
