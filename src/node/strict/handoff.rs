//! Sends parcels of permits to peers, and takes theirs.
//!
//! A parcel travels in a sequence of calls. No call is repeated, so each sending arrives at most once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidegate_base::lock::Lock;
use tidegate_limits::escrow::{Parcel, Receipt};
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::BequestPart;
use tidegate_proto::call::topics::STRICT_BEQUEST;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use crate::node::strict::context::StrictContext;

/// Bytes of a handoff in one call.
const PART_LEN: usize = 192 << 10;
/// Maximum number of incomplete handoffs. The oldest is dropped for a new one.
const INCOMPLETE_MAX: usize = 8;
/// Time limits for all calls, and for the first one to each recipient.
const SEND_TIMEOUT: Duration = Duration::from_secs(6);
const FIRST_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which a stopping node waits for the next part of a handoff, and the interval at which it checks.
const PART_WAIT: Duration = Duration::from_secs(2);
const PART_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Takes the handoffs of peers.
pub(super) struct HandoffReceiver {
    context: Arc<StrictContext>,
    /// By the id of the handoff, which begins with its time.
    incomplete: Mutex<BTreeMap<Uuid, IncompleteHandoff>>,
}

/// A handoff whose permits have not been added yet.
struct IncompleteHandoff {
    bytes: Vec<u8>,
    /// Time at which the last part has arrived.
    received: Instant,
}

/// A handoff after one of its parts.
enum Received {
    Complete(Vec<u8>),
    Incomplete,
    /// The part does not continue the handoff, which is dropped, or begins one after `close`.
    Invalid,
}

/// Offers a parcel to these peers in turn, until one may have taken it.
pub(super) async fn send(context: &StrictContext, packed: &[u8], peers: &[String]) -> Receipt {
    let deadline = Instant::now() + SEND_TIMEOUT;
    for peer in peers {
        if Instant::now() + SEND_TIMEOUT / 2 >= deadline {
            break;
        }
        match send_to(context, peer, packed, deadline).await {
            Receipt::Refused => {}
            receipt @ (Receipt::Taken | Receipt::Unknown) => return receipt,
        }
    }
    Receipt::Refused
}

/// The first part is empty, so that a peer that has just failed costs no permits.
async fn send_to(context: &StrictContext, recipient: &str, packed: &[u8], deadline: Instant) -> Receipt {
    let id = Uuid::now_v7();
    let mut offset = 0;
    for bytes in std::iter::once(&[][..]).chain(packed.chunks(PART_LEN)) {
        let part = BequestPart { id, offset: offset as u32, len: packed.len() as u32, bytes: bytes.to_vec() };
        let deadline = if bytes.is_empty() { Instant::now() + FIRST_TIMEOUT } else { deadline };
        let answer = timeout_at(deadline, context.cluster.call(STRICT_BEQUEST, recipient, &part)).await;
        offset += bytes.len();
        match (answer.unwrap_or(Err(CallError::Lost)), offset == packed.len()) {
            (Ok(true), false) => {}
            (Ok(true), true) => tracing::info!(peer = recipient, "gave the permits of strict limits to a peer"),
            (Ok(false) | Err(CallError::Busy | CallError::TooLong), true) | (_, false) => return Receipt::Refused,
            (Err(error @ (CallError::Unknown | CallError::Lost)), true) => {
                tracing::warn!(peer = recipient, %error, "the peer has not confirmed the permits of strict limits");
                return Receipt::Unknown;
            }
        }
    }
    Receipt::Taken
}

impl HandoffReceiver {
    pub fn new(context: Arc<StrictContext>) -> Self {
        Self { context, incomplete: Mutex::default() }
    }

    /// Lets no further parcel begin, and waits for those that are arriving. To be called before the counters are closed:
    /// a sender whose last part gets no answer has to assume that its permits have arrived.
    pub async fn close(&self) {
        self.context.transit.close();
        let is_arriving = |handoff: &IncompleteHandoff| handoff.received.elapsed() < PART_WAIT;
        while self.incomplete.locked().values().any(is_arriving) {
            tokio::time::sleep(PART_CHECK_INTERVAL).await;
        }
    }

    /// Returns whether the part was stored, or the permits were added.
    pub async fn take(self: Arc<Self>, part: BequestPart) -> Result<bool, CallError> {
        let id = part.id;
        let packed = match self.add(part) {
            Received::Complete(packed) => packed,
            Received::Incomplete => return Ok(true),
            Received::Invalid => return Ok(false),
        };
        let context = self.context.clone();
        let accept = move || {
            let parcel = Parcel::from_bytes(&packed)?;
            context.escrow.change(|escrow, _| escrow.accept(&parcel)).then(|| parcel.is_gift())
        };
        let accepted = tokio::task::spawn_blocking(accept).await;
        self.incomplete.locked().remove(&id);
        // After a panic the permits may have been added.
        let Some(is_gift) = accepted.map_err(|_| CallError::Lost)? else { return Ok(false) };
        if is_gift {
            self.context
                .until(SEND_TIMEOUT, |escrow, _| escrow.is_durable().then_some(()))
                .await
                .ok_or(CallError::Lost)?;
            tracing::info!("received a share of strict limits in the current windows");
        }
        Ok(true)
    }

    fn add(&self, part: BequestPart) -> Received {
        let offset = part.offset as usize;
        let len = part.len as usize;
        let mut incomplete = self.incomplete.locked();
        let mut bytes = match incomplete.remove(&part.id) {
            Some(handoff) => handoff.bytes,
            None if self.context.transit.is_closed() => return Received::Invalid,
            None => Vec::new(),
        };
        if offset != bytes.len() || offset + part.bytes.len() > len || len > Parcel::LEN_MAX {
            return Received::Invalid;
        }

        bytes.extend(part.bytes);
        let is_complete = bytes.len() == len;
        let received = if is_complete { Received::Complete(std::mem::take(&mut bytes)) } else { Received::Incomplete };
        if incomplete.len() >= INCOMPLETE_MAX {
            incomplete.pop_first();
        }
        incomplete.insert(part.id, IncompleteHandoff { bytes, received: Instant::now() });
        received
    }
}
