//! The names with which rules, plugins and the parameters of a URL refer to a part of a message.

use prost_reflect::{DynamicMessage, FieldDescriptor, MapKey, MessageDescriptor, Value};

use crate::transform::transcoding::json_dialect::JsonDialect;
use crate::transform::transcoding::json_reader::{field_named, read_key, read_text};
use crate::transform::transcoding::status::CallRefusal;

/// Maximum number of names in a dotted path. A recursive message could otherwise nest deeper than the stack allows.
const PATH_DEPTH_MAX: usize = 32;

/// A field of a message or of its nested messages, such as `book.author.name`, or an entry of a map, such as
/// `book.labels[colour]`.
pub(crate) struct FieldPath {
    /// Outermost first.
    fields: Vec<FieldDescriptor>,
    key: Option<MapKey>,
}

impl FieldPath {
    /// Resolves a dotted path of a rule. Returns `None` if a field is unknown or is a map, or if the path leads into a
    /// list.
    pub(super) fn find(message: &MessageDescriptor, path: &str) -> Option<Self> {
        let (found, suffix) = Self::split(message, path)?;
        (suffix.is_empty() && !found.fields.iter().any(FieldDescriptor::is_map)).then_some(found)
    }

    /// Resolves a name that a plugin edits. It may be that of any parameter, or of a whole map.
    pub(super) fn find_any(message: &MessageDescriptor, name: &str) -> Option<Self> {
        let (found, suffix) = Self::split(message, name)?;
        if suffix.is_empty() { Some(found) } else { found.with_suffix(name, suffix).ok() }
    }

    /// Follows a name through nested messages. Returns the last field and the rest of the name, such as `[a]`; `None`
    /// if a field is unknown.
    pub(super) fn split<'n>(message: &MessageDescriptor, name: &'n str) -> Option<(Self, &'n str)> {
        let mut fields = Vec::new();
        let mut parent = message.clone();
        let mut rest = name;
        loop {
            let (first, suffix) = rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len()));
            let field = field_named(&parent, first).filter(|_| fields.len() < PATH_DEPTH_MAX)?;
            let inner = field.kind().as_message().filter(|_| !field.is_list() && !field.is_map()).cloned();
            fields.push(field);
            match inner.zip(suffix.strip_prefix('.')) {
                Some(next) => (parent, rest) = next,
                None => return Some((Self { fields, key: None }, suffix)),
            }
        }
    }

    /// Returns what the parameter `name` sets, from the results of `split`. A form that sets nothing is an error,
    /// because the service would otherwise answer without the filter that the client meant.
    pub(super) fn with_suffix(self, name: &str, suffix: &str) -> Result<Self, CallRefusal> {
        let Some(field) = self.fields.last() else { return Ok(self) };
        let kind = field.kind();
        let dotted = self.dotted();
        let advice = match kind.as_message() {
            Some(entry) if field.is_map() => {
                let text = suffix.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
                match text.filter(|text| !text.is_empty() && !text.contains(']')).and_then(|it| read_key(entry, it)) {
                    Some(key) => return Ok(Self { key: Some(key), ..self }),
                    None => {
                        format!("write {dotted}[KEY], with a key of the type {:?}", entry.map_entry_key_field().kind())
                    }
                }
            }
            _ if suffix.is_empty() || (suffix == "[]" && field.is_list()) => return Ok(self),
            Some(_) if field.is_list() => "a list of messages can be sent only in a body".to_owned(),
            Some(_) => format!("write {dotted}.FIELD"),
            None if field.is_list() => format!("repeat {dotted} for each item"),
            None => format!("write {dotted}"),
        };
        Err(CallRefusal::invalid(format!("the parameter '{name}' sets no field: {advice}")))
    }

    /// Returns the names of the fields, outermost first.
    pub(super) fn names(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.fields.iter().map(FieldDescriptor::name)
    }

    pub(super) fn dotted(&self) -> String {
        self.names().collect::<Vec<_>>().join(".")
    }

    /// Returns the one spelling of the parameter that has the names of the file.
    pub(super) fn parameter_name(&self) -> String {
        let key = match &self.key {
            None => return self.dotted(),
            Some(MapKey::Bool(key)) => key as &dyn std::fmt::Display,
            Some(MapKey::I32(key)) => key,
            Some(MapKey::I64(key)) => key,
            Some(MapKey::U32(key)) => key,
            Some(MapKey::U64(key)) => key,
            Some(MapKey::String(key)) => key,
        };
        format!("{}[{key}]", self.dotted())
    }

    /// Removes the field or the entry from a message.
    pub(super) fn clear(&self, message: &mut DynamicMessage) {
        let Some((field, parents)) = self.fields.split_last() else { return };
        let parent = parents.iter().try_fold(message, |outer, parent| {
            if outer.has_field(parent) { outer.get_field_mut(parent).as_message_mut() } else { None }
        });
        match (parent, &self.key) {
            (Some(parent), Some(key)) => drop(parent.get_field_mut(field).as_map_mut().map(|map| map.remove(key))),
            (Some(parent), None) => parent.clear_field(field),
            (None, _) => {}
        }
    }

    /// Whether this is `other` or a part of it.
    pub(super) fn starts_with(&self, other: &Self) -> bool {
        self.fields.starts_with(&other.fields) && (other.key.is_none() || self.key == other.key)
    }

    /// Sets the field or the entry to the text of a parameter, or appends the text if the field is a list.
    pub(super) fn set_text(
        &self,
        message: &mut DynamicMessage,
        text: &str,
        dialect: JsonDialect,
    ) -> Result<(), CallRefusal> {
        let Some((field, parents)) = self.fields.split_last() else { return Ok(()) };
        let kind = match field.kind().as_message() {
            Some(entry) if field.is_map() => entry.map_entry_value_field().kind(),
            _ => field.kind(),
        };
        let value = read_text(&kind, text, dialect, self.names())?;
        let parent = parents.iter().try_fold(message, |outer, parent| outer.get_field_mut(parent).as_message_mut());
        match parent.map(|parent| parent.get_field_mut(field)) {
            Some(Value::Map(entries)) => entries.extend(self.key.clone().map(|key| (key, value))),
            Some(Value::List(values)) => values.push(value),
            Some(current) => *current = value,
            None => {}
        }
        Ok(())
    }
}
