//! Receives the frames of a peer and passes them on as events.
//!
//! Each frame kind is accepted only on the kind of stream that the protocol assigns to it. Streams with a single frame
//! are put into one of two queues, one for `Counts` and one for all other kinds, so that counts never wait for the
//! configuration. The streams of a queue are read one after the other, because transactions have to be applied in
//! order. QUIC's flow control bounds the data that waits meanwhile.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quinn::{ReadExactError, ReadToEndError, RecvStream};
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::{FRAME_LEN_MAX, Frame};
use tidegate_proto::kind::FrameKind;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::transport::channels::FrameChannel;
use crate::transport::channels::channel_of;
use crate::transport::connections::PeerLink;
use crate::transport::events::MeshEvent;
use crate::transport::framing;
use crate::transport::framing::FramingError;
use crate::transport::requests;
use crate::transport::state::MeshState;

/// Maximum time to receive a frame after its first byte.
const FRAME_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum time from the end of the control stream to the end of the connection. Frames in flight arrive meanwhile.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum age in ms of this node's last heartbeat at the peer, as the peer reports it. If it is older, the frames of
/// this node are lost, and the connection is closed. QUIC's idle timeout does not detect this case, because this node
/// still receives packets.
const ECHO_AGE_MAX_MS: u32 = 7000;
/// Maximum number of streams in each of the two queues; as many as a peer can open.
const WAITING_STREAMS_MAX: usize = 64;
/// Length in bytes of the version byte and the kind, with which each frame starts.
const HEAD_LEN: usize = 3;

/// Stream with a single frame, of which only the head was read.
struct FrameStream {
    head: [u8; HEAD_LEN],
    stream: RecvStream,
}

/// Receives frames until the connection is closed, and then those that had arrived before.
pub async fn read(mesh: &Arc<MeshState>, link: &Arc<PeerLink>, control: RecvStream) {
    let finish = |error: FramingError| match error {
        FramingError::Disconnected | FramingError::Reset(_) => {}
        FramingError::Violation(reason @ "unexpected") => {
            mesh.close_for_violation(link, CloseReason::Unexpected, reason)
        }
        FramingError::Violation(reason) => mesh.close_for_violation(link, CloseReason::Malformed, reason),
    };
    let (spans, spans_streams) = mpsc::channel(WAITING_STREAMS_MAX);
    let (counts, counts_streams) = mpsc::channel(WAITING_STREAMS_MAX);
    // Unlike `join!`, this polls only the reader that was woken.
    let mut readers = FuturesUnordered::from_iter([
        read_control(mesh, link, control).boxed(),
        sort_streams(link, spans, counts).boxed(),
        read_streams(mesh, link, spans_streams, FRAME_LEN_MAX).boxed(),
        read_streams(mesh, link, counts_streams, FrameKind::Counts.len_max()).boxed(),
        read_datagrams(mesh, link).boxed(),
        accept_transfers(mesh, link).boxed(),
    ]);
    while let Some(error) = readers.next().await {
        finish(error);
    }
}

async fn read_control(mesh: &MeshState, link: &PeerLink, mut stream: RecvStream) -> FramingError {
    loop {
        let frame = match framing::next(&mut stream, FRAME_LEN_MAX, &mesh.metrics).await {
            Ok(Some(frame)) => frame,
            Ok(None) => {
                if timeout(CLOSE_TIMEOUT, link.connection.closed()).await.is_err() {
                    link.close(CloseReason::Stopping, "peer stopped");
                }
                return FramingError::Disconnected;
            }
            Err(error) => return error,
        };
        if !matches!(channel_of(frame.kind()), FrameChannel::Control | FrameChannel::DroppableControl) {
            return FramingError::Violation("unexpected");
        }
        if reports_silence(&frame) {
            link.close(CloseReason::TooSlow, "peer receives no heartbeats from this node");
            return FramingError::Disconnected;
        }
        if !deliver(mesh, link, frame).await {
            return FramingError::Disconnected;
        }
    }
}

