//! Edits the top-level members of a JSON object, and keeps the text of all other names and values.
//!
//! Values are never decoded, so any depth, any number, unpaired surrogates and bytes that are not UTF-8 are accepted.
//! So are a byte order mark, `NaN`, `Infinity` and control characters in strings, because many services accept them.

use std::borrow::Cow;
use std::fmt;

use memchr::memmem;
use serde::Deserializer;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The members of an object, in order. A name can occur several times; then the last value counts, as in most parsers.
#[derive(Default)]
pub(crate) struct JsonObject<'t>(Vec<JsonMember<'t>>);

struct JsonMember<'t> {
    /// The decoded name; `None` if it has an unpaired surrogate, so that it equals no configured name.
    name: Option<Cow<'t, str>>,
    /// The name as JSON text, with its quotes.
    name_text: Cow<'t, [u8]>,
    /// The value as JSON text.
    value: Cow<'t, [u8]>,
}

impl<'t> JsonObject<'t> {
    /// Returns `None` if the text is not a JSON object.
    pub(crate) fn parse(text: &'t [u8]) -> Option<Self> {
        let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
        Self::split(text, text).or_else(|| Self::split(text, &strict_copy(text)))
    }

    /// Finds the members in `strict`, which has the same length and structure as `text`, and takes them from `text`.
    fn split(text: &'t [u8], strict: &[u8]) -> Option<Self> {
        let mut parser = serde_json::Deserializer::from_slice(strict);
        let members = parser.deserialize_map(RawMembers).ok()?;
        parser.end().ok()?;
        let original = |part: &RawValue| {
            let start = part.get().as_ptr().addr().checked_sub(strict.as_ptr().addr())?;
            text.get(start..start + part.get().len())
        };
        let member = |(name, value)| {
            let name_text = original(name)?;
            Some(JsonMember {
                name: decode_name(name_text),
                name_text: name_text.into(),
                value: original(value)?.into(),
            })
        };
        members.into_iter().map(member).collect::<Option<_>>().map(Self)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut text = vec![b'{'];
        for (position, member) in self.0.iter().enumerate() {
            let separator: &[u8] = if position > 0 { b"," } else { b"" };
            [separator, &member.name_text, b":", &member.value].iter().for_each(|part| text.extend_from_slice(part));
        }
        text.push(b'}');
        text
    }

    /// Returns the names, and the values as JSON text.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.iter().filter_map(|member| Some((member.name.as_deref()?, &*member.value)))
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.value(name).is_some()
    }

    /// Whether the operation `add` sets the member. As in Kong, it also replaces `false`.
    pub(crate) fn is_vacant(&self, name: &str) -> bool {
        self.value(name).is_none_or(|value| **value == *b"false")
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.0.retain(|member| !member.is_named(name));
    }

    /// Renames a member, if it exists. A member with the new name is replaced.
    pub(crate) fn rename(&mut self, old: &str, new: &str) {
        if let Some(value) = self.value(old).cloned() {
            self.remove(old);
            self.set_text(new, value);
        }
    }

    /// Replaces the member, or adds it.
    pub(crate) fn set(&mut self, name: &str, value: &Value) {
        self.set_text(name, value.to_string().into_bytes().into());
    }

    /// Appends a value to a member, as Kong's transformer plugins do. A string becomes the first element of a new list.
    /// A number, a boolean or null is replaced by a list with `value` only. An object stays unchanged.
    pub(crate) fn append(&mut self, name: &str, value: &Value) {
        let elements = match self.value(name).map_or(&b""[..], |text| text) {
            [b'{', ..] => return,
            [b'[', elements @ .., b']'] => elements,
            text @ [b'"', ..] => text,
            _ => b"",
        };
        let separator: &[u8] = if elements.trim_ascii().is_empty() { b"" } else { b"," };
        let list = [b"[", elements, separator, value.to_string().as_bytes(), b"]"].concat();
        self.set_text(name, list.into());
    }

    fn value(&self, name: &str) -> Option<&Cow<'t, [u8]>> {
        self.0.iter().rfind(|member| member.is_named(name)).map(|member| &member.value)
    }

    fn set_text(&mut self, name: &str, value: Cow<'t, [u8]>) {
        let position = self.0.iter().position(|member| member.is_named(name)).unwrap_or(self.0.len());
        self.remove(name);
        let name_text = Value::from(name).to_string().into_bytes().into();
        self.0.insert(position, JsonMember { name: Some(name.to_owned().into()), name_text, value });
    }
}

impl JsonMember<'_> {
    fn is_named(&self, name: &str) -> bool {
        self.name.as_deref() == Some(name)
    }
}

/// Whether a more tolerant parser might find a member with one of these names in a text that [`JsonObject::parse`]
/// refuses. Such parsers accept comments, other quotes, text after the end, and UTF-16.
pub(crate) fn may_have_member<'n>(text: &[u8], mut names: impl Iterator<Item = &'n str>) -> bool {
    let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
    // Escapes and other encodings can spell any name.
    let is_disguised = memchr::memchr2(b'\\', 0, text).is_some();
    let is_spelt = |name: &str| is_disguised || !name.is_ascii() || memmem::find(text, name.as_bytes()).is_some();
    text.contains(&b'{') && names.any(is_spelt) && serde_json::from_slice::<IgnoredAny>(&strict_copy(text)).is_err()
}

