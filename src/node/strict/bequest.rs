//! Sends all rights of a node that leaves to its heir, and takes those of peers.
//!
//! The rights travel as compressed JSON in a sequence of queries. No query is repeated, so they arrive at most once.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use tidegate_core::lock::Lock;
use tokio::time::{Instant, timeout_at};

use crate::node::strict::context::StrictContext;
use tidegate_cluster::core::view::QueryResponder;
use tidegate_limits::rights::{Estate, Rights};

const TOPIC: &str = "strict_bequest";
/// Answers, as JSON: the part was stored or the rights were added; or nothing was added.
const TAKEN: &[u8] = b"true";
const REFUSED: &[u8] = b"false";
/// Bytes of a bequest in one query.
const PART_LEN: usize = 192 << 10;
/// Maximum length in bytes of a bequest, and of its JSON.
const PACKED_LEN_MAX: usize = 16 << 20;
const TEXT_LEN_MAX: u64 = 128 << 20;
/// Maximum number of incomplete bequests. The oldest is dropped for a new one.
const INCOMPLETE_MAX: usize = 8;
/// Time limit for sending all parts.
const SEND_TIMEOUT: Duration = Duration::from_secs(6);

/// Takes bequests, and passes other queries on.
pub(super) struct Heir {
    context: Arc<OnceLock<Arc<StrictContext>>>,
    others: Arc<dyn QueryResponder>,
    /// The bytes so far, by the id of the bequest, which begins with its time.
    incomplete: Mutex<BTreeMap<[u8; 16], Vec<u8>>>,
}

/// Sends this node's rights to `heir`, or keeps them if it is certain that the heir has not taken them.
pub(super) async fn send(context: &StrictContext, heir: &str) {
    let Some(estate) = context.rights.change(Rights::bequest) else { return };
    let packed = serde_json::to_vec(&estate).ok().and_then(|text| zstd::bulk::compress(&text, 1).ok());
    let packed = packed.filter(|packed| packed.len() <= PACKED_LEN_MAX).unwrap_or_default();
    let (id, deadline) = (uuid::Uuid::now_v7(), Instant::now() + SEND_TIMEOUT);
    for (index, part) in packed.chunks(PART_LEN).enumerate() {
        let offset = index * PART_LEN;
        let numbers = [offset, packed.len()].map(|number| (number as u32).to_le_bytes());
        let arguments = [&id.as_bytes()[..], numbers.as_flattened(), part].concat();
        let Some(mut answers) = context.cluster.query_peer(heir, TOPIC, arguments) else { break };
        let answer = timeout_at(deadline, answers.next()).await.ok().flatten();
        match (answer.as_deref(), offset + part.len() == packed.len()) {
            (Some(TAKEN), false) => {}
            (Some(TAKEN), true) => return tracing::info!(peer = heir, "gave the rights of strict limits to a peer"),
            (Some(REFUSED), true) | (_, false) => break,
            (_, true) => return tracing::warn!(peer = heir, "the peer has not confirmed the rights of strict limits"),
        }
    }
    context.rights.change(|rights, _| rights.keep(estate));
}

impl Heir {
    pub fn new(context: Arc<OnceLock<Arc<StrictContext>>>, others: Arc<dyn QueryResponder>) -> Heir {
        Heir { context, others, incomplete: Mutex::default() }
    }

    /// Adds a part to its bequest. Returns the bequest if it is complete, and `None` if the part is invalid.
    fn add_part(&self, arguments: &[u8]) -> Option<Option<Vec<u8>>> {
        let (id, rest) = arguments.split_first_chunk::<16>()?;
        let (offset, rest) = rest.split_first_chunk::<4>()?;
        let (len, part) = rest.split_first_chunk::<4>()?;
        let (offset, len) = (u32::from_le_bytes(*offset) as usize, u32::from_le_bytes(*len) as usize);
        let mut incomplete = self.incomplete.locked();
        let mut bytes = incomplete.remove(id).unwrap_or_default();
        if offset != bytes.len() || offset + part.len() > len || len > PACKED_LEN_MAX {
            return None;
        }
        bytes.extend_from_slice(part);
        if bytes.len() == len {
            return Some(Some(bytes));
        }
        if incomplete.len() >= INCOMPLETE_MAX {
            incomplete.pop_first();
        }
        incomplete.insert(*id, bytes);
        Some(None)
    }
}

impl QueryResponder for Heir {
    fn answer(&self, topic: &str, arguments: &[u8]) -> BoxStream<'static, Vec<u8>> {
        if topic != TOPIC {
            return self.others.answer(topic, arguments);
        }
        let (added, context) = (self.add_part(arguments), self.context.get().cloned());
        let take = move || match (added, context) {
            (Some(Some(packed)), Some(context)) => {
                unpack(&packed).is_some_and(|estate| context.rights.change(|rights, _| rights.inherit(&estate)))
            }
            (added, _) => added == Some(None),
        };
        let answer = |is_taken| if is_taken { TAKEN.to_vec() } else { REFUSED.to_vec() };
        // After a panic there is no answer, because the rights may have been added.
        stream::once(tokio::task::spawn_blocking(take)).flat_map(move |taken| stream::iter(taken.map(answer))).boxed()
    }
}

fn unpack(packed: &[u8]) -> Option<Estate> {
    let mut text = Vec::new();
    zstd::Decoder::new(packed).ok()?.take(TEXT_LEN_MAX).read_to_end(&mut text).ok()?;
    serde_json::from_slice(&text).ok()
}
