//! The claims that the provider has confirmed for a request, and how options find and read them.

use std::borrow::Cow;
use std::sync::Arc;

use http::HeaderValue;
use serde_json::Value;
use tidegate_core::log_throttled;
use tidegate_entity::Doc;

/// The documents with verified claims.
#[derive(Default)]
pub(crate) struct VerifiedClaims {
    pub(crate) introspection: Option<Arc<Doc>>,
    pub(crate) access_token: Option<Doc>,
    pub(crate) id_token: Option<Doc>,
    pub(crate) userinfo: Option<Arc<Doc>>,
}

impl VerifiedClaims {
    /// Returns the documents in the order in which they are searched.
    pub(crate) fn documents(&self) -> impl Iterator<Item = &Doc> {
        let all = [
            self.introspection.as_deref(),
            self.access_token.as_ref(),
            self.id_token.as_ref(),
            self.userinfo.as_deref(),
        ];
        all.into_iter().flatten()
    }

    /// Returns the claim at a path of member names, from the first document in which it is not null.
    pub(crate) fn find<N: AsRef<str>>(&self, path: &[N]) -> Option<&Value> {
        let (first, rest) = path.split_first()?;
        self.documents().find_map(|doc| {
            let found = rest.iter().try_fold(doc.get(first.as_ref())?, |value, name| value.get(name.as_ref()));
            found.filter(|value| !value.is_null())
        })
    }

    /// Returns a claim that is a number or a text that is not empty.
    pub(crate) fn name<N: AsRef<str>>(&self, path: &[N]) -> Option<Cow<'_, str>> {
        match self.find(path)? {
            Value::String(text) if !text.is_empty() => Some(text.into()),
            Value::Number(number) => Some(number.to_string().into()),
            _ => None,
        }
    }

    /// Returns the texts in a claim that is a list, or the words of one that is a text; `None` if the claim is missing.
    pub(crate) fn names<N: AsRef<str>>(&self, path: &[N]) -> Option<Vec<&str>> {
        match self.find(path)? {
            Value::String(text) => Some(text.split_ascii_whitespace().collect()),
            Value::Array(list) => Some(list.iter().filter_map(Value::as_str).collect()),
            _ => None,
        }
    }
}

/// Returns the text of a claim as the value of the header `name`; `None` if it has control characters, or spaces at an
/// end. A service would read ` admin` as `admin`, and HTTP/2 forbids such a value.
pub(crate) fn claim_header(name: &str, text: &str) -> Option<HeaderValue> {
    let value = HeaderValue::from_bytes(text.as_bytes()).ok().filter(|_| text.trim_ascii() == text);
    if value.is_none() {
        log_throttled!(
            warn, by: name,
            "openid-connect: a claim is left out of {name}: it has control characters, or spaces at an end"
        );
    }
    value
}

/// Whether the claim `aud` is or contains one of `audiences`.
pub(crate) fn has_audience<A: AsRef<str>>(claims: &Doc, audiences: &[A]) -> bool {
    let is_named = |value: &Value| audiences.iter().any(|audience| value == audience.as_ref());
    claims.get("aud").is_some_and(|aud| aud.as_array().map_or_else(|| is_named(aud), |list| list.iter().any(is_named)))
}
