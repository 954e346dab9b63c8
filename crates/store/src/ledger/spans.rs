//! Converts transactions and entities to and from the frames that nodes exchange.
//!
//! A change that cannot be decoded is left out and logged. Its transaction still counts as received; otherwise this
//! node would request it from peers forever. Entities of kinds that only newer program versions support are kept
//! unchanged (`entity::kind::unknown_kind`).

use std::sync::Arc;

use tidegate_base::memory::compilation;
use tidegate_cluster::core::hybrid_clock::TIMESTAMP_MAX;
use tidegate_cluster::core::plausibility::span_violation;
use tidegate_cluster::core::registers::RegisterEntry;
use tidegate_entity::declare::violations::Violations;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::validate::recheck::recheck;
use tidegate_entity::{Change, Entity, Kind, StampedChange};
use tidegate_proto::frame::{EntityChange, EntityRecord, FRAME_LEN_MAX, Span};
use tidegate_proto::{Revision, Stamp};
use uuid::Uuid;

/// Maximum size in bytes of a transaction that is sent as a span. For a longer one only its position is sent, and peers
/// request the complete contents.
const SPAN_LEN_MAX: usize = FRAME_LEN_MAX / 4;

/// Length in bytes that the documents of most entities do not reach.
const SMALL_TEXT_LEN: usize = 2_048;

/// A span, which is one or more consecutive transactions of one origin, with parsed documents.
#[derive(Clone, Debug)]
pub struct DecodedSpan {
    pub epoch: u64,
    pub origin: String,
    /// Number of the last transaction before the span.
    pub after: u64,
    /// Number of the last transaction in the span.
    pub upto: u64,
    pub changes: Vec<StampedChange>,
    /// Number of changes that are left out because their documents are invalid.
    pub rejected: usize,
}

/// Encodes the changes of a shared database between the revision number `after` and `revision`.
pub fn from_database(changes: &[Change], after: u64, revision: Revision) -> Span {
    let changed = changes.iter().map(|change| encode_change(change, revision.number));
    span(revision.epoch, String::new(), after, revision.number, changed)
}

/// Encodes a transaction that this node wrote. `origin` is the name under which this process numbers its transactions,
/// and `number` is the number of this one.
pub fn of_own_transaction(changes: &[StampedChange], epoch: u64, origin: &str, number: u64) -> Span {
    let changed = changes.iter().map(|stamped| encode_change(&stamped.change, stamped.stamp.time));
    span(epoch, origin.to_owned(), number - 1, number, changed)
}

/// Returns a span without changes, which announces only the revision of a database.
pub fn position(revision: Revision) -> Span {
    span(revision.epoch, String::new(), revision.number, revision.number, [])
}

/// Decodes a span. Parses every document, and validates it if `plugins` are given. If the span has many changes, call
/// this on a background thread.
pub fn decode(span: Span, plugins: Option<&Plugins>) -> DecodedSpan {
    let Span { epoch, origin, after, upto, changes } = span;
    let count = changes.len();
    let decoded = changes.into_iter().filter_map(|changed| {
        let stamp = Stamp { epoch, time: changed.time, origin: origin.clone() };
        decode_change(&changed.kind, changed.id, changed.text.as_deref(), stamp, plugins)
    });
    let changes: Vec<_> = decoded.collect();
    DecodedSpan { epoch, origin, after, upto, rejected: count - changes.len(), changes }
}

/// Whether a record can be decoded and its document is valid. Logs the reason if not. Always true without `plugins`.
pub fn is_valid(record: &EntityRecord, plugins: Option<&Plugins>) -> bool {
    let stamp = Stamp { epoch: 0, time: record.time, origin: record.origin.clone() };
    plugins.is_none() || decode_change(&record.kind, record.id, record.text.as_deref(), stamp, plugins).is_some()
}

