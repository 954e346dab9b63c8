//! Reserves the memory of long replies to the calls of plugins, such as the result of a cloud function. It is a part of
//! the clients' memory, because requests cause the calls, and a reply often becomes their response.

use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use tidegate_base::lock::Lock;
use tidegate_core::plugin::chain::LONG_BODY_BYTES;
use tidegate_core::plugin::exchange::response_control::BUFFERED_RESPONSE_BYTES_MAX;
use uuid::Uuid;

use crate::buffering::loads::{LoadKind, LoadReservation, LoadedBody, RESERVED_COPIES};
use crate::exchange::connection::client_memory::ClientMemory;

/// Maximum length in bytes of a reply of unknown length that needs no reservation. A longer one reserves for the longest
/// that its call takes, which would let few ordinary ones arrive at a time.
const UNANNOUNCED_BYTES_MAX: usize = 512 * 1024;

/// The memory of the proxy that was started with a clone of this value. Without one, replies need no reservation.
#[derive(Clone, Default)]
pub struct ReplyMemory(Arc<Mutex<Weak<ClientMemory>>>);

/// The body of one reply while it is received.
pub struct ReplyBody {
    memory: ReplyMemory,
    data: Vec<u8>,
    announced_bytes: Option<usize>,
    bytes_max: usize,
    reservation: Option<LoadReservation>,
}

/// The wait for the memory of a reply has timed out.
#[derive(Debug)]
pub struct NoReplyMemory;

impl ReplyMemory {
    pub(crate) fn take_from(&self, clients: &Arc<ClientMemory>) {
        *self.0.locked() = Arc::downgrade(clients);
    }

    fn clients(&self) -> Option<Arc<ClientMemory>> {
        self.0.locked().upgrade()
    }

    /// Begins a body of at most `bytes_max` bytes.
    pub fn begin(&self, announced_bytes: Option<u64>, bytes_max: usize) -> ReplyBody {
        let announced_bytes = announced_bytes.map(|bytes| bytes.min(bytes_max as u64) as usize);
        ReplyBody { memory: self.clone(), data: Vec::new(), announced_bytes, bytes_max, reservation: None }
    }
}

impl ReplyBody {
    /// Appends a piece. If the body turns out to be long, first waits until its peak is reserved.
    pub async fn push(&mut self, piece: &[u8]) -> Result<(), NoReplyMemory> {
        let certain_bytes = self.announced_bytes.unwrap_or(self.data.len() + piece.len());
        let unreserved_max = if self.announced_bytes.is_some() { LONG_BODY_BYTES } else { UNANNOUNCED_BYTES_MAX };
        let needs_reservation = certain_bytes > unreserved_max && self.reservation.is_none();
        if needs_reservation && let Some(clients) = self.memory.clients() {
            let peak_bytes =
                RESERVED_COPIES * self.announced_bytes.unwrap_or(self.bytes_max).min(BUFFERED_RESPONSE_BYTES_MAX);
            let reservation = clients.reserve(LoadKind::Reply, Uuid::nil(), Uuid::nil(), peak_bytes).await;
            self.reservation = Some(reservation.ok_or(NoReplyMemory)?);
        }

        self.data.reserve(certain_bytes.saturating_sub(self.data.len()));
        self.data.extend_from_slice(piece);
        Ok(())
    }

    /// Returns the body. Its part of the reservation ends with its last reference.
    pub fn finish(self) -> Bytes {
        match self.reservation {
            Some(mut reservation) => LoadedBody::shared(self.data, &mut reservation),
            None => self.data.into(),
        }
    }
}
