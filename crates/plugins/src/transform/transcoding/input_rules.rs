//! Reads the input of a call so that it cannot evade the plugins that have judged or edited the request by names.
//!
//! A field can be set by two spellings of its name, and from the body, the query or the path. A field whose name a
//! plugin removes, renames or replaces is set only by what that plugin has left under this very name. Lua code declares
//! no names, so code that has read the body or the query must have seen each field under its name in the file. So
//! must a plugin with an allow list or with paths into the body.

use http::header::CONTENT_TYPE;
use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use serde_json::{Map, Value};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::exchange::body_members::{MemberEdits, MembersRead, RestrictedNames};

use crate::transform::transcoding::field_path::FieldPath;
use crate::transform::transcoding::json_dialect::{JsonDialect, STANDARD_TYPE};
use crate::transform::transcoding::json_reader::{field_named, parse_json, read_message, reserve_message};
use crate::transform::transcoding::status::CallRefusal;

/// How the input of one call is read.
pub(crate) struct InputRules<'a> {
    input: MessageDescriptor,
    /// The field that the body contains; `None` for the whole message.
    body_field: Option<&'a FieldPath>,
    dialect: JsonDialect,
    names: RestrictedNames,
    /// The fields that `names` stand for.
    restricted: Vec<FieldPath>,
    has_code: bool,
    /// The media type of the body in lower case; empty unless the request has exactly one.
    media_type: String,
}

impl<'a> InputRules<'a> {
    pub(crate) fn new(
        exchange: &Exchange<'_>,
        input: MessageDescriptor,
        body_field: Option<&'a FieldPath>,
        dialect: JsonDialect,
    ) -> Self {
        let edits = exchange.extensions.find::<MemberEdits>();
        let names = edits.map(|edits| edits.restricted.clone()).unwrap_or_default();
        let all = || names.body.iter().chain(&names.query);
        let within_body = all().filter_map(|name| Some(format!("{}.{name}", body_field?.dotted())));
        let restricted =
            all().cloned().chain(within_body).filter_map(|path| FieldPath::find_any(&input, &path)).collect();
        let mut types = exchange.header_values(&CONTENT_TYPE);
        let only = types.next().filter(|_| types.next().is_none()).and_then(|value| value.to_str().ok());
        let media_type = only.and_then(|text| text.split(';').next()).unwrap_or_default().trim().to_ascii_lowercase();
        let has_code = exchange.extensions.find::<MembersRead>().is_some();
        Self { input, body_field, dialect, names, restricted, has_code, media_type }
    }

    /// Returns the message that a body in JSON describes.
    pub(crate) fn read_body(&self, text: &[u8]) -> Result<DynamicMessage, CallRefusal> {
        if text.is_empty() {
            return Ok(DynamicMessage::new(self.input.clone()));
        }
        let is_plain_json = self.media_type == "application/json";
        if self.has_code && !is_plain_json {
            let text = "a plugin reads the requests of this route: send the body as application/json";
            return Err(CallRefusal::unsupported_type(text));
        }
        let _memory = reserve_message(&self.input, text)?;
        let mut json = parse_json(text)?;
        // Plugins have not edited a body of another type.
        let members = json.as_object_mut().filter(|_| is_plain_json || self.media_type == STANDARD_TYPE);
        let edited: Map<_, _> = members
            .map(|members| self.names.body.iter().filter_map(|name| members.remove_entry(name)).collect())
            .unwrap_or_default();
        let json = self.as_message(json);
        if self.has_code {
            check_spelling(&self.input, &json)?;
        }
        let mut message = read_message(&self.input, &json, self.dialect)?;
        self.restricted.iter().for_each(|path| path.clear(&mut message));
        if !edited.is_empty() {
            let edited = read_message(&self.input, &self.as_message(edited.into()), self.dialect)?.encode_to_vec();
            message.merge(&edited[..]).map_err(|_| CallRefusal::invalid("failed to encode payload"))?;
        }
        Ok(message)
    }

    /// Sets the field `path` to the value of the query's parameter `name`.
    pub(super) fn set_parameter(
        &self,
        message: &mut DynamicMessage,
        path: &FieldPath,
        (name, value): (&str, &str),
    ) -> Result<(), CallRefusal> {
        if self.has_code && path.parameter_name() != name {
            return Err(misspelt(name, &path.parameter_name()));
        }
        if self.is_restricted(path) && !self.names.query.iter().any(|edited| edited == name) {
            return Ok(());
        }
        path.set_text(message, value, self.dialect)
    }

    /// Sets the field `path` to a variable of the request's path. A restricted one is not left out, because the call
    /// would then name another resource.
    pub(super) fn set_variable(
        &self,
        message: &mut DynamicMessage,
        path: &FieldPath,
        value: &str,
    ) -> Result<(), CallRefusal> {
        if self.is_restricted(path) {
            let field = path.dotted();
            return Err(CallRefusal::invalid(format!(
                "the path sets the field '{field}', which a plugin of this route removes, renames or replaces"
            )));
        }
        path.set_text(message, value, self.dialect)
    }

    fn is_restricted(&self, path: &FieldPath) -> bool {
        self.restricted.iter().any(|restricted| path.starts_with(restricted) || restricted.starts_with(path))
    }

    /// Returns the JSON of the whole message for that of the body.
    fn as_message(&self, body: Value) -> Value {
        let names = self.body_field.into_iter().flat_map(FieldPath::names);
        names.rev().fold(body, |inner, name| Value::Object(Map::from_iter([(name.to_owned(), inner)])))
    }
}

/// Checks that a message, or a list of them, names its fields as the file does. The parser has bounded the depth.
fn check_spelling(message: &MessageDescriptor, json: &Value) -> Result<(), CallRefusal> {
    if let Value::Array(items) = json {
        return items.iter().try_for_each(|item| check_spelling(message, item));
    }
    for (name, value) in json.as_object().into_iter().flatten() {
        let Some(field) = field_named(message, name) else { continue };
        if field.name() != name {
            return Err(misspelt(name, field.name()));
        }
        let kind = field.kind();
        match kind.as_message() {
            Some(entry) if field.is_map() => {
                let kind = entry.map_entry_value_field().kind();
                let mut values = value.as_object().into_iter().flat_map(Map::values);
                kind.as_message().map_or(Ok(()), |inner| values.try_for_each(|value| check_spelling(inner, value)))?;
            }
            Some(inner) => check_spelling(inner, value)?,
            None => {}
        }
    }
    Ok(())
}

fn misspelt(sent: &str, declared: &str) -> CallRefusal {
    CallRefusal::invalid(format!("a plugin reads the requests of this route: write '{sent}' as '{declared}'"))
}
