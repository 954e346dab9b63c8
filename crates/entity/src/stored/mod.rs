//! `Entity`, the immutable form in which entities are kept in memory, and `Change`, an entity's new state or deletion.

pub mod api_key;
pub mod batch;
pub mod checked;
mod customers;
pub mod index;
pub mod known_fields;
pub(super) mod packed;

use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use tidegate_proto::Stamp;
use uuid::Uuid;

use crate::declare::FieldType;
use crate::doc::{Doc, Reference};
use crate::kind::Kind;
use crate::kinds::plugin::CONDITION;
use crate::kinds::{billing_tags, setting_tags};
use crate::stored::packed::pack::{pack, pack_text, plain_string};
use crate::stored::packed::{Packed, PackedValue};
use crate::syntax::condition::PluginCondition;

/// Bytes that each entity counts for beside its document, in the limits of the history and of rollouts.
const OVERHEAD_BYTES: usize = 256;
/// Resident bytes of an entity beside its document: the `Arc`, and about six entries in indexes.
const ROW_BYTES: usize = 140;
/// Resident bytes of a compiled entity beside those of a row, and beside a second copy of its document.
const COMPILED_BYTES: usize = 1_500;
/// Length in bytes of a packed document above which its digest is stored behind it. Computing the digest parses the
/// document, and the catalog needs it under its lock.
const UNDIGESTED_LEN_MAX: usize = 4_096;
const DIGEST_LEN: usize = size_of::<u128>();

/// An immutable entity. The document is kept in a packed encoding, since a JSON tree takes 50 times the memory.
#[derive(Debug, PartialEq, Eq)]
pub struct Entity {
    pub(super) kind: Kind,
    pub(super) id: Uuid,
    /// The packed document. That of more than `UNDIGESTED_LEN_MAX` bytes is followed by its digest.
    packed: Box<[u8]>,
    /// From the tags, because each metered request reads that of its route.
    cost: Option<u32>,
}

impl Entity {
    fn new(kind: Kind, id: Uuid, mut packed: Box<[u8]>) -> Self {
        if packed.len() > UNDIGESTED_LEN_MAX {
            let digest = Packed { kind, id, bytes: &packed }.digest();
            packed = [&packed[..], &digest.to_le_bytes()[..]].concat().into();
        }
        let entity = Self { kind, id, packed, cost: None };
        let tag = entity.tag_value(setting_tags::COST.prefix);
        Self { cost: tag.and_then(billing_tags::parse_cost).and_then(|units| units.try_into().ok()), ..entity }
    }

    /// Creates an entity from a document that was validated before: by `write::prepare`, or on the node that wrote it.
    /// Returns `None` when `id` is not a UUID.
    pub fn from_doc(kind: Kind, doc: &Doc) -> Option<Self> {
        let id = doc.get("id")?.as_str()?.parse().ok()?;
        Some(Self::new(kind, id, pack(kind, doc)))
    }

    /// Creates an entity from stored JSON text. Returns `None` when the text is not an object with a UUID as `id`.
    pub fn from_text(kind: Kind, text: &str) -> Option<Self> {
        match pack_text(kind, text) {
            Some((id, packed)) => Some(Self::new(kind, id, packed)),
            None => Self::from_doc(kind, &serde_json::from_str::<Doc>(text).ok()?),
        }
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    pub fn id(&self) -> Uuid {
        self.id
    }

    /// Returns the document as JSON text.
    pub fn text(&self) -> String {
        self.packed().to_json()
    }

    /// Deserialises the document into a struct such as `Route`. The error is serde's message.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, Box<str>> {
        serde_json::from_str(&self.text()).map_err(|error| error.to_string().into())
    }

    /// Returns only the members that the catalog indexes (unique fields, foreign keys, tags), and undeclared members.
    pub fn indexed_members(&self) -> Doc {
        let together = self.kind.unique_together;
        self.packed().select(|field| {
            let is_foreign_key = matches!(field.field_type, FieldType::Foreign { .. });
            field.unique || is_foreign_key || field.name == "tags" || together.contains(&field.name)
        })
    }

