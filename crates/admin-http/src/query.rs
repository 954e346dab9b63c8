//! Query strings: parsing, and the arguments that all lists support.
//!
//! As in Kong, the first of several arguments with the same name is used, unknown arguments are ignored, and more than
//! 1,000 are rejected.

use base64::Engine;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tidegate_entity::syntax::misspelling;
use tidegate_entity::validate::rejection::Rejection;

/// Maximum number of arguments in a query string or form.
pub(crate) const ARGUMENTS_MAX: usize = 1000;

/// Number of entities on a page if the query has no `size`, as in Kong.
const SIZE_DEFAULT: usize = 100;
const SIZE_MAX: f64 = 1000.0;

/// Base64 encoding of page offsets: without padding, which is optional when decoding.
const OFFSETS: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_encode_padding(false).with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Characters that are percent-encoded in the query strings of links: all but letters, digits, `-`, `_`, `.` and `~`.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// The decoded arguments of a query string, in their order.
#[derive(Clone, Debug, Default)]
pub struct QueryArguments {
    /// Names and values. Bytes that are not UTF-8 are replaced by U+FFFD.
    pairs: Vec<(String, String)>,
    /// Names of the arguments that have such bytes.
    damaged: Vec<String>,
}

/// The query string has more than `ARGUMENTS_MAX` arguments.
#[derive(Debug, PartialEq, Eq)]
pub struct TooManyArguments;

impl QueryArguments {
    pub fn parse(text: Option<&str>) -> Result<Self, TooManyArguments> {
        let text = text.unwrap_or_default();
        if text.split('&').count() > ARGUMENTS_MAX {
            return Err(TooManyArguments);
        }
        let decode = |text: &str| form_urlencoded::parse(text.as_bytes()).into_owned().collect::<Vec<_>>();
        let damaged = text.split('&').filter(|argument| !is_utf8(argument)).flat_map(decode);
        Ok(Self { pairs: decode(text), damaged: damaged.map(|(name, _)| name).collect() })
    }

    /// Whether a value of the argument is not UTF-8.
    pub fn is_damaged(&self, name: &str) -> bool {
        self.damaged.iter().any(|damaged| damaged == name)
    }

