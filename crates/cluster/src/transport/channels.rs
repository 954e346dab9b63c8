//! Assignment of frame kinds to QUIC streams and datagrams, and the tasks that send queued frames.
//!
//! Control frames share one stream and arrive in order. Transactions, gossip and counts use one stream per frame, so
//! the loss of a packet delays only one frame. Urgent counts are sent as datagrams. Their values are totals, so a later
//! datagram makes up for a lost one, and retransmission is unnecessary.

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quinn::SendStream;
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::Frame;
use tidegate_proto::kind::FrameKind;

use crate::transport::connections::PeerLink;
use crate::transport::framing;
use crate::transport::outbox::QueuedFrame;
use crate::transport::state::MeshState;

/// Priorities of the streams. QUIC sends the data of streams with a greater number first.
const SPANS_PRIORITY: i32 = 5;
const GOSSIP_PRIORITY: i32 = 2;
const COUNTS_PRIORITY: i32 = 0;
/// Maximum number of streams with counts that the peer has not acknowledged. Enough for the batches of the shortest
/// period during a round trip of 600 ms, and half of the streams that a peer allows.
const COUNTS_IN_FLIGHT_MAX: usize = 32;

/// Way in which frames of a kind are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameChannel {
    /// On the control stream. If its queue is full, the connection is closed.
    Control,
    /// On the control stream. Dropped if its queue is half full.
    DroppableControl,
    /// On one stream each. Dropped if the queue is full.
    Spans,
    /// On one stream each, one after the other. A newer frame replaces a waiting one.
    Gossip,
    /// As a datagram, or on one stream each. Rejected if the queue is full.
    Counts,
    /// Sent by the handshake, a transfer or a query on its own stream, never through the queues.
    Dedicated,
}

/// Returns the way in which frames of this kind are sent.
pub fn channel_of(kind: FrameKind) -> FrameChannel {
    match kind {
        FrameKind::Heartbeat | FrameKind::Pull | FrameKind::FullSyncRequired | FrameKind::Leave | FrameKind::Busy => {
            FrameChannel::Control
        }
        FrameKind::CountsPull | FrameKind::RightsRequest | FrameKind::RightsGrant => FrameChannel::DroppableControl,
        FrameKind::Spans | FrameKind::TargetHealth | FrameKind::ProbeFailures => FrameChannel::Spans,
        FrameKind::Gossip => FrameChannel::Gossip,
        FrameKind::Counts => FrameChannel::Counts,
        FrameKind::Hello | FrameKind::Fetch | FrameKind::Chunk | FrameKind::Query | FrameKind::Report => {
            FrameChannel::Dedicated
        }
    }
}

/// Encodes and queues a frame. Returns `false` if the queue is full, or if the frame cannot be sent through a queue.
pub fn queue(mesh: &MeshState, link: &PeerLink, frame: &Frame) -> bool {
    match frame.encode(link.version) {
        Ok(bytes) => queue_encoded(mesh, link, frame.kind(), Bytes::from(bytes)),
        Err(error) => {
            tracing::debug!(kind = frame.kind().name(), %error, "cannot encode frame");
            false
        }
    }
}

/// Like `queue`, for a frame that is already encoded in the protocol version of the connection.
pub fn queue_encoded(mesh: &MeshState, link: &PeerLink, kind: FrameKind, bytes: Bytes) -> bool {
    let queued = QueuedFrame { kind, bytes };
    match channel_of(kind) {
        FrameChannel::Spans => link.outbox.spans.push(queued),
        FrameChannel::Gossip => link.outbox.gossip.push(queued),
        FrameChannel::Counts => link.outbox.counts.push(queued),
        FrameChannel::DroppableControl => link.outbox.push_droppable(queued),
        FrameChannel::Dedicated => false,
        FrameChannel::Control => {
            let pushed = link.outbox.control.push(queued);
            if !pushed && !mesh.stop.is_cancelled() {
                mesh.close_for_violation(link, CloseReason::TooSlow, "backlog");
            }
            pushed
        }
    }
}

/// Sends the queued frames. Returns when the queues are finished and the peer has acknowledged all frames, or when the
/// connection breaks.
pub async fn write(mesh: &MeshState, link: &PeerLink, control: SendStream) {
    // Unlike `join!`, this polls only the writer that was woken.
    let writers = FuturesUnordered::from_iter([
        write_control(mesh, link, control).boxed(),
        write_spans(mesh, link).boxed(),
        write_gossip(mesh, link).boxed(),
        write_counts(mesh, link).boxed(),
    ]);
    writers.collect().await
}

async fn write_control(mesh: &MeshState, link: &PeerLink, mut stream: SendStream) {
    while let Some(QueuedFrame { kind, bytes }) = link.outbox.control.next().await {
        let len = bytes.len();
        if framing::write(&mut stream, kind, bytes, &mesh.metrics).await.is_err() {
            return;
        }
        link.outbox.control.release(len);
    }
    if stream.finish().is_ok() {
        let _ = stream.stopped().await;
    }
}

async fn write_spans(mesh: &MeshState, link: &PeerLink) {
    let mut last = None;
    while let Some(frame) = link.outbox.spans.next().await {
        let len = frame.bytes.len();
        let Some(stream) = write_stream(mesh, link, frame, SPANS_PRIORITY).await else { return };
        link.outbox.spans.release(len);
        last = Some(stream);
    }
    if let Some(stream) = last {
        let _ = stream.stopped().await;
    }
}

async fn write_gossip(mesh: &MeshState, link: &PeerLink) {
    while let Some(frame) = link.outbox.gossip.next().await {
        let Some(stream) = write_stream(mesh, link, frame, GOSSIP_PRIORITY).await else { return };
        // Waits for the acknowledgement, so that only one frame is in flight.
        let _ = stream.stopped().await;
    }
}

async fn write_counts(mesh: &MeshState, link: &PeerLink) {
    let mut in_flight = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(len) = in_flight.next() => link.outbox.counts.release(len),
            next = link.outbox.counts.next(), if in_flight.len() < COUNTS_IN_FLIGHT_MAX => {
                let Some(frame) = next else { break };
                let len = frame.bytes.len();
                let Some(stream) = write_stream(mesh, link, frame, COUNTS_PRIORITY).await else { return };
                in_flight.push(async move {
                    let _ = stream.stopped().await;
                    len
                });
            }
        }
    }
    while in_flight.next().await.is_some() {}
}

/// Sends one frame on a new stream.
async fn write_stream(mesh: &MeshState, link: &PeerLink, frame: QueuedFrame, priority: i32) -> Option<SendStream> {
    let len = frame.bytes.len();
    let mut stream = link.connection.open_uni().await.ok()?;
    stream.set_priority(priority).ok()?;
    stream.write_chunk(frame.bytes).await.ok()?;
    stream.finish().ok()?;
    mesh.metrics.count_sent(frame.kind, len);
    Some(stream)
}
