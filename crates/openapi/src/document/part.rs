//! Reads the parts of an OpenAPI document. Each part has its JSON pointer, with which errors and remarks name it.
//!
//! A `$ref` is followed only when its object is read, so a broken one in an unused part does no harm.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::fmt::Display;

use percent_encoding::percent_decode_str;
use referencing::unescape_segment;
use tidegate_base::memory::compilation;
use tidegate_entity::syntax::excerpt::shorten;

use crate::document::remarks::Remarks;
use crate::json::{self, JsonBounds, JsonError, JsonKind, JsonMistake, JsonNode, JsonTree, escaped_name};

/// Maximum size of a document in bytes; several times that of the largest public APIs.
pub const DOCUMENT_BYTES_MAX: usize = 64 << 20;
/// Maximum bytes that a reader of the document reads and copies. References and inherited plugins multiply the parts of a document.
const EXPANDED_BYTES_MAX: usize = 256 << 20;
/// Estimated memory in bytes of a `DocumentPart` without its pointer.
const PART_BYTES: usize = 100;
/// Estimated memory in bytes for each byte of a JSON document while it is read, and of a YAML document while it is converted.
const JSON_BYTES_PER_BYTE: usize = 3;
const YAML_BYTES_PER_BYTE: usize = 8;
/// Maximum length in bytes of a path, a URL or a name.
const TEXT_BYTES_MAX: usize = 2_048;
/// Maximum length of a chain of references.
const REFERENCES_MAX: usize = 32;

/// Number of members from which an object that references pass gets an index.
const INDEXED_MEMBERS_MIN: usize = 32;
const BOUNDS: JsonBounds = JsonBounds { depth_max: 128, values_max: usize::MAX };

/// Schemas need `convert_strictly_to_json`, because `enum: [yes, no]` lists strings. The configs of plugins need
/// `convert_to_json`, which reads them as Kong does.
pub(crate) type YamlReader = fn(&[u8]) -> Result<(String, Vec<String>), String>;

pub(crate) struct OpenapiDocument<'t> {
    pub version: OpenapiVersion,
    tree: JsonTree<'t>,
    /// The positions of members by their names, by the position of their object.
    indexes: RefCell<HashMap<usize, HashMap<Box<str>, usize>>>,
    /// The rest of `EXPANDED_BYTES_MAX`.
    bytes_left: Cell<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OpenapiVersion {
    V3_0,
    V3_1,
    V3_2,
}

/// A value in the document.
#[derive(Clone)]
pub(crate) struct DocumentPart<'d> {
    pub document: &'d OpenapiDocument<'d>,
    pub value: JsonNode<'d>,
    /// As in a `$ref`, such as `#/paths/~1pets/get`.
    pub pointer: String,
}

/// The members of an object, followed by those that it inherits through `$ref`.
#[derive(Default)]
pub(crate) struct DocumentObject<'d> {
    pub members: Vec<(&'d str, DocumentPart<'d>)>,
    positions: HashMap<&'d str, usize>,
}

impl<'t> OpenapiDocument<'t> {
    /// Parses a document in JSON or YAML, and checks its version. YAML is first converted to JSON text, which is
    /// stored in `converted` so that the result can borrow from it.
    pub(crate) fn parse(
        file: &'t [u8],
        yaml: YamlReader,
        converted: &'t mut String,
        remarks: &mut Remarks,
    ) -> Result<Self, String> {
        if file.len() > DOCUMENT_BYTES_MAX {
            let limit_mib = DOCUMENT_BYTES_MAX >> 20;
            return Err(format!("it is larger than {limit_mib} MiB: remove its schemas and examples, or split it"));
        }
        compilation::reserve(file.len() * JSON_BYTES_PER_BYTE)?;
        let tree = match json::read(file, BOUNDS) {
            Ok(tree) if tree.root().is_object() => tree,
            // Reading such a file again as YAML would take ten times as long.
            Err(JsonError { mistake: JsonMistake::Syntax, at }) if file.starts_with(b"{") && at == file.len() => {
                let line = memchr::memchr_iter(b'\n', file).count() + 1;
                return Err(format!("the JSON is cut off in line {line}: save the whole document"));
            }
            _ => {
                compilation::check(file.len() * YAML_BYTES_PER_BYTE)?;
                *converted = as_json(file, yaml, remarks)?;
                // Aliases can make the JSON much longer than the YAML.
                compilation::release(file.len() * JSON_BYTES_PER_BYTE);
                compilation::reserve(converted.len() * (1 + JSON_BYTES_PER_BYTE))?;
                json::read(converted.as_bytes(), BOUNDS).map_err(|_| "it is nested too deeply: flatten it")?
            }
        };

        let bytes_left = Cell::new(EXPANDED_BYTES_MAX);
        let mut document = Self { version: OpenapiVersion::V3_0, tree, indexes: RefCell::default(), bytes_left };
        document.version = document.stated_version()?;
        Ok(document)
    }