/// Accepts streams with a single frame, reads the kind of the frame, and puts the stream into the queue for this kind.
/// Reading the kinds one after the other keeps the order of the streams.
async fn sort_streams(
    link: &PeerLink,
    spans: mpsc::Sender<FrameStream>,
    counts: mpsc::Sender<FrameStream>,
) -> FramingError {
    loop {
        let Ok(mut stream) = link.connection.accept_uni().await else { return FramingError::Disconnected };
        let mut head = [0; HEAD_LEN];
        match timeout(FRAME_TIMEOUT, stream.read_exact(&mut head)).await {
            Ok(Ok(())) => {}
            Ok(Err(ReadExactError::FinishedEarly(_))) => return FramingError::Violation("short"),
            // The sender cancelled this frame.
            Ok(Err(ReadExactError::ReadError(quinn::ReadError::Reset(_)))) => continue,
            Ok(Err(ReadExactError::ReadError(_))) => return FramingError::Disconnected,
            Err(_) => return FramingError::Violation("slow_frame"),
        }
        let [_, low, high] = head;
        let queue = if u16::from_le_bytes([low, high]) == FrameKind::Counts.number() { &counts } else { &spans };
        // The queue has space for all streams that a peer can open, so this waits at most for a stream that was just
        // finished.
        if queue.send(FrameStream { head, stream }).await.is_err() {
            return FramingError::Disconnected;
        }
    }
}

/// Reads the streams of one queue in order.
async fn read_streams(
    mesh: &MeshState,
    link: &PeerLink,
    mut streams: mpsc::Receiver<FrameStream>,
    len_max: usize,
) -> FramingError {
    while let Some(FrameStream { head, mut stream }) = streams.recv().await {
        let rest = match timeout(FRAME_TIMEOUT, stream.read_to_end(len_max - HEAD_LEN)).await {
            Ok(Ok(rest)) => rest,
            Ok(Err(ReadToEndError::TooLong)) => return FramingError::Violation("too_long"),
            Ok(Err(ReadToEndError::Read(quinn::ReadError::Reset(_)))) => continue,
            Ok(Err(ReadToEndError::Read(_))) => return FramingError::Disconnected,
            Err(_) => return FramingError::Violation("slow_frame"),
        };
        let frame = match framing::decode(&[&head[..], &rest].concat(), &mesh.metrics) {
            Ok(Some(frame)) => frame,
            Ok(None) => continue,
            Err(error) => return error,
        };
        if !matches!(channel_of(frame.kind()), FrameChannel::Spans | FrameChannel::Gossip | FrameChannel::Counts) {
            return FramingError::Violation("unexpected");
        }
        if !deliver(mesh, link, frame).await {
            return FramingError::Disconnected;
        }
    }
    FramingError::Disconnected
}

async fn read_datagrams(mesh: &MeshState, link: &PeerLink) -> FramingError {
    loop {
        let Ok(bytes) = link.connection.read_datagram().await else { return FramingError::Disconnected };
        match framing::decode(&bytes, &mesh.metrics) {
            Ok(Some(frame)) if channel_of(frame.kind()) == FrameChannel::Counts => {
                if !deliver(mesh, link, frame).await {
                    return FramingError::Disconnected;
                }
            }
            Ok(Some(_)) => return FramingError::Violation("unexpected"),
            Ok(None) => {}
            Err(error) => return error,
        }
    }
}

async fn accept_transfers(mesh: &Arc<MeshState>, link: &Arc<PeerLink>) -> FramingError {
    loop {
        // The limit on open streams bounds the number of these tasks.
        let Ok((send, recv)) = link.connection.accept_bi().await else { return FramingError::Disconnected };
        mesh.tasks.spawn(requests::serve(mesh.clone(), link.clone(), send, recv));
    }
}

/// Sends a frame to its receiver. Returns `false` if the receiver no longer exists.
///
/// If the channel is full, this waits and thereby stops reading from the peer. Droppable control frames are dropped
/// instead, because waiting would delay the heartbeats behind them.
async fn deliver(mesh: &MeshState, link: &PeerLink, frame: Frame) -> bool {
    let channel = channel_of(frame.kind());
    let event = MeshEvent::Frame { peer: link.hello.node_id.clone(), frame };
    match channel {
        // Without the task that exchanges counts, the frame is dropped, and the connection stays open.
        FrameChannel::Counts => mesh.events.limits.send(event).await.is_ok() || !mesh.events.cluster.is_closed(),
        FrameChannel::DroppableControl => {
            mesh.events.limits.try_send(event).is_ok() || !mesh.events.cluster.is_closed()
        }
        FrameChannel::Control | FrameChannel::Spans | FrameChannel::Gossip | FrameChannel::Dedicated => {
            mesh.events.cluster.send(event).await.is_ok()
        }
    }
}

/// Whether the peer reports that it has not received a heartbeat from this node for too long.
fn reports_silence(frame: &Frame) -> bool {
    matches!(frame, Frame::Heartbeat(heartbeat) if heartbeat.echo_ms > 0 && heartbeat.echo_age_ms > ECHO_AGE_MAX_MS)
}
