//! The schema violations of one document, as the tree and the text that Kong's Admin API returns.

use serde_json::Value;

use crate::doc::Doc;
use crate::syntax::excerpt::{shorten, shorten_tree, truncate};
use crate::syntax::lua_table::{block, sorted};

/// Maximum number of texts about fields that an error shows. Each unknown member of the input has one.
const SHOWN_MAX: usize = 100;

/// Error text of a custom rule, with the part of the document that the text is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// The entity as a whole. Reported under `@entity`.
    Entity(String),
    /// The field at a dotted path.
    Field(&'static str, String),
}

/// All schema violations of one document (Kong's error code 2).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Violations {
    /// Error texts of rules over several fields, in the order of the rules' declaration.
    pub entity: Vec<String>,
    /// Error texts of fields, in a tree of the document's structure: an object for a record or foreign key, and for a
    /// list an array with null in place of valid elements.
    pub fields: Doc,
}

impl Violations {
    /// Returns the value of `fields` in Kong's error body: the tree, with the texts about the entity under `@entity`.
    pub fn into_doc(self) -> Doc {
        let mut doc = self.fields;
        if !self.entity.is_empty() {
            doc.insert("@entity".to_owned(), self.entity.into());
        }
        doc
    }

    /// Returns the error message: texts about the entity, then fields by name. Fields inside a record are written as
    /// `record.field`; deeper levels are printed as a Lua table, as Kong does.
    pub fn message(&self) -> String {
        let Self { entity: mut items, fields } = self.excerpt();
        for (field, problem) in sorted(&fields) {
            match problem {
                Value::Object(subs) => {
                    let subs = sorted(subs).into_iter();
                    items.extend(subs.map(|(sub, text)| format!("{field}.{sub}: {}", problem_text(text))));
                }
                Value::Array(list) => {
                    let bad = list.iter().enumerate().filter(|(_, item)| !item.is_null());
                    items.extend(bad.map(|(at, item)| format!("{field}.{}: {}", at + 1, problem_text(item))));
                }
                text => items.push(format!("{field}: {}", problem_text(text))),
            }
        }
        with_count(items, "schema violation", "schema violations")
    }

    /// As `message`, for readers who have not sent the document: without the texts that quote a value of a record, such
    /// as the config of a plugin.
    pub fn message_without_values(&self) -> String {
        let mut shown = self.clone();
        shown.fields.values_mut().filter(|problem| problem.is_object()).for_each(remove_quotations);
        shown.message()
    }

    /// Returns the first violations, with long texts and names shortened.
    pub(crate) fn excerpt(&self) -> Self {
        let mut fields = Value::Object(self.fields.clone());
        truncate(&mut fields, &mut { SHOWN_MAX });
        shorten_tree(&mut fields);
        let fields = fields.as_object_mut().map(std::mem::take).unwrap_or_default();
        Self { entity: self.entity.iter().take(SHOWN_MAX).map(|text| shorten(text).into()).collect(), fields }
    }

    pub fn is_empty(&self) -> bool {
        self.entity.is_empty() && self.fields.is_empty()
    }

    /// Creates the violations of a document in which only one field is invalid.
    pub fn field(name: &str, text: impl Into<String>) -> Self {
        let mut fields = Doc::new();
        fields.insert(name.to_owned(), Value::String(text.into()));
        Self { entity: Vec::new(), fields }
    }
}

fn remove_quotations(problem: &mut Value) {
    match problem {
        Value::String(text) if text.contains(['\'', '"', ':']) => "invalid value".clone_into(text),
        Value::Array(elements) => elements.iter_mut().for_each(remove_quotations),
        Value::Object(members) => members.values_mut().for_each(remove_quotations),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn problem_text(problem: &Value) -> String {
    problem.as_str().map_or_else(|| block(problem), str::to_owned)
}

/// Joins error texts: `schema violation (a)` for one, `2 schema violations (a; b)` for two.
pub(crate) fn with_count(items: Vec<String>, one: &str, many: &str) -> String {
    match &items[..] {
        [item] => format!("{one} ({item})"),
        _ => format!("{} {many} ({})", items.len(), items.join("; ")),
    }
}