    pub(crate) fn root(&self) -> DocumentPart<'_> {
        DocumentPart { document: self, value: self.tree.root(), pointer: "#".to_owned() }
    }

    /// Returns the value at a JSON pointer, such as `/components/schemas/Pet`, within `outer`.
    pub(crate) fn find<'d>(&'d self, outer: JsonNode<'d>, pointer: &str) -> Option<JsonNode<'d>> {
        let mut steps = pointer.split('/');
        steps.next().filter(|before| before.is_empty())?;
        steps.try_fold(outer, |outer, step| match outer.kind() {
            JsonKind::Array => outer.elements().nth(step.parse().ok()?),
            _ => self.member(outer, &unescape_segment(step)),
        })
    }

    /// As `JsonNode::get`, in constant time.
    pub(crate) fn member<'d>(&'d self, object: JsonNode<'d>, name: &str) -> Option<JsonNode<'d>> {
        if object.len() < INDEXED_MEMBERS_MIN {
            return object.get(name);
        }
        let mut indexes = self.indexes.borrow_mut();
        let new_index = || object.members().map(|(name, member)| (name.into(), member.position())).collect();
        let position = indexes.entry(object.position()).or_insert_with(new_index).get(name)?;
        Some(self.tree.at(*position))
    }

    /// Counts bytes that a reader takes, and fails once it has taken too many.
    pub(crate) fn charge(&self, bytes: usize) -> Result<(), &'static str> {
        let too_large = "the document is too large once its references and plugins are expanded: split it";
        self.bytes_left.set(self.bytes_left.get().checked_sub(bytes).ok_or(too_large)?);
        Ok(())
    }

    fn stated_version(&self) -> Result<OpenapiVersion, String> {
        let root = self.root().object()?;
        let Some(part) = root.get("openapi") else {
            return Err(match root.get("swagger") {
                Some(part) => part.error("this is Swagger 2: convert it to OpenAPI 3 first, as with swagger2openapi"),
                None => "it has no field 'openapi' at the top level: name a document of OpenAPI 3.0 to 3.2".to_owned(),
            });
        };
        // YAML reads `3.0` without quotes as a number.
        let version = part.value.as_numeral().map_or_else(|| part.text(), |number| Ok(number.to_owned()))?;
        match Vec::from_iter(version.split('.'))[..] {
            ["3"] | ["3", "0", ..] => Ok(OpenapiVersion::V3_0),
            ["3", "1", ..] => Ok(OpenapiVersion::V3_1),
            ["3", "2", ..] => Ok(OpenapiVersion::V3_2),
            _ => Err(part.error(format!("version {version} is not supported: convert it to OpenAPI 3.0 to 3.2"))),
        }
    }
}

/// Converts YAML, or JSON in another encoding than plain UTF-8.
fn as_json(file: &[u8], yaml: YamlReader, remarks: &mut Remarks) -> Result<String, String> {
    let unreadable = |error: String| format!("it cannot be read as YAML or JSON: {}", shorten(&error));
    let (text, warnings) = yaml(file).map_err(unreadable)?;
    for warning in warnings {
        remarks.add(warning, "#");
    }
    Ok(text)
}

/// Returns an error that names a place in the document.
pub(crate) fn error_at(pointer: &str, problem: impl Display) -> String {
    format!("at {}: {}", shorten(pointer), shorten(&problem.to_string()))
}

/// Returns the JSON pointer in a `$ref`. The error is for a reference to another file.
pub(crate) fn pointer_of(reference: &str) -> Result<String, String> {
    let way_out = "bundle the document into one file first, as with 'redocly bundle'";
    let outside = || format!("'{reference}' is outside of this document, and is not fetched: {way_out}");
    Ok(percent_decode_str(reference.strip_prefix('#').ok_or_else(outside)?).decode_utf8_lossy().into_owned())
}

pub(crate) fn missing_target(reference: &str) -> String {
    format!("the document has nothing at '{reference}': correct the reference")
}

impl<'d> DocumentPart<'d> {
    /// Returns an error that names this part.
    pub(crate) fn error(&self, problem: impl Display) -> String {
        error_at(&self.pointer, problem)
    }

    /// Returns a string, or the digits of an integer. The number 1.10 is an error, because it is read as 1.1.
    pub(crate) fn text(&self) -> Result<String, String> {
        let integer = self.value.as_numeral().filter(|_| self.value.kind() == JsonKind::Integer);
        let text = self.value.as_str().or(integer);
        let text = text.ok_or_else(|| self.error("expected a string: write the value in quotes"))?;
        self.bounded(text).map(str::to_owned)
    }

