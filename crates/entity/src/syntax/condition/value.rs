//! The values that a condition computes with.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

/// The cost of handling one value, in the units of `ConditionBudget`. Each byte of a text adds one.
pub(super) const VALUE_COST: usize = 50;

/// A value of CEL. `Display` writes it as a literal.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ConditionValue<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Double(f64),
    /// Not `str`, because a path or a header need not be UTF-8.
    Text(Cow<'a, [u8]>),
    /// A text for the author of a condition. It is formatted only for a function of texts.
    Address(IpAddr),
    List(Vec<ConditionValue<'a>>),
    Map(BTreeMap<Vec<u8>, ConditionValue<'static>>),
}

impl<'a> ConditionValue<'a> {
    pub fn text(text: impl Into<Cow<'a, str>>) -> Self {
        Self::Text(match text.into() {
            Cow::Borrowed(text) => text.as_bytes().into(),
            Cow::Owned(text) => text.into_bytes().into(),
        })
    }

    /// As in Kong, a field with an empty list is null.
    pub fn list_or_null(elements: impl IntoIterator<Item = Self>) -> Self {
        let elements = Vec::from_iter(elements);
        if elements.is_empty() { Self::Null } else { Self::List(elements) }
    }

    pub(super) fn as_text(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Self::Text(text) => Some(Cow::Borrowed(text)),
            Self::Address(address) => Some(address.to_string().into_bytes().into()),
            _ => None,
        }
    }

    pub(super) fn as_address(&self) -> Option<IpAddr> {
        match self {
            Self::Address(address) => Some(*address),
            Self::Text(text) => str::from_utf8(text).ok()?.parse().ok().as_ref().map(IpAddr::to_canonical),
            _ => None,
        }
    }

    /// Returns the cost of reading or copying the whole value.
    #[inline]
    pub(super) fn cost(&self) -> usize {
        let content = match self {
            Self::Text(text) => text.len(),
            Self::List(elements) => elements.iter().map(Self::cost).sum(),
            Self::Map(members) => members.iter().map(|(key, value)| key.len() + value.cost()).sum(),
            Self::Address(_) => 2 * VALUE_COST,
            Self::Null | Self::Bool(_) | Self::Int(_) | Self::Double(_) => 0,
        };
        VALUE_COST + content
    }

    /// Returns a copy that borrows nothing.
    pub fn detached(&self) -> ConditionValue<'static> {
        match self {
            Self::Null => ConditionValue::Null,
            Self::Bool(value) => ConditionValue::Bool(*value),
            Self::Int(value) => ConditionValue::Int(*value),
            Self::Double(value) => ConditionValue::Double(*value),
            Self::Text(text) => ConditionValue::Text(text.to_vec().into()),
            Self::Address(address) => ConditionValue::Address(*address),
            Self::List(elements) => ConditionValue::List(elements.iter().map(Self::detached).collect()),
            Self::Map(members) => ConditionValue::Map(members.clone()),
        }
    }

    /// Returns `None` if the two have no order.
    pub(super) fn compare(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Bool(one), Self::Bool(other)) => Some(one.cmp(other)),
            (Self::Int(one), Self::Int(other)) => Some(one.cmp(other)),
            (Self::Int(one), Self::Double(other)) => (*one as f64).partial_cmp(other),
            (Self::Double(one), Self::Int(other)) => one.partial_cmp(&(*other as f64)),
            (Self::Double(one), Self::Double(other)) => one.partial_cmp(other),
            _ => Some(self.as_text()?.cmp(&other.as_text()?)),
        }
    }

    /// Returns the type for messages, which must not show a value from a request.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Int(_) | Self::Double(_) => "a number",
            Self::Text(_) | Self::Address(_) => "a text",
            Self::List(_) => "a list",
            Self::Map(_) => "a map",
        }
    }
}

impl PartialEq for ConditionValue<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Null, Self::Null) => true,
            (Self::Text(one), Self::Text(other)) => one == other,
            (Self::Address(one), Self::Address(other)) => one == other,
            (Self::List(one), Self::List(other)) => one == other,
            (Self::Map(one), Self::Map(other)) => one == other,
            _ => self.compare(other) == Some(Ordering::Equal),
        }
    }
}

impl fmt::Display for ConditionValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Int(value) => write!(f, "{value}"),
            Self::Double(value) => write!(f, "{value:?}"),
            Self::Text(text) => write_quoted(f, text),
            Self::Address(address) => write!(f, "'{address}'"),
            Self::List(elements) => write!(f, "[{}]", Vec::from_iter(elements.iter().map(Self::to_string)).join(", ")),
            Self::Map(_) => f.write_str("{...}"),
        }
    }
}

/// Uses single quotes, which need no escapes in JSON or in a `Warning` header.
fn write_quoted(f: &mut fmt::Formatter<'_>, text: &[u8]) -> fmt::Result {
    f.write_str("'")?;
    for character in String::from_utf8_lossy(text).chars() {
        match character {
            '\'' | '\\' => write!(f, "\\{character}")?,
            _ if character.is_control() => write!(f, "\\u{:04x}", u32::from(character))?,
            _ => write!(f, "{character}")?,
        }
    }
    f.write_str("'")
}
