//! A parsed declarative document in compact form: its lists of entities, with the fields of each entity as JSON text.
//!
//! Not a tree of values, because that takes twenty times the memory of the text and more. Only one entity at a time is
//! a tree, of a limited size, and the number of entities is limited by the length of the text.

use std::cell::Cell;
use std::{fmt, io};

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use tidegate_base::pace;

use crate::declarative::config_entity::nested_kinds;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::syntax::bounded_tree::{LIST_BYTES_PER_BYTE, TreeReader, repeated_member};
use crate::syntax::excerpt::shorten;

/// Memory in bytes that the tree of one entity may take in addition to the length of the text. A list of 150,000
/// addresses fits.
const ENTITY_BYTES_MAX: usize = 20 << 20;
/// Number of entities that a text of any length may have.
const ENTITIES_MIN: usize = 16_384;
/// Bytes of text for each further entity. A consumer with nothing but a short name has about as many.
const TEXT_BYTES_PER_ENTITY: usize = 20;
/// Maximum number of repeated names at the top level that a warning lists.
const REPEATED_MAX: usize = 20;

/// A parsed document.
#[derive(Debug, Default)]
pub struct Outline {
    /// The members at the top level that are not lists of entities.
    pub members: Doc,
    pub(super) lists: Vec<OutlineList>,
    /// Warnings about the text.
    pub(super) warnings: Vec<String>,
    /// The description of an invisible character in the text, which is the likely cause of any errors.
    pub(super) stray_character: Option<String>,
}

/// A member of the document or of an entity that should be a list of entities.
#[derive(Debug)]
pub(super) struct OutlineList {
    pub name: &'static str,
    /// `None`: the member is not a list. An entry is `None` if it is not an object.
    pub entries: Option<Vec<Option<ListEntry>>>,
}

/// An entity in a list.
#[derive(Debug)]
pub(super) struct ListEntry {
    /// A JSON object with all members except `lists`.
    pub fields: Box<str>,
    pub lists: Box<[OutlineList]>,
}

/// Reads one document within limits that follow from the length of its text.
pub(super) struct OutlineReader {
    /// Memory in bytes that the tree of one entity may take.
    entity_bytes_max: usize,
    /// Number of further entities that the document may have.
    entities_left: Cell<usize>,
    is_exhausted: Cell<bool>,
    /// Whether lists of entities are kept apart from `Outline::members`.
    finds_entities: bool,
    /// Whether each value in `Outline::members` is a string with the JSON text of that member.
    keeps_text: bool,
    /// Whether a name that occurs twice in an object below the root is an error. If not, the last value counts.
    rejects_repeated_members: bool,
    /// Whether `yes`, `no`, `on`, `off`, `y` and `n` are strings, as in YAML 1.2. Kong reads them as booleans.
    pub(super) has_strict_booleans: bool,
}

impl Outline {
    /// Writes the content of the document without the layout of its text, to compare documents.
    pub fn write_content(&self, out: &mut dyn io::Write) -> io::Result<()> {
        serde_json::to_writer(&mut *out, &self.members)?;
        write_lists(&self.lists, out)
    }
}

fn write_lists(lists: &[OutlineList], out: &mut dyn io::Write) -> io::Result<()> {
    for OutlineList { name, entries } in lists {
        write!(out, "{name}{:?}", entries.as_ref().map(Vec::len))?;
        for entry in entries.iter().flatten().flatten() {
            out.write_all(entry.fields.as_bytes())?;
            write_lists(&entry.lists, out)?;
            out.write_all(b";")?;
        }
    }
    Ok(())
}

impl OutlineReader {
    /// Creates a reader for a text of `len` bytes.
    pub(super) fn new(len: usize) -> Self {
        Self {
            entity_bytes_max: ENTITY_BYTES_MAX.saturating_add(len),
            entities_left: Cell::new(ENTITIES_MIN + len / TEXT_BYTES_PER_ENTITY),
            is_exhausted: Cell::new(false),
            finds_entities: true,
            keeps_text: false,
            rejects_repeated_members: false,
            has_strict_booleans: false,
        }
    }

    /// Like `of_tree`, for YAML 1.2.
    pub(super) fn of_strict_tree(len: usize) -> Self {
        Self { has_strict_booleans: true, ..Self::of_tree(len) }
    }

    /// Like `new`, but the whole document becomes one tree in `Outline::members`.
    pub(super) fn of_tree(len: usize) -> Self {
        Self { entity_bytes_max: ENTITY_BYTES_MAX + LIST_BYTES_PER_BYTE * len, finds_entities: false, ..Self::new(len) }
    }

    /// Like `of_tree`, but each value in `Outline::members` is a string with the JSON text of that member.
    pub(super) fn of_text(len: usize) -> Self {
        Self { keeps_text: true, ..Self::of_tree(len) }
    }

    /// Like `of_text`, for YAML 1.2.
    pub(super) fn of_strict_text(len: usize) -> Self {
        Self { keeps_text: true, ..Self::of_strict_tree(len) }
    }

    /// Makes a name that occurs twice in an object below the root an error.
    pub(super) fn rejecting_repeated_members(self) -> Self {
        Self { rejects_repeated_members: true, ..self }
    }

    /// Reads a document. `None` if it is not an object.
    pub(super) fn read<'de, D: Deserializer<'de>>(&self, document: D) -> Result<Option<Outline>, D::Error> {
        match (Part { reader: self, position: Position::Document }).deserialize(document)? {
            Content::Object(outline) => Ok(Some(outline)),
            Content::Nothing | Content::List(_) | Content::Other => Ok(None),
        }
    }