    /// Returns a text that belongs to this part, unless it is too long.
    pub(crate) fn bounded<'t>(&self, text: &'t str) -> Result<&'t str, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(self.error(format!("the text is longer than {TEXT_BYTES_MAX} bytes: shorten it")));
        }
        Ok(text)
    }

    pub(crate) fn list(&self) -> Result<Vec<Self>, String> {
        if !self.value.is_array() {
            return Err(self.error("expected a list"));
        }
        self.value.elements().enumerate().map(|(at, element)| self.child(&at.to_string(), element)).collect()
    }

    /// Reads an object, and follows its `$ref`. Null is an empty object.
    pub(crate) fn object(&self) -> Result<DocumentObject<'d>, String> {
        let mut object = DocumentObject::default();
        let mut visited = Vec::new();
        let mut part = self.clone();
        while let Some(reference) = part.add_members_to(&mut object)? {
            visited.push(part.pointer);
            part = reference.target()?;
            if visited.contains(&part.pointer) {
                return Err(reference.error(format!("the references form a cycle through {}: break it", part.pointer)));
            }
            if visited.len() > REFERENCES_MAX {
                return Err(self.error(format!("more than {REFERENCES_MAX} references follow each other: skip some")));
            }
        }
        Ok(object)
    }

    /// Counts bytes that a reader takes for this part, and fails once it has taken too many.
    pub(crate) fn charge(&self, bytes: usize) -> Result<(), String> {
        self.document.charge(bytes).map_err(|problem| self.error(problem))
    }

    /// Adds the members that `object` lacks so far. Returns the member `$ref`.
    fn add_members_to(&self, object: &mut DocumentObject<'d>) -> Result<Option<Self>, String> {
        if !self.value.is_object() && !self.value.is_null() {
            return Err(self.error("expected an object"));
        }
        let mut reference = None;
        for (name, value) in self.value.members() {
            let member = self.child(name, value)?;
            if name == "$ref" {
                reference = Some(member);
            } else if !object.positions.contains_key(name) {
                object.positions.insert(name, object.members.len());
                object.members.push((name, member));
            }
        }
        Ok(reference)
    }

    /// Returns the part to which this `$ref` refers.
    fn target(&self) -> Result<Self, String> {
        let reference = self.text()?;
        let pointer = pointer_of(&reference).map_err(|problem| self.error(problem))?;
        let value = self.document.find(self.document.tree.root(), &pointer);
        let value = value.ok_or_else(|| self.error(missing_target(&reference)))?;
        Ok(Self { document: self.document, value, pointer: format!("#{pointer}") })
    }

    fn child(&self, name: &str, value: JsonNode<'d>) -> Result<Self, String> {
        let pointer = format!("{}/{}", self.pointer, escaped_name(name));
        self.charge(PART_BYTES + pointer.len())?;
        Ok(Self { document: self.document, value, pointer })
    }
}

impl<'d> DocumentObject<'d> {
    /// Returns a member, unless it is absent or null.
    pub(crate) fn get(&self, name: &str) -> Option<&DocumentPart<'d>> {
        self.stated(name).filter(|member| !member.value.is_null())
    }

    /// Returns a member, even if it is null.
    pub(crate) fn stated(&self, name: &str) -> Option<&DocumentPart<'d>> {
        let (_, member) = self.members.get(*self.positions.get(name)?)?;
        Some(member)
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, String> {
        self.get(name).map(DocumentPart::text).transpose()
    }

    /// Returns a member that is true or false.
    pub(crate) fn flag(&self, name: &str) -> Result<Option<bool>, String> {
        let read = |part: &DocumentPart<'_>| match part.value.kind() {
            JsonKind::True | JsonKind::False => Ok(part.value.is_true()),
            _ => Err(part.error("expected true or false, without quotes")),
        };
        self.get(name).map(read).transpose()
    }

    /// Returns a member that is a list. An absent one is empty.
    pub(crate) fn list(&self, name: &str) -> Result<Vec<DocumentPart<'d>>, String> {
        Ok(self.get(name).map(DocumentPart::list).transpose()?.unwrap_or_default())
    }

    /// Returns a member that is an object. An absent one is empty.
    pub(crate) fn object(&self, name: &str) -> Result<Self, String> {
        Ok(self.get(name).map(DocumentPart::object).transpose()?.unwrap_or_default())
    }

    /// Names the extensions of decK in this object, except for those that begin with one of `translated`.
    pub(crate) fn name_ignored_extensions(&self, translated: &[&str], remarks: &mut Remarks) {
        for (name, member) in &self.members {
            if name.starts_with("x-kong-") && !translated.iter().any(|known| name.starts_with(known)) {
                let way_out = "add what it sets to the configuration yourself";
                remarks.add(format!("{} is not translated here: {way_out}", shorten(name)), &member.pointer);
            }
        }
    }

    /// Names the members that are neither extensions nor among the words of `known`. A misspelt `security` would
    /// otherwise leave an operation open without notice.
    pub(crate) fn name_unknown_fields(&self, known: &str, remarks: &mut Remarks) {
        for (name, member) in &self.members {
            if !name.starts_with("x-") && !known.split(' ').any(|field| field == *name) {
                let text =
                    format!("OpenAPI has no field '{}' here, so it is ignored: check its spelling", shorten(name));
                remarks.add(text, &member.pointer);
            }
        }
    }
}
