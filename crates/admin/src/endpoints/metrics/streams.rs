//! Metrics of TCP, TLS and UDP streams that need no plugin.

use std::sync::atomic::Ordering::Relaxed;

use tidegate_core::traffic::streams::StreamTraffic;

use crate::endpoints::metrics::page::MetricsPage;

pub(super) fn render(page: &mut MetricsPage, streams: &StreamTraffic) {
    page.gauge("tidegate_streams_open", "Open TCP connections, with and without TLS, and UDP sessions.");
    page.by("protocol", streams.by_protocol().map(|(protocol, sessions)| (protocol, sessions.open.load(Relaxed))));
    page.counter("tidegate_streams_total", "Streams that were opened, whether or not they were forwarded.");
    page.by("protocol", streams.by_protocol().map(|(protocol, sessions)| (protocol, sessions.total.load(Relaxed))));
    page.counter("tidegate_stream_bytes_total", "Bytes of streams forwarded from and to clients.");
    for (protocol, sessions) in streams.by_protocol() {
        for (direction, bytes) in [("ingress", &sessions.received_bytes), ("egress", &sessions.sent_bytes)] {
            let labels = format!("protocol=\"{protocol}\",direction=\"{direction}\"");
            page.sample(&labels, bytes.load(Relaxed));
        }
    }
    let help = "UDP sessions that were ended for new ones, because the maximum number was open.";
    page.counter("tidegate_udp_sessions_evicted_total", help).value(streams.evicted_sessions.load(Relaxed));
    let help = "Datagrams that were too long, found a full queue, or found no room for a new session.";
    page.counter("tidegate_udp_datagrams_dropped_total", help).value(streams.dropped_datagrams.load(Relaxed));
}
