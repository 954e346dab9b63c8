//! Receives a long request body of unknown length into a temporary file, so that the upstream gets `Content-Length`. Many
//! servers cannot read a chunked request. As in nginx, the trailers of such a body are dropped.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll};

use http::StatusCode;
use tidegate_core::http1::body::Slices;

use crate::exchange::buffered_body::BufferedBody;
use crate::exchange::connection::ClientConnection;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::local_response::LocalResponse;
use crate::io::deadline::Deadline;
use crate::io::spool::Spool;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::spooled_body::{PIECE_BYTES, SpooledBody};

/// Number of bytes from which a piece is written although the client has sent no more yet. Fewer bytes stay in memory, so
/// that a slow client does not cause a write for each byte.
const WRITE_BYTES_MIN: usize = 4 * 1024;

/// Receives the rest of a body. Returns `None` if no file can be created, as on a read-only file system: nothing of the
/// body was consumed then, so it can still be streamed.
pub(super) async fn spool_body<B: BodySource>(
    client: &mut B,
    connection: &Rc<ClientConnection>,
) -> Result<Option<BufferedBody>, EarlyEnd> {
    let spool = &connection.worker.spool;
    client.report_upstream_buffer(0);
    let Some(permit) = connection.worker.connector.permit().await else {
        return Err(refusal(spool, &io::Error::other("too many open files: raise their limit (ulimit -n)")));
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
        file = file.append(piece).await.map_err(|error| refusal(spool, &error))?;
    }
    drop(client.take_trailers());
    let body = Rc::new(SpooledBody::new(file, permit));
    Ok(Some(BufferedBody::Spooled { body, _memory: HeldMemory::new(connection, PIECE_BYTES) }))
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
