//! Transfers of the full configuration. The requesting node opens a stream and sends one `Fetch`; the other node, the
//! donor, answers with `Chunk` frames.
//!
//! A donor rejects requests with `Busy` while it serves the maximum number of transfers. Otherwise the first node that
//! runs after an outage could be overloaded, because all others request the configuration from it. Chunks have the
//! lowest priority on the connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quinn::SendStream;
use tidegate_base::pace;
use tidegate_proto::VersionVector;
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::{Busy, Chunk, FRAME_LEN_MAX, Fetch, Frame, Records};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::core::replica_storage::ReplicaStorage;
use crate::transport::connections::PeerLink;
use crate::transport::events::MeshEvent;
use crate::transport::framing;
use crate::transport::framing::FramingError;
use crate::transport::state::MeshState;

/// Length of the records in a chunk before compression, in bytes.
const CHUNK_LEN: usize = 256 << 10;
/// Maximum number of received chunks that wait to be processed.
const WAITING_CHUNKS_MAX: usize = 2;
/// zstd level; the lowest, because speed matters more than size.
const COMPRESSION_LEVEL: i32 = 1;
/// Priority of streams with chunks, lower than that of all other streams.
const PRIORITY: i32 = -10;
/// Time in ms after which a rejected peer may send the next `Fetch`.
const RETRY_AFTER_MS: u32 = 500;
/// Maximum time to receive the request, and to send or receive one chunk. A slow peer does not block a transfer permit
/// for longer.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// (kind, id) of the last record sent; `None` before the first.
type RecordCursor = Option<(String, [u8; 16])>;

/// Requests the configuration from the peer of `link`. The returned receiver gets the chunks in order. It closes after
/// the last one, or earlier if the peer is busy or the connection breaks.
pub fn fetch(mesh: &Arc<MeshState>, link: Arc<PeerLink>, fetch: Fetch) -> mpsc::Receiver<Chunk> {
    let (chunks, receiver) = mpsc::channel(WAITING_CHUNKS_MAX);
    let mesh = mesh.clone();
    mesh.tasks.clone().spawn(async move {
        let received = tokio::select! {
            received = receive_chunks(&mesh, &link, fetch, &chunks) => received,
            () = chunks.closed() => Ok(()),
        };
        match received {
            Ok(()) | Err(FramingError::Disconnected | FramingError::Reset(_)) => {}
            Err(FramingError::Violation(reason)) => mesh.close_for_violation(&link, CloseReason::Malformed, reason),
        }
    });
    receiver
}

/// Answers a request for the configuration.
pub async fn answer(mesh: &Arc<MeshState>, link: &PeerLink, fetch: Fetch, mut send: SendStream) {
    let sent = match mesh.transfer_permits.clone().try_acquire_owned() {
        Ok(_permit) => send_chunks(mesh, link, fetch.after, &mut send).await,
        Err(_) => send_busy(mesh, link, &mut send).await,
    };
    if sent.is_ok() {
        let _ = send.finish();
    }
}

async fn receive_chunks(
    mesh: &MeshState,
    link: &PeerLink,
    fetch: Fetch,
    chunks: &mpsc::Sender<Chunk>,
) -> Result<(), FramingError> {
    let (mut send, mut recv) = link.connection.open_bi().await.map_err(|_| FramingError::Disconnected)?;
    write(mesh, link, &mut send, &Frame::Fetch(fetch)).await?;
    send.finish().map_err(|_| FramingError::Disconnected)?;
    loop {
        let next = timeout(STEP_TIMEOUT, framing::next(&mut recv, FRAME_LEN_MAX, &mesh.metrics)).await;
        match next.map_err(|_| FramingError::Disconnected)?? {
            Some(Frame::Chunk(chunk)) => {
                let last = chunk.last;
                if chunks.send(chunk).await.is_err() || last {
                    return Ok(());
                }
            }
            Some(Frame::Busy(busy)) => {
                // Only tells when to retry. If the queue is full, the frame is dropped, and the usual backoff applies.
                let event = MeshEvent::Frame { peer: link.hello.node_id.clone(), frame: Frame::Busy(busy) };
                let _ = mesh.events.cluster.try_send(event);
                return Ok(());
            }
            None => return Ok(()),
            Some(_) => return Err(FramingError::Violation("unexpected")),
        }
    }
}

async fn send_chunks(
    mesh: &Arc<MeshState>,
    link: &PeerLink,
    mut after: RecordCursor,
    send: &mut SendStream,
) -> Result<(), FramingError> {
    send.set_priority(PRIORITY).map_err(|_| FramingError::Disconnected)?;
    // Taken before the first record is read. Transactions committed during the transfer may be missing in the records,
    // and the peer pulls them afterwards.
    let vector = mesh.storage.vector();
    loop {
        let storage = mesh.storage.clone();
        let vector = vector.clone();
        let encoded = pace::run_in_background(move || next_chunk(&*storage, vector, after)).await;
        let (chunk, next) = encoded.map_err(|_| FramingError::Disconnected)?.map_err(|error| {
            tracing::error!(error, "cannot encode records for a peer");
            FramingError::Disconnected
        })?;
        let last = chunk.last;
        timeout(STEP_TIMEOUT, write(mesh, link, send, &Frame::Chunk(chunk)))
            .await
            .map_err(|_| FramingError::Disconnected)??;
        if last {
            return Ok(());
        }
        after = next;
    }
}

async fn send_busy(mesh: &MeshState, link: &PeerLink, send: &mut SendStream) -> Result<(), FramingError> {
    write(mesh, link, send, &Frame::Busy(Busy { retry_after_ms: RETRY_AFTER_MS, extensions: Vec::new() })).await
}

/// Encodes and writes a frame.
pub async fn write(
    mesh: &MeshState,
    link: &PeerLink,
    send: &mut SendStream,
    frame: &Frame,
) -> Result<(), FramingError> {
    let bytes = frame.encode(link.version).map_err(|error| {
        tracing::error!(kind = frame.kind().name(), %error, "cannot encode frame");
        FramingError::Disconnected
    })?;
    framing::write(send, frame.kind(), Bytes::from(bytes), &mesh.metrics).await
}

/// Returns the chunk with the records after `after`, and the (kind, id) of its last record.
fn next_chunk(
    storage: &dyn ReplicaStorage,
    vector: VersionVector,
    after: RecordCursor,
) -> Result<(Chunk, RecordCursor), String> {
    let (records, all) = storage.records(after, CHUNK_LEN);
    let last_record = records.last().map(|record| (record.kind.clone(), record.id));
    // An empty chunk is always the last, whatever the storage reports; otherwise the transfer would never end.
    let last = all || last_record.is_none();
    let plain = Records { records }.encode().map_err(|error| error.to_string())?;
    let len = u32::try_from(plain.len()).map_err(|error| error.to_string())?;
    let records = zstd::bulk::compress(&plain, COMPRESSION_LEVEL).map_err(|error| error.to_string())?;
    Ok((Chunk { vector, records, len, last, extensions: Vec::new() }, last_record))
}