/// Decodes one record of a node's complete contents.
pub fn decode_record(epoch: u64, record: &EntityRecord) -> Option<StampedChange> {
    let stamp = Stamp { epoch, time: record.time, origin: record.origin.clone() };
    decode_change(&record.kind, record.id, record.text.as_deref(), stamp, None)
}

/// Encodes an entity without a timestamp, for single-leader replication.
pub fn encode_entity(entity: &Entity) -> EntityRecord {
    EntityRecord {
        kind: entity.kind().name.to_owned(),
        id: *entity.id().as_bytes(),
        time: 0,
        origin: String::new(),
        text: Some(entity.text()),
    }
}

/// Encodes an entity with its timestamp, or its tombstone if `entity` is `None`.
pub fn encode_register(entry: &RegisterEntry<'_>, entity: Option<&Arc<Entity>>) -> EntityRecord {
    EntityRecord {
        kind: entry.kind.to_owned(),
        id: *entry.id,
        time: entry.time,
        origin: entry.origin.to_owned(),
        text: entity.map(|entity| entity.text()),
    }
}

/// Creates a span. Only its position is kept if it is longer than `SPAN_LEN_MAX`, or if it has more transactions than
/// changes, which peers reject: a transaction of the database may contain nothing that this version can decode.
fn span(epoch: u64, origin: String, after: u64, upto: u64, changes: impl IntoIterator<Item = EntityChange>) -> Span {
    let mut span = Span { epoch, origin, after, upto, changes: Vec::new() };
    let mut least_len = 0;
    for change in changes {
        least_len += change.id.len() + change.text.as_ref().map_or(0, String::len);
        span.changes.push(change);
        // The rest of a large import would be encoded only to be dropped.
        if least_len > SPAN_LEN_MAX {
            break;
        }
    }
    if span.size() > SPAN_LEN_MAX || span_violation(&span).is_some() {
        return Span { after: upto, changes: Vec::new(), ..span };
    }
    span
}

fn encode_change(change: &Change, time: u64) -> EntityChange {
    EntityChange {
        kind: change.kind.name.to_owned(),
        id: *change.id.as_bytes(),
        time,
        text: change.entity.as_ref().map(|entity| entity.text()),
    }
}

/// Returns the work of decoding a document, in multiples of that for a small one.
pub(super) fn weight(text: Option<&str>) -> usize {
    1 + text.map_or(0, str::len) / SMALL_TEXT_LEN
}

/// Validates an entity of a peer. Its schemas are not compiled here, because later revocations would wait for that.
pub(super) fn check_of_peer(entity: &Entity, plugins: &Plugins) -> Result<(), Violations> {
    compilation::deferring(|| recheck(entity, plugins))
}

/// Decodes the document of one entity.
pub fn decode_entity(kind: &str, id: Uuid, text: &str) -> Option<Change> {
    let kind = Kind::named_or_unknown(kind)?;
    let entity = Entity::from_text(kind, text).filter(|entity| entity.id() == id)?;
    Some(Change { kind, id, entity: Some(Arc::new(entity)) })
}

fn decode_change(
    kind: &str,
    id: [u8; 16],
    text: Option<&str>,
    stamp: Stamp,
    plugins: Option<&Plugins>,
) -> Option<StampedChange> {
    let id = Uuid::from_bytes(id);
    let change = match text {
        _ if stamp.time > TIMESTAMP_MAX => None,
        Some(text) => decode_entity(kind, id, text),
        None => Kind::named_or_unknown(kind).map(|kind| Change { kind, id, entity: None }),
    };
    let Some(change) = change else {
        tracing::error!(kind, %id, origin = stamp.origin, "cannot decode a change of a peer; it is left out");
        return None;
    };
    if let (Some(plugins), Some(entity)) = (plugins, &change.entity)
        && let Err(violations) = check_of_peer(entity, plugins)
    {
        let reason = violations.message_without_values();
        tracing::error!(kind, %id, origin = stamp.origin, reason, "invalid entity of a peer; it is left out");
        return None;
    }
    Some(StampedChange { change, stamp })
}
