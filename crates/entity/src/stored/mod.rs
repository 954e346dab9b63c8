//! `Entity`, the immutable form in which entities are kept in memory, and `Change`, an entity's new state or deletion.

pub mod batch;
pub mod checked;
pub(super) mod packed;

use std::sync::Arc;

use serde::de::DeserializeOwned;
use tidegate_proto::Stamp;
use uuid::Uuid;

use crate::declare::FieldType;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kinds::{billing_tags, setting_tags};

/// Memory in bytes that an entity takes besides its document: the `Arc`, and its places in the catalog, among the stamps
/// and in the registers of the embedded store.
const OVERHEAD_BYTES: usize = 256;

/// An immutable entity. The document is kept in a packed encoding, since a JSON tree takes 50 times the memory.
#[derive(Debug, PartialEq, Eq)]
pub struct Entity {
    pub(super) kind: Kind,
    pub(super) id: Uuid,
    pub(super) packed: Box<[u8]>,
    /// From the tags, because each metered request reads that of its route.
    cost: Option<u32>,
}

impl Entity {
    fn new(kind: Kind, id: Uuid, packed: Box<[u8]>) -> Self {
        let entity = Self { kind, id, packed, cost: None };
        let tag = entity.tag_value(setting_tags::COST.prefix);
        Self { cost: tag.and_then(billing_tags::parse_cost).and_then(|units| units.try_into().ok()), ..entity }
    }

    /// Creates an entity from a document that was validated before: by `write::prepare`, or on the node that wrote it.
    /// Returns `None` when `id` is not a UUID.
    pub fn from_doc(kind: Kind, doc: &Doc) -> Option<Self> {
        let id = doc.get("id")?.as_str()?.parse().ok()?;
        Some(Self::new(kind, id, packed::pack(kind, doc)))
    }

    /// Creates an entity from stored JSON text. Returns `None` when the text is not an object with a UUID as `id`.
    pub fn from_text(kind: Kind, text: &str) -> Option<Self> {
        Self::from_doc(kind, &serde_json::from_str::<Doc>(text).ok()?)
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    pub fn id(&self) -> Uuid {
        self.id
    }

    /// Returns the document as JSON text.
    pub fn text(&self) -> String {
        packed::to_json(self.kind, &self.packed)
    }

    /// Deserialises the document into a struct such as `Route`. The error is serde's message.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, Box<str>> {
        serde_json::from_str(&self.text()).map_err(|error| error.to_string().into())
    }

    /// Returns only the members that the catalog indexes (unique fields, foreign keys, tags), and undeclared members.
    pub fn indexed_members(&self) -> Doc {
        let together = self.kind.unique_together;
        packed::select(self.kind, &self.packed, |field| {
            let is_foreign_key = matches!(field.field_type, FieldType::Foreign { .. });
            field.unique || is_foreign_key || field.name == "tags" || together.contains(&field.name)
        })
    }

    /// Returns the members with these names. Cheaper than `doc`, for a search in all entities of a kind.
    pub fn members(&self, names: &[&str]) -> Doc {
        packed::select(self.kind, &self.packed, |field| names.contains(&field.name))
    }

    /// Whether the document may contain the character U+0000. False positives are possible, false negatives are not.
    pub fn may_hold_null_character(&self) -> bool {
        memchr::memmem::find(&self.packed, b"\\u0000").is_some()
    }

    /// Whether the document contains this text, which must not need escapes in JSON. False positives are possible.
    pub fn contains(&self, text: &str) -> bool {
        memchr::memmem::find(&self.packed, text.as_bytes()).is_some()
    }

    /// Returns the rest of the first tag that begins with `prefix`, as JSON text. The prefix ends with a colon. Fast enough
    /// for requests.
    pub(crate) fn tag_value(&self, prefix: &str) -> Option<&str> {
        // Most entities have no such tag, and few colons.
        memchr::memchr_iter(b':', &self.packed).find(|at| self.packed[..=*at].ends_with(prefix.as_bytes()))?;
        let tags = packed::text_of(self.kind, &self.packed, "tags")?.strip_prefix('[')?.strip_suffix(']')?;
        // A tag has no comma.
        tags.split(',').find_map(|tag| tag.strip_prefix('"')?.strip_prefix(prefix)?.strip_suffix('"'))
    }

    /// Returns the units in the tag `cost:N` of a route.
    #[inline]
    pub fn cost(&self) -> Option<u64> {
        self.cost.map(u64::from)
    }

    /// Returns the day of the month in the tag `billing-day:N` of a consumer.
    pub fn billing_day(&self) -> Option<u8> {
        billing_tags::parse_day(self.tag_value(setting_tags::BILLING_DAY.prefix)?)
    }

    /// Returns `created_at` in Unix seconds, without parsing the document.
    pub fn created_s(&self) -> Option<i64> {
        packed::text_of(self.kind, &self.packed, "created_at")?.split('.').next()?.parse().ok()
    }

    /// Returns a hash of the document. It is the same on all nodes with this version.
    pub fn digest(&self) -> u128 {
        packed::digest(self.kind, &self.packed)
    }

    /// Returns about the number of bytes that the entity takes in the memory of a node.
    pub(crate) fn size(&self) -> usize {
        self.packed.len() + OVERHEAD_BYTES
    }

    /// Returns about the resident bytes that the entity causes in a node, with its indexes and its compiled form.
    pub fn memory_bytes(&self) -> usize {
        self.size()
    }

    /// Whether both documents have the same text, apart from the `ignored` fields. Parses neither.
    pub(crate) fn has_text_of(&self, other: &Self, ignored: &[&str]) -> bool {
        packed::members_except(self.kind, &self.packed, ignored).eq(packed::members_except(
            other.kind,
            &other.packed,
            ignored,
        ))
    }

    /// Returns the document as a JSON tree. A document that cannot be parsed is logged, and returned as an empty one.
    pub fn doc(&self) -> Doc {
        serde_json::from_str(&self.text()).unwrap_or_else(|error| {
            tracing::error!(kind = self.kind.name, id = %self.id, %error, "cannot parse the document of an entity");
            Doc::new()
        })
    }
}

/// The new state of one entity, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub kind: Kind,
    pub id: Uuid,
    /// `None` when the entity was deleted.
    pub entity: Option<Arc<Entity>>,
}

/// A change with the time and node of the write, for stores where several nodes write. Of two changes to one entity,
/// the one with the greater stamp wins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StampedChange {
    pub change: Change,
    pub stamp: Stamp,
}
