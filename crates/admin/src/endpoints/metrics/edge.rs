//! Metrics of the limits for client connections of the proxy, and of repeated requests.

use std::sync::atomic::Ordering::Relaxed;

use crate::endpoints::metrics::page::MetricsPage;
use tidegate_core::traffic::Traffic;

pub(super) fn render(page: &mut MetricsPage, traffic: &Traffic) {
    page.family(
        "tidegate_client_connections_closed_total",
        "counter",
        "Client connections closed by a limit: idle ones for new connections, or expensive ones to free memory or \
         connections to upstreams.",
    );
    for (reason, counter) in [
        ("connections", &traffic.closed_idle),
        ("memory", &traffic.closed_for_memory),
        ("upstreams", &traffic.closed_for_upstreams),
        ("fields", &traffic.closed_for_fields),
    ] {
        let labels = format!("limit=\"{reason}\"");
        page.sample("tidegate_client_connections_closed_total", &labels, counter.load(Relaxed));
    }
    page.family(
        "tidegate_http2_streams_refused_total",
        "counter",
        "HTTP/2 streams refused because their connection held too much memory.",
    );
    page.sample("tidegate_http2_streams_refused_total", "", traffic.refused_streams.load(Relaxed));
    page.family(
        "tidegate_upstream_retries_total",
        "counter",
        "Failed requests to services that were repeated, or not because too many requests to the service were.",
    );
    for (result, counter) in [("sent", &traffic.retries), ("refused", &traffic.refused_retries)] {
        let labels = format!("result=\"{result}\"");
        page.sample("tidegate_upstream_retries_total", &labels, counter.load(Relaxed));
    }
    // This metric is always 0. It is kept because dashboards and alerts may refer to it.
    let help = "Always 0: connections are not handed over, because all requests take one path.";
    page.family("tidegate_proxy_handovers_total", "counter", help);
    for reason in ["head", "version", "upgrade", "expect", "trailers", "body", "plugin"] {
        page.sample("tidegate_proxy_handovers_total", &format!("reason=\"{reason}\""), 0);
    }
}
