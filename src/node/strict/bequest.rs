//! Sends all rights of a node that stops to an heir, and takes those of peers.
//!
//! The rights travel as compressed JSON in a sequence of calls. No call is repeated, so they arrive at most once.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidegate_base::lock::Lock;
use tidegate_limits::rights::Estate;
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
/// Time limits for all calls, and for the first one to each heir.
const SEND_TIMEOUT: Duration = Duration::from_secs(6);
const FIRST_TIMEOUT: Duration = Duration::from_secs(2);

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

/// Sends this node's rights to the first heir that takes them, or keeps them if it is certain that none has.
pub(super) async fn send(context: &StrictContext, estate: Estate, heirs: &[String]) {
    let packed = serde_json::to_vec(&estate).ok().and_then(|text| zstd::bulk::compress(&text, 1).ok());
    let deadline = Instant::now() + SEND_TIMEOUT;
    if let Some(packed) = packed.filter(|packed| packed.len() <= PACKED_LEN_MAX) {
        for heir in heirs {
            if Instant::now() + SEND_TIMEOUT / 2 < deadline && may_have_taken(context, heir, &packed, deadline).await {
                return;
            }
        }
    }
    tracing::warn!("no peer has taken the rights of strict limits: they stay on this node's disk");
    context.rights.change(|rights, _| rights.keep(estate));
}

/// Sends a bequest. The first part is empty, so that a peer that has just failed costs no rights.
async fn may_have_taken(context: &StrictContext, heir: &str, packed: &[u8], deadline: Instant) -> bool {
    let id = Uuid::now_v7();
    let mut offset = 0;
    for bytes in std::iter::once(&[][..]).chain(packed.chunks(PART_LEN)) {
        let part = BequestPart { id, offset: offset as u32, len: packed.len() as u32, bytes: bytes.to_vec() };
        let deadline = if bytes.is_empty() { Instant::now() + FIRST_TIMEOUT } else { deadline };
        let answer = timeout_at(deadline, context.cluster.call(STRICT_BEQUEST, heir, &part)).await;
        offset += bytes.len();
        match (answer.unwrap_or(Err(CallError::Lost)), offset == packed.len()) {
            (Ok(true), false) => {}
            (Ok(true), true) => tracing::info!(peer = heir, "gave the rights of strict limits to a peer"),
            (Ok(false) | Err(CallError::Busy | CallError::TooLong), true) | (_, false) => return false,
            (Err(error @ (CallError::Unknown | CallError::Lost)), true) => {
                tracing::warn!(peer = heir, %error, "the peer has not confirmed the rights of strict limits");
            }
        }
    }
    true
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
        let offset = part.offset as usize;
        let len = part.len as usize;
        let mut incomplete = self.incomplete.locked();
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
