//! How an entry is stored, and the reading of stored entries.
//!
//! The changes are text (`lines`), cut into chunks. The entry has the first chunk, and an entity of the kind
//! `history_parts` each further one, so that no entity outgrows a frame. A long chunk is stored as `~` and the base64 of
//! its deflate stream.

use std::borrow::Cow;
use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::kind::Kind;
use crate::stored::Entity;

/// Length in bytes of text from which a chunk takes no further lines.
const CHUNK_LEN: usize = 256 << 10;
/// Maximum length in bytes of a stored chunk: a quarter of a frame. Only a huge entity reaches it.
const STORED_LEN_MAX: usize = 4 << 20;
/// Maximum length in bytes of the text of a chunk. Bounds the memory that a faulty entry of a peer takes.
const TEXT_LEN_MAX: usize = 64 << 20;
/// Length in bytes from which a chunk is compressed. Starting the compressor costs a third of a small write.
const COMPRESSED_LEN_MIN: usize = 4 << 10;
/// First character of a compressed chunk. A line begins with the name of a kind.
const COMPRESSED: char = '~';
/// Maximum number of characters of a name of the author.
const AUTHOR_CHARS_MAX: usize = 200;
/// Number of the bits of an id that order the entries of one millisecond.
const COUNTER_BITS: u32 = 12;
/// Number of earlier entries in which the same abort is searched. Bounds the work of a list.
const CONCURRENT_ENTRIES_MAX: usize = 1_000;

/// Who makes a change.
#[derive(Clone, Debug, Default)]
pub struct HistoryAuthor {
    /// The name of the token, or of the command that writes to the store.
    pub actor: String,
    pub client: Option<IpAddr>,
    /// The consumer that a route of this gateway has authenticated.
    pub consumer: Option<String>,
    /// The operation that made the changes, such as `revert ID` or `db_import`; `None` for an ordinary write.
    pub action: Option<String>,
}

/// An entity of the kind `history_entries`.
#[derive(Debug, Serialize, Deserialize)]
pub struct HistoryEntry {
    pub id: Uuid,
    /// The newest entry that the writer had. If it is missing, the history has a gap.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) previous: Option<Uuid>,
    pub revision: String,
    /// Unix time by the writer's clock.
    pub at_ms: u64,
    pub actor: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action: Option<String>,
    /// Number of changes, with those that are not stored.
    pub count: usize,
    changes: Option<String>,
    /// The ids of the further chunks, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) parts: Vec<Uuid>,
    /// Whether the changes were too large, so that at most the first chunk is stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_incomplete: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RecordedRollout>,
}

/// The rollout whose end an entry records. The entry is kept for longer than the rollout.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordedRollout {
    pub id: Uuid,
    pub name: String,
    /// Who has created the rollout.
    pub author: String,
    /// Its fact `TEAM`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<serde_json::Value>,
    /// Why it was aborted; `None` for a commit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

#[derive(Deserialize)]
struct StoredPart {
    changes: String,
}

/// The history at one moment. It shares the entities with the catalog, and can be read without its lock.
pub struct StoredHistory {
    /// The oldest first.
    entries: Vec<Arc<Entity>>,
    parts: HashMap<Uuid, Arc<Entity>>,
}

/// Collects the lines of a new entry.
pub(super) struct EntryWriter {
    /// Stored chunks.
    chunks: Vec<String>,
    /// The lines after `chunks`.
    open: String,
    count: usize,
    /// Bytes that further chunks may take; `None` after one did not fit.
    room: Option<usize>,
}

impl HistoryAuthor {
    pub fn named(actor: &str) -> Self {
        Self { actor: actor.to_owned(), ..Self::default() }
    }
}

impl HistoryEntry {
    /// Returns the rollout if the entry records only its abort, and no changes.
    pub fn empty_abort(&self) -> Option<&RecordedRollout> {
        self.rollout.as_ref().filter(|_| self.count == 0)
    }
}

impl StoredHistory {
    pub fn of(draft: &Draft<'_>) -> Self {
        let parts = draft.peek_all(Kind::HISTORY_PARTS).map(|part| (part.id(), part.clone())).collect();
        Self { entries: draft.peek_all(Kind::HISTORY_ENTRIES).cloned().collect(), parts }
    }

    /// Returns the number of bytes that count against the bound.
    pub fn size(&self) -> usize {
        self.entries.iter().chain(self.parts.values()).map(|entity| entity.size()).sum()
    }

    pub fn entry(&self, id: Uuid) -> Option<HistoryEntry> {
        self.entries[self.position(id)?].read().ok()
    }

    /// Returns the entries before the id `end`, or else all, the newest first.
    pub fn newest_first(&self, end: Option<Uuid>) -> impl Iterator<Item = HistoryEntry> {
        let count = self.entries.partition_point(|entity| end.is_none_or(|end| entity.id() < end));
        self.entries[..count].iter().rev().filter_map(|entity| entity.read().ok())
    }

    /// Whether an earlier entry records the same abort. With the embedded store, several nodes can store it at once.
    pub fn repeats_abort(&self, entry: &HistoryEntry) -> bool {
        let Some(rollout) = entry.empty_abort() else { return false };
        let mut earlier = self.newest_first(Some(entry.id)).take(CONCURRENT_ENTRIES_MAX);
        earlier.any(|other| other.empty_abort().is_some_and(|other| other.id == rollout.id))
    }

