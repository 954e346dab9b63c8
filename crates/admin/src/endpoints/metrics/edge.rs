//! Metrics of the limits for client connections of the proxy, and of its requests to services.

use std::sync::atomic::Ordering::Relaxed;

use tidegate_core::traffic::Traffic;

use crate::endpoints::metrics::page::MetricsPage;

pub(super) fn render(page: &mut MetricsPage, traffic: &Traffic) {
    let help = "Client connections closed by a limit: idle ones for new connections, or expensive ones to free memory \
        or connections to upstreams.";
    page.counter("tidegate_client_connections_closed_total", help);
    let closed = [
        ("connections", &traffic.closed_idle),
        ("memory", &traffic.closed_for_memory),
        ("upstreams", &traffic.closed_for_upstreams),
        ("fields", &traffic.closed_for_fields),
    ];
    page.by("limit", closed.map(|(limit, counter)| (limit, counter.load(Relaxed))));
    let help = "Requests that got 503 at a limit of the node, because their service had the most waiting requests, or \
        their client used most while CPU time was scarce.";
    page.counter("tidegate_requests_shed_total", help);
    let shed = traffic.shed();
    let shed = [
        ("connections", &shed.connections),
        ("memory", &shed.memory),
        ("upstreams", &shed.upstreams),
        ("disk", &shed.disk),
        ("cpu", &shed.cpu),
    ];
    page.by("limit", shed.map(|(limit, counter)| (limit, counter.load(Relaxed))));
    let help = "Bodies that were to be buffered, but whose rest was streamed for lack of room.";
    page.counter("tidegate_bodies_unbuffered_total", help);
    let bodies = traffic.unbuffered();
    page.by("direction", [("request", bodies.requests.load(Relaxed)), ("response", bodies.responses.load(Relaxed))]);
    let help = "Request bodies that a validator which only notifies has let pass unchecked, for lack of memory.";
    page.counter("tidegate_bodies_unchecked_total", help).value(bodies.unchecked.load(Relaxed));
    let help = "Time for which request bodies have waited for the disk, because no memory was free for them.";
    page.counter("tidegate_bodies_disk_wait_seconds_total", help).value(bodies.disk_wait_us.load(Relaxed) as f64 / 1e6);
    let help = "Requests and streams that a block has refused, by what the block names.";
    page.counter("tidegate_requests_blocked_total", help);
    let blocked = traffic.blocked();
    let blocked = [("ip", &blocked.ip), ("consumer", &blocked.consumer), ("user", &blocked.user)];
    page.by("by", blocked.map(|(by, counter)| (by, counter.load(Relaxed))));
    let help = "HTTP/2 streams refused because their connection held too much memory.";
    page.counter("tidegate_http2_streams_refused_total", help).value(traffic.refused_streams.load(Relaxed));
    let help = "Failed requests to services that were repeated, or not because too many requests to the service were.";
    page.counter("tidegate_upstream_retries_total", help);
    page.by("result", [("sent", traffic.retries.load(Relaxed)), ("refused", traffic.refused_retries.load(Relaxed))]);
    let waits = traffic.connection_waits();
    let help = "Requests to services that found an open connection, or waited for a new one. Each try counts.";
    page.counter("tidegate_upstream_requests_total", help);
    page.by("connection", [("ready", waits.ready.load(Relaxed)), ("waited", waits.waited.load(Relaxed))]);
    let help = "Connections to far services that were opened in advance.";
    page.counter("tidegate_upstream_spare_connections_total", help).value(waits.spares.load(Relaxed));
    // This metric is always 0. It is kept because dashboards and alerts may refer to it.
    let help = "Always 0: connections are not handed over, because all requests take one path.";
    page.counter("tidegate_proxy_handovers_total", help);
    let reasons = ["head", "version", "upgrade", "expect", "trailers", "body", "plugin"];
    page.by("reason", reasons.map(|reason| (reason, 0)));
}
