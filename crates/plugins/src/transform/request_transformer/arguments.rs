//! The arguments of a query string or a form body.

use percent_encoding::percent_encode;
use tidegate_core::plugin::values::parameter::{ENCODED_ARGUMENT, arguments};

use crate::transform::request_transformer::changes::{EditableFields, EditableMembers, is_alias};

/// Decoded names and values, in order. `None`: the argument has no `=`.
pub(super) struct ArgumentList(Vec<(Vec<u8>, Option<Vec<u8>>)>);

impl ArgumentList {
    pub(super) fn parse(form: &[u8]) -> Self {
        Self(arguments(form).map(|(name, value)| (name.into_owned(), value.map(Into::into))).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn extend(&mut self, others: Self) {
        self.0.extend(others.0);
    }

    /// Returns the arguments sorted by name, as Kong does for query strings.
    pub(super) fn sorted(mut self) -> Self {
        self.0.sort_by_cached_key(|(name, _)| percent_encode(name, ENCODED_ARGUMENT).to_string() + "=");
        self
    }

    pub(super) fn encode(&self) -> String {
        let mut text = String::new();
        for (name, value) in &self.0 {
            if !text.is_empty() {
                text.push('&');
            }
            text.extend(percent_encode(name, ENCODED_ARGUMENT));
            if let Some(value) = value {
                text.push('=');
                text.extend(percent_encode(value, ENCODED_ARGUMENT));
            }
        }
        text
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|(found, _)| *found == name.as_bytes())
    }
}

impl EditableFields for ArgumentList {
    fn remove_if(&mut self, is_removed: &dyn Fn(&[u8]) -> bool) -> bool {
        self.0.extract_if(.., |(found, _)| is_removed(found)).count() > 0
    }
}

impl EditableMembers for ArgumentList {
    fn has(&self, name: &str) -> bool {
        self.position(name).is_some()
    }

    fn remove(&mut self, name: &str) {
        self.0.retain(|(found, _)| *found != name.as_bytes());
    }

    fn remove_aliases(&mut self, name: &str) -> bool {
        self.remove_if(&|found| is_alias(found, name))
    }

    fn rename(&mut self, old: &str, new: &str) {
        if old == new {
            return;
        }
        self.remove(new);
        for (name, _) in self.0.iter_mut().filter(|(name, _)| *name == old.as_bytes()) {
            *name = new.as_bytes().to_vec();
        }
    }

    /// A new argument becomes the first one. In Kong, its position is arbitrary.
    fn set(&mut self, name: &str, value: &[u8]) {
        let at = self.position(name).unwrap_or(0);
        self.remove(name);
        self.0.insert(at, (name.as_bytes().to_vec(), Some(value.to_vec())));
    }

    fn append(&mut self, name: &str, value: &[u8]) {
        self.0.push((name.as_bytes().to_vec(), Some(value.to_vec())));
    }
}
