//! Receives a long request body of unknown length into a temporary file, so that the upstream gets `Content-Length`. Many
//! servers cannot read a chunked request. As in nginx, the trailers of such a body are dropped.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::StatusCode;
use tidegate_core::http1::body::Slices;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use crate::exchange::buffered_body::BufferedBody;
use crate::exchange::connection::ClientConnection;
use crate::exchange::connection::context::WorkerContext;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::local_response::LocalResponse;
use crate::io::deadline::Deadline;
use crate::io::spool::{Spool, SpoolFile};
use crate::io::spool_slots::PIECE_BYTES;
use crate::shedding::shortage::Shortage;
use crate::shedding::spooled::SpaceVerdict;
use crate::shedding::waiting::ListedWait;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::spooled_body::{CountedBytes, SpooledBody, SpooledContent};

/// Number of bytes from which a piece is written although the client has sent no more yet. Fewer bytes stay in memory, so
/// that a slow client does not cause a write for each byte.
const WRITE_BYTES_MIN: usize = 4 * 1024;
/// Pause after which a write is repeated while another request is shed.
const SPACE_PAUSE: Duration = Duration::from_millis(5);
/// Maximum time for which one write waits for space.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(5);

/// A piece of a body with the count of its memory.
struct CountedPiece {
    bytes: Vec<u8>,
    _memory: HeldMemory,
}

impl AsRef<[u8]> for CountedPiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Receives the rest of a body. Returns `None` if no file can be created, as on a read-only file system: nothing of the
/// body was consumed then, so it can still be streamed.
pub(super) async fn spool_body<B: BodySource>(
    client: &mut B,
    connection: &Rc<ClientConnection>,
    service: Uuid,
) -> Result<Option<BufferedBody>, EarlyEnd> {
    let spool = &connection.worker.spool;
    client.report_upstream_buffer(0);
    let Some(permit) = connection.worker.connector.permit().await else {
        return Err(refusal(spool, &io::Error::other("too many open files: add nodes, or raise their limit")));
    };
    let mut file = match spool.create().await {
        Ok(file) => file,
        Err(error) => {
            if spool.report_failure.is_due() {
                let folder = spool.folder().display();
                tracing::error!(
                    %error, %folder,
                    "cannot create a temporary file: long request bodies are forwarded without Content-Length; set \
                     prefix to a writable folder"
                );
            }
            return Ok(None);
        }
    };
    let mut deadline = Deadline::default();
    loop {
        let mut piece = Vec::new();
        poll_fn(|cx| poll_piece(cx, client, &mut piece, &mut deadline)).await?;
        if piece.is_empty() {
            break;
        }
        client.report_upstream_buffer(0);
        let _memory = HeldMemory::new(connection, piece.capacity());
        file = append(spool, file, piece.into(), service).await?;
    }
    drop(client.take_trailers());
    let length = file.length();
    Ok(Some(spooled_body(connection, SpooledContent::File { file: Arc::new(file), _permit: permit }, length)))
}

/// Returns a body whose pieces count as memory of `connection` while they are sent.
pub(super) fn spooled_body(connection: &Rc<ClientConnection>, content: SpooledContent, length: u64) -> BufferedBody {
    let connection = Rc::clone(connection);
    let count = Box::new(move |bytes: Vec<u8>| counted(&connection, bytes));
    BufferedBody::Spooled { body: Rc::new(SpooledBody { content, length, count }) }
}

pub(super) fn counted(connection: &Rc<ClientConnection>, bytes: Vec<u8>) -> CountedBytes {
    Rc::new(CountedPiece { _memory: HeldMemory::new(connection, bytes.capacity()), bytes })
}

/// Lets all workers shed a request for the space of its body. The result must be dropped before `listed`.
#[cold]
pub(super) fn offer_space(
    worker: &WorkerContext,
    service: Uuid,
    body: &SpooledBody,
    listed: &ListedWait<'_>,
) -> AbortOnDropHandle<()> {
    let file = worker.spool.waiting.add(service, body.length, Instant::now());
    let connections = Rc::clone(&worker.open_connections);
    let key = listed.key();
    AbortOnDropHandle::new(tokio::task::spawn_local(async move {
        file.shed.cancelled().await;
        connections.waiting.shed_one(key, 0, Shortage::Disk, Instant::now());
        // The file stays listed until its request has ended, so that no second one is shed meanwhile.
        std::future::pending::<()>().await;
        drop(file);
    }))
}

/// Appends a piece of a body for `service`. Makes room at the cost of the service whose waiting requests hold most.
async fn append(spool: &Spool, mut file: SpoolFile, piece: Bytes, service: Uuid) -> Result<SpoolFile, EarlyEnd> {
    let began = Instant::now();
    loop {
        let (returned, written) = file.append(piece.clone()).await.map_err(|error| refusal(spool, &error))?;
        file = returned;
        let Err(full) = written else { return Ok(file) };
        match spool.waiting.make_room(service, file.length() + piece.len() as u64, spool.used_bytes()) {
            SpaceVerdict::Wait if began.elapsed() < SPACE_WAIT_MAX => tokio::time::sleep(SPACE_PAUSE).await,
            SpaceVerdict::Shed => return Err(EarlyEnd::Shed(Shortage::Disk)),
            SpaceVerdict::Wait | SpaceVerdict::NoRoom => {
                let reason = format!("all request bodies together may take {} MiB", full.bytes_max >> 20);
                return Err(refusal(spool, &io::Error::other(reason)));
            }
        }
    }
}

/// Moves data of the body to `piece` until it is worth a write. It stays empty only at the end of the body.
fn poll_piece<B: BodySource>(
    cx: &mut Context<'_>,
    client: &mut B,
    piece: &mut Vec<u8>,
    deadline: &mut Deadline,
) -> Poll<Result<(), ClientFault>> {
    while piece.len() < PIECE_BYTES {
        if client.poll_data(cx)?.is_pending() {
            if piece.len() >= WRITE_BYTES_MIN {
                break;
            }
            client.report_upstream_buffer(0);
            deadline.set(client.fails_at());
            return deadline.poll(cx).map(|()| Err(ClientFault::Timeout));
        }
        let length = client.ready();
        let mut slices = Slices::new();
        if length == 0 {
            break;
        }
        client.slices(&mut slices);
        piece.reserve(length);
        slices.into_iter().for_each(|slice| piece.extend_from_slice(slice));
        client.consume(length);
    }
    Poll::Ready(Ok(()))
}

/// Logs why a body cannot be stored, and returns the response.
fn refusal(spool: &Spool, error: &io::Error) -> EarlyEnd {
    if spool.report_failure.is_due() {
        let folder = spool.folder().display();
        tracing::error!(
            %error, %folder,
            "cannot store a request body of unknown length: responding with status 507; free space in the folder, or \
             set request_buffering of the route to false"
        );
    }
    let message = "no room to buffer the request body: send it with Content-Length, or try again later";
    LocalResponse::error(StatusCode::INSUFFICIENT_STORAGE, message).into()
}