    /// Returns the text of each chunk of an entry; `None` for one that is missing or damaged.
    pub fn chunks<'a>(&'a self, entry: &'a HistoryEntry) -> impl Iterator<Item = Option<Cow<'a, str>>> {
        let part = move |id: &Uuid| {
            let stored = self.parts.get(id)?.read::<StoredPart>().ok()?.changes;
            Some(Cow::Owned(expanded(&stored)?.into_owned()))
        };
        entry.changes.as_deref().map(expanded).into_iter().chain(entry.parts.iter().map(part))
    }

    pub(super) fn position(&self, id: Uuid) -> Option<usize> {
        self.entries.binary_search_by_key(&id, |entity| entity.id()).ok()
    }

    pub(super) fn entities(&self) -> &[Arc<Entity>] {
        &self.entries
    }
}

/// Whether the changes of a stored entry can have this text. Reads no JSON.
pub(super) fn may_contain(entry: &Entity, text: &str) -> bool {
    entry.contains(text) || entry.contains(COMPRESSED.encode_utf8(&mut [0; 4]))
}

impl EntryWriter {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { chunks: Vec::new(), open: String::new(), count: 0, room: Some(bytes_max) }
    }

    pub(super) fn push(&mut self, line: &str) {
        self.count += 1;
        if self.room.is_none() {
            return;
        }
        if !self.open.is_empty() {
            self.open.push('\n');
        }
        self.open.push_str(line);
        if self.open.len() >= CHUNK_LEN {
            self.close_chunk();
        }
    }

    /// Returns the entry and its parts; nothing if there are no lines, unless a rollout was aborted.
    pub(super) fn finish(
        mut self,
        author: &HistoryAuthor,
        rollout: Option<RecordedRollout>,
        previous: Option<Uuid>,
        revision: Revision,
        at_ms: u64,
    ) -> Vec<Entity> {
        if self.count == 0 && rollout.as_ref().is_none_or(|rollout| rollout.reason.is_none()) {
            return Vec::new();
        }
        self.close_chunk();
        let mut chunks = self.chunks.into_iter();
        let changes = chunks.next();
        let part = |changes: String| entity(Kind::HISTORY_PARTS, &json!({ "id": Uuid::new_v4(), "changes": changes }));
        let mut entities: Vec<_> = chunks.filter_map(part).collect();
        let entry = HistoryEntry {
            id: next_id(previous, at_ms),
            previous,
            revision: revision.to_string(),
            at_ms,
            actor: storable(&author.actor),
            client: author.client.map(|client| client.to_string()),
            consumer: author.consumer.as_deref().and_then(storable),
            action: author.action.as_deref().and_then(storable),
            count: self.count,
            changes,
            parts: entities.iter().map(Entity::id).collect(),
            is_incomplete: self.room.is_none(),
            rollout,
        };
        entities.extend(entity(Kind::HISTORY_ENTRIES, &json!(entry)));
        entities
    }

    fn close_chunk(&mut self) {
        let text = std::mem::take(&mut self.open);
        if text.is_empty() {
            return;
        }
        let stored = Some(text).filter(|text| text.len() <= TEXT_LEN_MAX).and_then(compressed);
        let stored = stored.filter(|stored| stored.len() <= STORED_LEN_MAX);
        self.room = self.room.zip(stored.as_ref()).and_then(|(room, stored)| room.checked_sub(stored.len()));
        match self.room {
            Some(_) => self.chunks.extend(stored),
            None => self.chunks.truncate(1),
        }
    }
}

/// Returns a UUID of version 7 for the time `at_ms`, or the next one after `previous` if that is not earlier.
pub(super) fn next_id(previous: Option<Uuid>, at_ms: u64) -> Uuid {
    const COUNTER: u64 = (1 << COUNTER_BITS) - 1;
    let order_of = |id: Uuid| (time_of(id) << COUNTER_BITS) | (id.as_u64_pair().0 & COUNTER);
    let order = previous.map_or(0, |id| order_of(id) + 1).max(at_ms << COUNTER_BITS).min((1 << 60) - 1);
    let high = ((order >> COUNTER_BITS) << 16) | 0x7000 | (order & COUNTER);
    Uuid::from_u64_pair(high, Uuid::new_v4().as_u64_pair().1)
}

/// Returns the time in an id, in Unix milliseconds. It is never before the time of its entry.
pub(super) fn time_of(id: Uuid) -> u64 {
    id.as_u64_pair().0 >> 16
}

fn entity(kind: Kind, doc: &serde_json::Value) -> Option<Entity> {
    Entity::from_doc(kind, doc.as_object()?)
}

/// Returns a name without what stores and peers refuse: null characters, and the empty text.
fn storable(name: &str) -> Option<String> {
    let name: String = name.chars().filter(|character| !character.is_control()).take(AUTHOR_CHARS_MAX).collect();
    (!name.is_empty()).then_some(name)
}

pub(crate) fn compressed(text: String) -> Option<String> {
    if text.len() < COMPRESSED_LEN_MIN {
        return Some(text);
    }
    // Level 1 has a fixed code, with which the digits of ids take twice the space.
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::new(2));
    encoder.write_all(text.as_bytes()).ok()?;
    Some(format!("{COMPRESSED}{}", STANDARD_NO_PAD.encode(encoder.finish().ok()?)))
}

pub(crate) fn expanded(stored: &str) -> Option<Cow<'_, str>> {
    let Some(encoded) = stored.strip_prefix(COMPRESSED) else { return Some(stored.into()) };
    let bytes = STANDARD_NO_PAD.decode(encoded).ok()?;
    let mut text = String::new();
    DeflateDecoder::new(&bytes[..]).take(TEXT_LEN_MAX as u64 + 1).read_to_string(&mut text).ok()?;
    (text.len() <= TEXT_LEN_MAX).then_some(text.into())
}
