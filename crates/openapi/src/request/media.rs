//! Media types, and the ranges of them that an operation accepts.

use std::borrow::Cow;
use std::collections::BTreeSet;

/// A media type such as `application/json; v=2`, or a range such as `application/*+json`.
pub(crate) struct MediaType<'t> {
    /// In lower case, without parameters.
    essence: Cow<'t, str>,
    /// The text after the first semicolon.
    pub parameters: Cow<'t, str>,
}

/// How a body is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyFormat {
    Json,
    Form,
    Multipart,
    /// JSON if the schema is for objects or arrays, and otherwise one text.
    Other,
}

impl<'t> MediaType<'t> {
    /// Returns `None` for a list of types, of which a service might take another one.
    pub(crate) fn parse(text: &'t str) -> Option<Self> {
        let (essence, parameters) = text.split_once(';').unwrap_or((text, ""));
        let essence = essence.trim_ascii();
        let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'/' | b'+' | b'-' | b'.' | b'*' | b'_');
        let essence = if essence.bytes().all(is_plain) {
            Cow::Borrowed(essence)
        } else {
            Cow::Owned(Some(essence.to_ascii_lowercase()).filter(|it| !it.contains([',', ' ', '\t', '"']))?)
        };
        let has_bare_comma = !parameters.is_empty() && parameters.split('"').step_by(2).any(|it| it.contains(','));
        (!has_bare_comma).then_some(Self { essence, parameters: parameters.into() })
    }

    pub(crate) fn into_owned(self) -> MediaType<'static> {
        MediaType { essence: self.essence.into_owned().into(), parameters: self.parameters.into_owned().into() }
    }

    pub(crate) fn essence(&self) -> &str {
        &self.essence
    }

    pub(crate) fn format(&self) -> BodyFormat {
        match &*self.essence {
            "application/x-www-form-urlencoded" => BodyFormat::Form,
            "multipart/form-data" => BodyFormat::Multipart,
            essence if essence.ends_with("/json") || essence.ends_with("+json") => BodyFormat::Json,
            _ => BodyFormat::Other,
        }
    }

    pub(crate) fn has_fields(&self) -> bool {
        self.format() != BodyFormat::Other
    }

    /// Whether a schema can be applied to the bodies of this range. That is not so for XML, for example.
    pub(crate) fn is_readable(&self) -> bool {
        self.has_fields() || self.essence == "text/plain" || self.essence.ends_with("/*")
    }

    /// Returns a number that is greater for a narrower range; `None` unless this range includes `sent`.
    pub(crate) fn closeness(&self, sent: &MediaType<'_>) -> Option<usize> {
        if self.essence == sent.essence {
            return Some(usize::MAX);
        }
        let (before, after) = self.essence.split_once('*')?;
        let is_included = after == "/*" || sent.essence.strip_prefix(before).is_some_and(|it| it.ends_with(after));
        is_included.then_some(self.essence.len())
    }

    /// Compares the parameters other than `charset` and `boundary`, which say how a body is written and not what it is.
    pub(crate) fn has_parameters_of(&self, other: &MediaType<'_>) -> bool {
        let meaningful = |parameters: &str| {
            let all = parameters.split(';').map(|it| it.replace([' ', '\t', '"'], "").to_ascii_lowercase());
            BTreeSet::from_iter(all.filter(|it| !matches!(it.split('=').next(), Some("" | "charset" | "boundary"))))
        };
        self.parameters == other.parameters || meaningful(&self.parameters) == meaningful(&other.parameters)
    }
}
