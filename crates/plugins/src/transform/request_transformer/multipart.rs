//! The fields of a multipart body.

use bytes::Bytes;
use tidegate_plugin_kit::decode::body::split_multipart;

use crate::transform::request_transformer::changes::{EditableFields, EditableMembers, is_alias};

/// The parts of a multipart body. Unchanged parts are kept byte for byte.
pub(super) struct MultipartForm {
    boundary: String,
    parts: Vec<FormField>,
}

struct FormField {
    name: Vec<u8>,
    /// The part with its delimiter and headers.
    text: Vec<u8>,
}

impl MultipartForm {
    /// Returns `None` if the body is malformed. An empty body has no fields.
    pub(super) fn parse(content_type: &str, body: &Bytes) -> Option<Self> {
        let (boundary, parts) = split_multipart(content_type.split_once(';')?.1, body)?;
        let fields = parts.into_iter().map(|part| FormField { text: body[part.whole].to_vec(), name: part.name });
        Some(Self { boundary: boundary.into_owned(), parts: fields.collect() })
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let end = format!("--{}--\r\n", self.boundary).into_bytes();
        self.parts.into_iter().map(|part| part.text).chain([end]).flatten().collect()
    }

    /// Returns a new part with this name and value.
    fn field(&self, name: &str, value: &[u8]) -> FormField {
        let quoted = name.replace('"', "%22");
        let head = format!("--{}\r\nContent-Disposition: form-data; name=\"{quoted}\"\r\n\r\n", self.boundary);
        FormField { name: name.into(), text: [head.as_bytes(), value, b"\r\n"].concat() }
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.parts.iter().position(|part| part.name == name.as_bytes())
    }
}

impl EditableFields for MultipartForm {
    fn remove_if(&mut self, is_removed: &dyn Fn(&[u8]) -> bool) -> bool {
        self.parts.extract_if(.., |part| is_removed(&part.name)).count() > 0
    }
}

impl EditableMembers for MultipartForm {
    fn has(&self, name: &str) -> bool {
        self.position(name).is_some()
    }

    fn remove(&mut self, name: &str) {
        self.parts.retain(|part| part.name != name.as_bytes());
    }

    fn remove_aliases(&mut self, name: &str) -> bool {
        self.remove_if(&|found| is_alias(found, name))
    }

    /// As in Kong, the renamed field keeps its value only, not the other headers of its part.
    fn rename(&mut self, old: &str, new: &str) {
        let Some(at) = self.position(old).filter(|_| old != new) else { return };
        let text = self.parts.remove(at).text;
        let value_at = text.windows(4).position(|end| end == b"\r\n\r\n").map_or(text.len(), |at| at + 4);
        let value = &text[value_at..];
        self.remove(old);
        self.set(new, value.strip_suffix(b"\r\n").unwrap_or(value));
    }

    fn set(&mut self, name: &str, value: &[u8]) {
        let field = self.field(name, value);
        self.remove(name);
        self.parts.push(field);
    }

    /// As in Kong, fields of multipart bodies have one value, so nothing is appended.
    fn append(&mut self, _: &str, _: &[u8]) {}
}