/// Whether a media type without parameters is JSON under any name, such as `text/json`, or has the suffix of formats
/// that are based on JSON (RFC 6839 §3.1).
pub(crate) fn has_json_suffix(media_type: &[u8]) -> bool {
    let has = |suffix: &str| {
        let start = media_type.len().saturating_sub(suffix.len());
        media_type[start..].eq_ignore_ascii_case(suffix.as_bytes())
    };
    ["+json", "/json", "/x-json"].into_iter().any(has)
}

/// Returns a text of the same length in which valid JSON replaces the deviations that are accepted.
fn strict_copy(text: &[u8]) -> Vec<u8> {
    let replace = |byte: &u8| match *byte {
        0x01..=0x1f => b' ',
        0x80.. => b'x',
        other => other,
    };
    let mut copy: Vec<u8> = text.iter().map(replace).collect();
    for word in ["NaN", "Infinity"] {
        memmem::find_iter(text, word).for_each(|at| copy[at..at + word.len()].fill(b'1'));
    }
    copy
}

/// Decodes a name with its quotes. A name that is not UTF-8 is read as Latin-1.
fn decode_name(text: &[u8]) -> Option<Cow<'_, str>> {
    let latin1 = |_| Cow::Owned(text.iter().copied().map(char::from).collect());
    match str::from_utf8(text).map_or_else(latin1, Cow::Borrowed) {
        Cow::Borrowed(quoted) if !quoted.contains('\\') => quoted.get(1..quoted.len() - 1).map(Cow::Borrowed),
        quoted => serde_json::from_str::<String>(&quoted).ok().map(Cow::Owned),
    }
}

/// Collects the text of each name and value of an object.
struct RawMembers;

impl<'t> Visitor<'t> for RawMembers {
    type Value = Vec<(&'t RawValue, &'t RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'t>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| members.next_entry().transpose()).collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn without(text: &[u8], name: &str) -> Vec<u8> {
        let mut object = JsonObject::parse(text).unwrap_or_else(|| panic!("{}", text.escape_ascii()));
        object.remove(name);
        object.encode()
    }

    #[test]
    fn other_values_keep_their_text() {
        let deep = ["[".repeat(100_000), "]".repeat(100_000)].concat();
        for value in [
            &b"94.52706955539223"[..],
            b"123456789012345678901234567890",
            b"-0.10E+2",
            b"1e400",
            br#""\ud83d \u00e4\/""#,
            b"\"caf\xe9\"",
            b"\"two\nlines\"",
            b"[NaN, -Infinity]",
            br#"{ "admin" : 1, "admin": "}" }"#,
            deep.as_bytes(),
        ] {
            let text = [br#" {"admin":true, "\u0078": "#, value, b" }\n"].concat();
            assert!(
                without(&text, "admin") == [br#"{"\u0078":"#, value, b"}"].concat(),
                "{:.40}",
                value.escape_ascii()
            );
        }
    }

    #[test]
    fn every_spelling_of_a_name_is_removed() {
        assert_eq!(without(br#"{"admin":1,"\u0061dmin":2,"\ud83d":3,"admin":false}"#, "admin"), br#"{"\ud83d":3}"#);
        assert_eq!(without(b"\xef\xbb\xbf{\"admin\":1}", "admin"), b"{}");
        assert_eq!(without(b"{\"gr\xf6\xdfe\":1,\"gr\xc3\xb6\xc3\x9fe\":2}", "größe"), b"{}");
    }

    #[test]
    fn a_repeated_name_gets_one_value() {
        let mut object = JsonObject::parse(br#"{"a":1,"b":1,"c":"1","a":2,"b":2,"c":[ ],"n":0,"n":0}"#).unwrap();
        object.set("a", &3.into());
        object.rename("b", "n");
        object.append("c", &"x".into());
        assert_eq!(object.encode(), br#"{"a":3,"c":[ "x"],"n":2}"#);
    }

    #[test]
    fn malformed_text_is_suspect_if_it_can_spell_the_name() {
        for (text, expected) in [
            (&b"{broken"[..], false),
            (b"admin", false),
            (br#"[{"admin":"\n"}]"#, false),
            (br#"{"admin":true} x"#, true),
            (br#"{"admin":true,}"#, true),
            (b"/**/{admin:true}", true),
            (br#"{"\u0061dmin":true"#, true),
            (b"{\0\"\0a\0", true),
        ] {
            assert!(JsonObject::parse(text).is_none(), "{}", text.escape_ascii());
            assert_eq!(may_have_member(text, ["admin"].into_iter()), expected, "{}", text.escape_ascii());
        }
    }

    proptest::proptest! {
        #[test]
        fn a_removal_agrees_with_a_full_parser(
            text in r#"\{( ?"(a|b|\\u0061)" ?: ?(1|"[a,}]"|"\\""|\[1, ?\{\}\]|\{"a":null\}|\]),){0,4}"[ab]":2\}"#,
        ) {
            let expected = serde_json::from_str::<tidegate_core::entity::Doc>(&text).ok().map(|mut doc| {
                doc.shift_remove("a");
                doc
            });
            let found = JsonObject::parse(text.as_bytes()).map(|_| without(text.as_bytes(), "a"));
            assert_eq!(found.map(|text| serde_json::from_slice(&text).unwrap()), expected);
        }
    }
}