    /// Returns the members with these names. Cheaper than `doc`, for a search in all entities of a kind.
    pub fn members(&self, names: &[&str]) -> Doc {
        self.packed().select(|field| names.contains(&field.name))
    }

    /// Returns the value of a declared member that is a string. Decodes no other member.
    pub fn text_member(&self, name: &str) -> Option<Cow<'_, str>> {
        let (field, value) = self.packed().member(name).filter(|(_, value)| *value != PackedValue::Null)?;
        if let Some(plain) = value.text().and_then(plain_string) {
            return Some(plain.into());
        }
        let mut text = String::new();
        value.write(&mut text, field);
        serde_json::from_str(&text).ok().map(Cow::Owned)
    }

    /// Returns the id in a declared foreign key. Decodes no other member.
    pub fn reference(&self, name: &str) -> Option<Uuid> {
        let (field, value) = self.packed().member(name)?;
        match (field.field_type, value) {
            (FieldType::Foreign { .. }, PackedValue::Id(id)) => Some(id),
            (FieldType::Foreign { .. }, other) => serde_json::from_str::<Reference>(other.text()?).ok().map(|it| it.id),
            _ => None,
        }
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
        let tags = self.packed().member("tags")?.1.text()?.strip_prefix('[')?.strip_suffix(']')?;
        // A tag has no comma.
        tags.split(',').find_map(|tag| tag.strip_prefix('"')?.strip_prefix(prefix)?.strip_suffix('"'))
    }

    /// Returns the condition of a plugin. Fails for one that only a newer release can evaluate.
    pub fn condition(&self) -> Result<Option<Arc<PluginCondition>>, String> {
        self.text_member(CONDITION).map(|text| PluginCondition::parse(&text)).transpose()
    }

    /// Returns the tags. Decodes no other member.
    pub fn tags(&self) -> Vec<String> {
        let text = self.packed().member("tags").and_then(|(_, value)| value.text());
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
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
        match self.packed().member("created_at")?.1 {
            PackedValue::Integer(seconds) => Some(seconds.into()),
            other => other.text()?.split('.').next()?.parse().ok(),
        }
    }

    /// Returns a hash of the document. It is the same on all nodes with this version.
    pub fn digest(&self) -> u128 {
        match self.packed.last_chunk() {
            Some(digest) if self.packed.len() > UNDIGESTED_LEN_MAX => u128::from_le_bytes(*digest),
            _ => self.packed().digest(),
        }
    }

    /// Adds the values of some declared members to a hash. Decodes none of them.
    pub fn hash_members(&self, names: &[&str], hasher: &mut impl Hasher) {
        for name in names {
            self.packed().member(name).map(|(_, value)| value).hash(hasher);
        }
    }

    /// Returns the number of bytes that the entity counts for in the limits of the history and of rollouts.
    pub(crate) fn size(&self) -> usize {
        self.packed().bytes.len() + OVERHEAD_BYTES
    }

    /// Returns about the resident bytes that the entity causes in a node, with its indexes and its compiled form.
    pub fn memory_bytes(&self) -> usize {
        let document = self.packed.len().next_multiple_of(16);
        let compiled = if self.kind.stays_packed() { 0 } else { COMPILED_BYTES + document };
        ROW_BYTES + document + compiled
    }

    /// Whether both documents have the same text, apart from the `ignored` fields. Parses neither.
    pub(crate) fn has_text_of(&self, other: &Self, ignored: &[&str]) -> bool {
        self.packed().members_except(ignored).eq(other.packed().members_except(ignored))
    }

    pub(crate) fn packed(&self) -> Packed<'_> {
        let mut bytes = &*self.packed;
        if bytes.len() > UNDIGESTED_LEN_MAX {
            bytes = &bytes[..bytes.len() - DIGEST_LEN];
        }
        Packed { kind: self.kind, id: self.id, bytes }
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
