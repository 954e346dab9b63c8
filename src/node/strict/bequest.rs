//! Sends all rights of a node that leaves to its heir, and takes those of peers.
//!
//! The rights travel as compressed JSON in a sequence of calls. No call is repeated, so they arrive at most once.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidegate_core::lock::Lock;
use tidegate_limits::rights::{Estate, Rights};
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::BequestPart;
use tidegate_proto::call::topics::STRICT_BEQUEST;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use crate::node::strict::context::StrictContext;

/// Bytes of a bequest in one call.
const PART_LEN: usize = 192 << 10;
/// Maximum length in bytes of a bequest, and of its JSON.
const PACKED_LEN_MAX: usize = 16 << 20;
const TEXT_LEN_MAX: u64 = 128 << 20;
/// Maximum number of incomplete bequests. The oldest is dropped for a new one.
const INCOMPLETE_MAX: usize = 8;
/// Time limit for sending all parts.
const SEND_TIMEOUT: Duration = Duration::from_secs(6);

/// Takes the bequests of peers.
pub(super) struct Heir {
    pub context: Arc<StrictContext>,
    /// The bytes so far, by the id of the bequest, which begins with its time.
    pub incomplete: Mutex<BTreeMap<Uuid, Vec<u8>>>,
}

/// A bequest after one of its parts.
enum Received {
    Complete(Vec<u8>),
    Incomplete,
    /// The part does not continue the bequest, which is dropped.
    Invalid,
}

/// Sends this node's rights to `heir`, or keeps them if it is certain that the heir has not taken them.
pub(super) async fn send(context: &StrictContext, heir: &str) {
    let Some(estate) = context.rights.change(Rights::bequest) else { return };
    let packed = serde_json::to_vec(&estate).ok().and_then(|text| zstd::bulk::compress(&text, 1).ok());
    let packed = packed.filter(|packed| packed.len() <= PACKED_LEN_MAX).unwrap_or_default();
    let (id, deadline) = (Uuid::now_v7(), Instant::now() + SEND_TIMEOUT);
    for (index, bytes) in packed.chunks(PART_LEN).enumerate() {
        let offset = index * PART_LEN;
        let part = BequestPart { id, offset: offset as u32, len: packed.len() as u32, bytes: bytes.to_vec() };
        let answer = timeout_at(deadline, context.cluster.call(STRICT_BEQUEST, heir, &part)).await;
        match (answer.unwrap_or(Err(CallError::Lost)), offset + bytes.len() == packed.len()) {
            (Ok(true), false) => {}
            (Ok(true), true) => return tracing::info!(peer = heir, "gave the rights of strict limits to a peer"),
            (Ok(false) | Err(CallError::Busy | CallError::TooLong), true) | (_, false) => break,
            (Err(error @ (CallError::Unknown | CallError::Lost)), true) => {
                return tracing::warn!(peer = heir, %error, "the peer has not confirmed the rights of strict limits");
            }
        }
    }
    context.rights.change(|rights, _| rights.keep(estate));
}

impl Heir {
    /// Returns whether the part was stored, or the rights were added.
    pub async fn take(self: Arc<Self>, part: BequestPart) -> Result<bool, CallError> {
        let packed = match self.add(part) {
            Received::Complete(packed) => packed,
            Received::Incomplete => return Ok(true),
            Received::Invalid => return Ok(false),
        };
        let inherit = move || {
            unpack(&packed).is_some_and(|estate| self.context.rights.change(|rights, _| rights.inherit(&estate)))
        };
        // After a panic the rights may have been added.
        tokio::task::spawn_blocking(inherit).await.map_err(|_| CallError::Lost)
    }

    fn add(&self, part: BequestPart) -> Received {
        let (offset, len, mut incomplete) = (part.offset as usize, part.len as usize, self.incomplete.locked());
        let mut bytes = incomplete.remove(&part.id).unwrap_or_default();
        if offset != bytes.len() || offset + part.bytes.len() > len || len > PACKED_LEN_MAX {
            return Received::Invalid;
        }
        bytes.extend(part.bytes);
        if bytes.len() == len {
            return Received::Complete(bytes);
        }
        if incomplete.len() >= INCOMPLETE_MAX {
            incomplete.pop_first();
        }
        incomplete.insert(part.id, bytes);
        Received::Incomplete
    }
}

fn unpack(packed: &[u8]) -> Option<Estate> {
    let mut text = Vec::new();
    zstd::Decoder::new(packed).ok()?.take(TEXT_LEN_MAX).read_to_end(&mut text).ok()?;
    serde_json::from_slice(&text).ok()
}