    /// Returns the first value of an argument; empty for an argument without `=`.
    pub fn first(&self, name: &str) -> Option<&str> {
        self.pairs.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns the names and values of all arguments.
    pub fn pairs(&self) -> &[(String, String)] {
        &self.pairs
    }

    /// Returns all values of an argument.
    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.pairs.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Whether the argument is `1`, `true`, `on` or `yes`, in any case.
    pub fn is_on(&self, name: &str) -> bool {
        self.first(name).is_some_and(is_on)
    }

    /// Whether a write is only to be tried. A misspelt `dry_run` is an error, because the write would take effect.
    pub fn is_dry_run(&self) -> Result<bool, String> {
        let is_off = |value: &str| ["0", "false", "off", "no"].iter().any(|off| value.eq_ignore_ascii_case(off));
        let is_mistake = |(name, value): &&(String, String)| match name == "dry_run" {
            true => !is_on(value) && !is_off(value),
            false => misspelling::distance(name, "dry_run") <= 1,
        };
        match self.pairs.iter().find(is_mistake) {
            Some((name, value)) => Err(format!("'{name}={value}' is not dry_run=1 or dry_run=0: nothing was done")),
            None => Ok(self.is_on("dry_run")),
        }
    }

    /// Returns the requested number of entities per page.
    pub fn size(&self) -> Result<usize, Rejection> {
        let Some(text) = self.first("size") else { return Ok(SIZE_DEFAULT) };
        let refuse = |message: &str| Rejection::InvalidSize { message: message.to_owned() };
        let number: f64 = text.trim().parse().map_err(|_| refuse("size must be a number"))?;
        if number.fract() != 0.0 || !(1.0..=SIZE_MAX).contains(&number) {
            return Err(refuse("size must be an integer between 1 and 1000"));
        }
        Ok(number as usize)
    }

    /// Returns the decoded argument `offset`: the position that `encode_offset` encoded for the requested page. `None`
    /// for the first page.
    pub fn offset<T: DeserializeOwned>(&self) -> Result<Option<T>, Rejection> {
        self.decoded("offset")
    }

    /// Returns the value that `encode_offset` encoded for an argument. `None` if the argument is missing.
    pub fn decoded<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Rejection> {
        let Some(text) = self.first(name) else { return Ok(None) };
        let refuse = |why: &str| Rejection::InvalidOffset { offset: text.to_owned(), why: why.to_owned() };
        let bytes = OFFSETS.decode(text).map_err(|_| refuse("bad base64 encoding"))?;
        serde_json::from_slice(&bytes).map(Some).map_err(|_| refuse("bad json encoding"))
    }
}

/// Whether a part of a URL is UTF-8 after percent-decoding.
pub fn is_utf8(encoded: &str) -> bool {
    percent_decode_str(encoded).decode_utf8().is_ok()
}

pub fn is_on(value: &str) -> bool {
    matches!(value.to_ascii_lowercase().as_str(), "1" | "true" | "on" | "yes")
}

/// Encodes a position as an opaque text: unpadded base64 of its JSON, as in Kong.
pub fn encode_offset(position: &impl Serialize) -> String {
    OFFSETS.encode(serde_json::to_vec(position).unwrap_or_default())
}

/// Returns `PATH?name=value&…` with the arguments that have a value.
pub fn link(path: &str, arguments: &[(&str, Option<&str>)]) -> String {
    let mut link = path.to_owned();
    let mut separator = '?';
    for (name, value) in arguments {
        let Some(value) = value else { continue };
        link.push(separator);
        link.push_str(name);
        link.push('=');
        link.extend(utf8_percent_encode(value, ESCAPED));
        separator = '&';
    }
    link
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn query(text: &str) -> QueryArguments {
        QueryArguments::parse(Some(text)).unwrap()
    }

    #[test]
    fn first_of_repeated_arguments_is_used() {
        assert_eq!(query("tags=a&tags=b").first("tags"), Some("a"));
        assert_eq!(query("tags").first("tags"), Some(""));
        assert_eq!(query("tags=a%20b+c").first("tags"), Some("a b c"));
        assert_eq!(query("").first("tags"), None);
    }

    #[test]
    fn number_of_arguments_is_limited() {
        let of = |count: usize| vec!["a=1"; count].join("&");
        assert!(QueryArguments::parse(Some(&of(1000))).is_ok());
        assert_eq!(QueryArguments::parse(Some(&of(1001))).err(), Some(TooManyArguments));
    }

    #[test]
    fn a_size_is_a_whole_number_from_1_to_1000() {
        let check = |text: &str, expected: Result<usize, &str>| {
            let got = query(&format!("size={text}")).size();
            let expected = expected.map_err(|message| Rejection::InvalidSize { message: message.to_owned() });
            assert_eq!(got, expected, "size={text}");
        };
        check("1", Ok(1));
        check("1000", Ok(1000));
        for text in ["0", "1001", "-1", "1.5", "inf"] {
            check(text, Err("size must be an integer between 1 and 1000"));
        }
        for text in ["", "ten", "1x"] {
            check(text, Err("size must be a number"));
        }
        assert_eq!(query("").size(), Ok(100));
    }

    #[test]
    fn offset_round_trips() {
        let id = Uuid::from_u128(7);
        let text = encode_offset(&[id]);
        let back: Option<[Uuid; 1]> = query(&link("", &[("offset", Some(&text))])[1..]).offset().unwrap();
        assert_eq!(back, Some([id]));
    }

    #[test]
    fn invalid_offset_is_rejected_with_the_reason() {
        let why = |text: &str| match query(text).offset::<[Uuid; 1]>() {
            Err(Rejection::InvalidOffset { why, .. }) => why,
            other => panic!("{text}: {other:?}"),
        };
        assert_eq!(why("offset=not*valid"), "bad base64 encoding");
        assert_eq!(why("offset="), "bad json encoding");
        assert_eq!(why("offset=WyJ4Il0"), "bad json encoding");
    }

    #[test]
    fn link_contains_only_arguments_with_a_value() {
        assert_eq!(
            link("/services", &[("offset", Some("a+/=")), ("tags", None), ("size", Some("3"))]),
            "/services?offset=a%2B%2F%3D&size=3"
        );
    }
}
