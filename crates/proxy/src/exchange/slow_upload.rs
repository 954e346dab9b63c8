//! Receives a long request body of known length from a slow client before the service is contacted.
//!
//! The first two pieces show whether the client is slow. The body is streamed, beginning with the received part, if the
//! client is fast, if the disk refuses a piece, or if the client seems to wait for the response.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::TryFutureExt;
use tidegate_core::http1::body::Slices;
use tidegate_snapshot::plan::RoutePlan;
use tokio::time::{Instant, timeout};

use crate::exchange::buffered_body::BufferedBody;
use crate::exchange::client::ClientExchange;
use crate::exchange::connection::ClientConnection;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::spooling::{counted, spooled_body};
use crate::io::deadline::Deadline;
use crate::io::spool::{BODY_PIECES_MAX, Spool, StoredPiece};
use crate::io::spool_slots::{PIECE_BYTES, fill_piece};
use crate::shedding::waiting::Awaited;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::spooled_body::{BodyPiece, SpooledContent};

/// A client is fast if it sends this many pieces within `FAST_TIME` of its first byte, which is 5 MB/s. The pieces wait
/// in memory until the service is connected.
const FAST_PIECES: usize = 2;
const FAST_TIME: Duration = Duration::from_millis(25);
/// Shortest pause after which a client is assumed to wait for the response.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// Maximum time for which a body waits until the disk has taken one piece.
const STORE_TIME_MAX: Duration = Duration::from_secs(2);

/// Receives one body in pieces.
struct PieceReceiver<'a, B> {
    client: &'a mut B,
    /// The piece that is being filled.
    piece: Vec<u8>,
    /// Arrival of the first byte.
    first_at: Option<Instant>,
    /// Arrival of the latest byte, or the start of the wait for the first.
    latest_at: Instant,
    body_timeout: Duration,
    deadline: Deadline,
}

/// Why a piece takes no more data.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PieceEnd {
    Full,
    BodyEnded,
    ClientPaused,
}

/// Receives a body of `length` bytes, or its start. Returns `None` if nothing of the body was consumed. Meanwhile the
/// request counts for its service, so that a shortage gives it a 503 and does not close its connection.
pub(super) async fn receive<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    plan: &RoutePlan,
    length: u64,
) -> Result<Option<BufferedBody>, EarlyEnd> {
    let listed = record.begin_wait(Some(plan), Awaited::Other, client.park_body());
    let receiving = pin!(receive_pieces(client, &record.facts.connection, length).err_into());
    listed.unless_shed(receiving, |shortage| Err(EarlyEnd::Shed(shortage))).await
}

async fn receive_pieces<B: BodySource>(
    client: &mut B,
    connection: &Rc<ClientConnection>,
    length: u64,
) -> Result<Option<BufferedBody>, ClientFault> {
    let spool = &connection.worker.spool;
    if length > (BODY_PIECES_MAX * PIECE_BYTES) as u64 || spool.has_just_refused() {
        return Ok(None);
    }
    let mut receiver = PieceReceiver {
        client,
        piece: Vec::new(),
        first_at: None,
        latest_at: Instant::now(),
        body_timeout: connection.worker.options.client_timeouts.body,
        deadline: Deadline::default(),
    };
    let mut stored = Vec::new();
    let mut in_memory = Vec::new();
    let is_whole = loop {
        let end = poll_fn(|cx| receiver.poll_piece(cx)).await?;
        receiver.client.report_upstream_buffer(0);
        if !receiver.piece.is_empty() {
            in_memory.push(counted(connection, std::mem::take(&mut receiver.piece)));
        }
        if end == PieceEnd::ClientPaused {
            break false;
        }
        if receiver.sending_time() <= FAST_TIME {
            if end == PieceEnd::BodyEnded || in_memory.len() == FAST_PIECES {
                break false;
            }
            continue;
        }

        while let Some(bytes) = in_memory.first()
            && let Some(piece) = store(spool, (**bytes).as_ref()).await
        {
            stored.push(piece);
            in_memory.remove(0);
        }
        if end == PieceEnd::BodyEnded || !in_memory.is_empty() {
            // Trailers stay with the client.
            break in_memory.is_empty() && receiver.client.is_last();
        }
    };

    let received = stored.len() as u64;
    let content = if is_whole && received == length.div_ceil(PIECE_BYTES as u64) {
        SpooledContent::Pieces(stored)
    } else if received == 0 && in_memory.is_empty() {
        return Ok(None);
    } else {
        let pieces = stored.into_iter().map(BodyPiece::Stored).chain(in_memory.into_iter().map(BodyPiece::Memory));
        SpooledContent::Start(RefCell::new(pieces.collect()))
    };
    Ok(Some(spooled_body(connection, content, length)))
}

async fn store(spool: &Arc<Spool>, data: &[u8]) -> Option<Arc<StoredPiece>> {
    timeout(STORE_TIME_MAX, spool.store(data)?).await.ok()?.ok()?
}

/// Returns the pause after which the request is forwarded although its body is incomplete. The longer a client has sent
/// without a response, the less likely it waits for one.
fn pause_max(sending_time: Duration, body_timeout: Duration) -> Duration {
    (PAUSE_MIN + sending_time).min(body_timeout / 2)
}

impl<B: BodySource> PieceReceiver<'_, B> {
    fn sending_time(&self) -> Duration {
        self.first_at.map_or(Duration::ZERO, |first_at| self.latest_at - first_at)
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Result<PieceEnd, ClientFault>> {
        while self.piece.len() < PIECE_BYTES {
            if self.client.poll_data(cx)?.is_pending() {
                self.client.report_upstream_buffer(self.piece.capacity());
                let pause_end = self.latest_at + pause_max(self.sending_time(), self.body_timeout);
                self.deadline.set(pause_end.min(self.client.fails_at()));
                return self.deadline.poll(cx).map(|()| Ok(PieceEnd::ClientPaused));
            }
            if self.client.ready() == 0 {
                return Poll::Ready(Ok(PieceEnd::BodyEnded));
            }
            self.latest_at = Instant::now();
            self.first_at.get_or_insert(self.latest_at);
            let mut slices = Slices::new();
            self.client.slices(&mut slices);
            let length = fill_piece(&mut self.piece, &slices);
            drop(slices);
            self.client.consume(length);
        }
        Poll::Ready(Ok(PieceEnd::Full))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_waits_for_the_response_is_forwarded_before_its_body_times_out() {
        let pause_s = |sending_s| pause_max(Duration::from_secs(sending_s), Duration::from_secs(60)).as_secs();
        assert_eq!([0, 10, 3_600].map(pause_s), [2, 12, 30]);
    }
}
