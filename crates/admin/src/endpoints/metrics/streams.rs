//! Metrics of TCP, TLS and UDP streams that need no plugin.

use std::sync::atomic::Ordering::Relaxed;

use crate::endpoints::metrics::page::MetricsPage;
use tidegate_core::traffic::streams::StreamTraffic;

pub(super) fn render(page: &mut MetricsPage, streams: &StreamTraffic) {
    page.family("tidegate_streams_open", "gauge", "Open TCP connections, with and without TLS, and UDP sessions.");
    for (protocol, sessions) in streams.by_protocol() {
        page.sample("tidegate_streams_open", &format!("protocol=\"{protocol}\""), sessions.open.load(Relaxed));
    }
    page.family("tidegate_streams_total", "counter", "Streams that were opened, whether or not they were forwarded.");
    for (protocol, sessions) in streams.by_protocol() {
        page.sample("tidegate_streams_total", &format!("protocol=\"{protocol}\""), sessions.total.load(Relaxed));
    }
    page.family("tidegate_stream_bytes_total", "counter", "Bytes of streams forwarded from and to clients.");
    for (protocol, sessions) in streams.by_protocol() {
        for (direction, bytes) in [("ingress", &sessions.received_bytes), ("egress", &sessions.sent_bytes)] {
            let labels = format!("protocol=\"{protocol}\",direction=\"{direction}\"");
            page.sample("tidegate_stream_bytes_total", &labels, bytes.load(Relaxed));
        }
    }
    let help = "UDP sessions that were ended for new ones, because the maximum number was open.";
    page.family("tidegate_udp_sessions_evicted_total", "counter", help);
    page.sample("tidegate_udp_sessions_evicted_total", "", streams.evicted_sessions.load(Relaxed));
    let help = "Datagrams that were too long, found a full queue, or found no room for a new session.";
    page.family("tidegate_udp_datagrams_dropped_total", "counter", help);
    page.sample("tidegate_udp_datagrams_dropped_total", "", streams.dropped_datagrams.load(Relaxed));
}