    /// Whether the document was rejected because it would take too much memory.
    pub(super) fn is_exhausted(&self) -> bool {
        self.is_exhausted.get()
    }

    /// Runs `read` with a reader for one tree.
    fn with_tree<T, E>(&self, read: impl FnOnce(&TreeReader) -> Result<T, E>) -> Result<T, E> {
        let tree = TreeReader::new(self.entity_bytes_max);
        let tree = if self.rejects_repeated_members { tree.rejecting_repeated_members() } else { tree };
        read(&tree).inspect_err(|_| self.is_exhausted.update(|before| before || tree.is_exhausted()))
    }

    fn count_entity<E: de::Error>(&self) -> Result<(), E> {
        let left = self.entities_left.get().checked_sub(1);
        self.is_exhausted.set(left.is_none());
        left.map(|left| self.entities_left.set(left))
            .ok_or_else(|| E::custom("too many entities for the text's length"))
    }
}

/// Reads the value at one position of the document.
#[derive(Clone, Copy)]
struct Part<'r> {
    reader: &'r OutlineReader,
    position: Position,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Document,
    List(Kind),
    Entity(Kind),
}

/// What a position contains.
enum Content {
    /// Null, or an empty object in place of a list. As in Kong, both are empty lists.
    Nothing,
    List(Vec<Option<ListEntry>>),
    Object(Outline),
    /// A value of a type that does not belong here.
    Other,
}

impl Part<'_> {
    /// Returns the kind of the entities that the member `name` of this object lists, and the name.
    fn list(self, name: &str) -> Option<(Kind, &'static str)> {
        let named = |kind: Kind, aliases: &[&'static str]| {
            let mut names = std::iter::once(kind.declaration().name).chain(aliases.iter().copied());
            Some((kind, names.find(|known| *known == name)?))
        };
        match self.position {
            Position::Document if self.reader.finds_entities => {
                Kind::all().iter().find_map(|kind| named(*kind, kind.file_aliases))
            }
            Position::Entity(kind) => nested_kinds(kind).iter().find_map(|(child, _)| named(*child, &[])),
            Position::Document | Position::List(_) => None,
        }
    }

    /// Reads the members of the document or of an entity.
    fn read_members<'de, A: MapAccess<'de>>(self, tree: &TreeReader, mut members: A) -> Result<Outline, A::Error> {
        let mut object = Outline::default();
        let mut repeated = Vec::new();
        while let Some(name) = members.next_key::<String>()? {
            tree.charge_member(&name, object.members.len())?;
            let is_repeated = match self.list(&name) {
                None if self.reader.keeps_text => {
                    object.members.insert(name.clone(), tree.next_value_as_text(&mut members)?.into()).is_some()
                }
                None => object.members.insert(name.clone(), members.next_value_seed(tree.value())?).is_some(),
                Some((kind, name)) => {
                    let entries = match members.next_value_seed(Self { position: Position::List(kind), ..self })? {
                        Content::List(entries) => Some(entries),
                        Content::Nothing => Some(Vec::new()),
                        Content::Object(_) | Content::Other => None,
                    };
                    let earlier = object.lists.extract_if(.., |list| list.name == name).count();
                    object.lists.push(OutlineList { name, entries });
                    earlier > 0
                }
            };
            if is_repeated && self.position != Position::Document && self.reader.rejects_repeated_members {
                return Err(de::Error::custom(repeated_member(&name)));
            }
            if is_repeated && repeated.len() < REPEATED_MAX && !repeated.contains(&name) {
                repeated.push(name);
            }
        }
        if !repeated.is_empty() {
            let keys = shorten(&repeated.join(", ")).into_owned();
            let warning = format!("keys occur more than once at the top level, and only the last counts: {keys}");
            object.warnings.push(warning);
        }
        Ok(object)
    }
}

impl<'de> DeserializeSeed<'de> for Part<'_> {
    type Value = Content;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<Content, D::Error> {
        value.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Part<'_> {
    type Value = Content;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Content, E> {
        Ok(Content::Nothing)
    }

    fn visit_none<E>(self) -> Result<Content, E> {
        Ok(Content::Nothing)
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<Content, D::Error> {
        self.deserialize(value)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Content, E> {
        Ok(Content::Other)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Content, E> {
        Ok(Content::Other)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Content, E> {
        Ok(Content::Other)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Content, E> {
        Ok(Content::Other)
    }

    fn visit_str<E>(self, _: &str) -> Result<Content, E> {
        Ok(Content::Other)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Content, A::Error> {
        let Position::List(kind) = self.position else {
            return self
                .reader
                .with_tree(|tree| tree.read(SeqAccessDeserializer::new(elements)).map(|_| Content::Other));
        };
        let mut entries = Vec::new();
        while let Some(content) = elements.next_element_seed(Self { position: Position::Entity(kind), ..self })? {
            pace::yield_point();
            self.reader.count_entity()?;
            entries.push(match content {
                Content::Object(Outline { members, lists, .. }) => {
                    Some(ListEntry { fields: Value::Object(members).to_string().as_str().into(), lists: lists.into() })
                }
                Content::Nothing | Content::List(_) | Content::Other => None,
            });
        }
        entries.shrink_to_fit();
        Ok(Content::List(entries))
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<Content, A::Error> {
        self.reader.with_tree(|tree| match self.position {
            Position::Document | Position::Entity(_) => self.read_members(tree, members).map(Content::Object),
            Position::List(_) => match tree.read(MapAccessDeserializer::new(members))? {
                Value::Object(members) if members.is_empty() => Ok(Content::Nothing),
                _ => Ok(Content::Other),
            },
        })
    }
}
