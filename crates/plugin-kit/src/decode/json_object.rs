//! A JSON object whose values stay text, so that a long body is checked once, and edits change nothing else.
//!
//! Parsers disagree about repeated names, and some ignore the case of names. What a plugin reads or removes must be
//! what the service reads, so each object follows a `NameRule`.

use std::fmt;

use bytes::Bytes;
use memchr::memmem;
use serde::de::{DeserializeOwned, Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// Maximum number of members under `NameRule::Unique`, because each name is compared with all others.
const UNIQUE_MEMBERS_MAX: usize = 200;
/// Number of members from which room is allocated for as many as the text can have.
const MANY_MEMBERS: usize = 8 << 10;

/// The members of an object, in order.
#[derive(Clone, Debug, Default)]
pub struct JsonObject {
    members: Vec<JsonMember>,
    rule: NameRule,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum NameRule {
    /// Names are compared without case. An object is refused if a name is repeated, has an escape or is not ASCII.
    #[default]
    Unique,
    /// Names are compared exactly, after decoding. Of a repeated name the last value is read, as in most parsers, and
    /// an edit replaces or removes all values.
    LastCounts,
}

#[derive(Clone, Debug)]
struct JsonMember {
    /// The decoded name. With an unpaired surrogate it is not UTF-8, so that it equals no configured name.
    name: Bytes,
    /// The text between the quotes, if it differs from `name`.
    spelling: Option<Box<[u8]>>,
    /// The value as JSON text.
    value: Bytes,
}

impl JsonObject {
    /// Parses valid JSON under `NameRule::Unique`, for plugins that decide by the members.
    pub fn parse(text: &Bytes) -> Option<Self> {
        MemberReader { text, strict: text, rule: NameRule::Unique }.read()
    }

    /// Parses an object under `NameRule::LastCounts`, for plugins that must edit whatever a service accepts: any depth,
    /// any number, unpaired surrogates, bytes that are not UTF-8, a byte order mark, `NaN`, `Infinity`, and control
    /// characters in strings.
    pub fn parse_tolerantly(text: &Bytes) -> Option<Self> {
        let text = &text.slice_ref(text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text));
        let read = |strict: &[u8]| MemberReader { text, strict, rule: NameRule::LastCounts }.read();
        read(text).or_else(|| read(&strict_copy(text)))
    }

    /// Returns the name and the value of each member. A value is its JSON text, not parsed.
    pub fn members(&self) -> impl Iterator<Item = (&[u8], &Bytes)> {
        self.members.iter().map(|member| (&member.name[..], &member.value))
    }

    /// Returns the text of a member, even if it is null.
    pub fn find(&self, name: &str) -> Option<&Bytes> {
        self.members.iter().rfind(|member| self.rule.is_same(&member.name, name)).map(|member| &member.value)
    }

    /// Returns the text of a member; `None` if it is absent or null.
    pub fn raw(&self, name: &str) -> Option<&Bytes> {
        self.find(name).filter(|value| &value[..] != b"null")
    }

    /// Whether a member exists and is not null.
    pub fn has(&self, name: &str) -> bool {
        self.raw(name).is_some()
    }

    /// Returns the value of a member. The error says that it must be `expected`.
    pub fn read<T: DeserializeOwned>(&self, name: &str, expected: &str) -> Result<Option<T>, String> {
        let value = self.raw(name).map(|text| serde_json::from_slice(text));
        value.transpose().map_err(|_| format!("'{name}' must be {expected}"))
    }

    /// Returns a member if it is a string.
    pub fn text(&self, name: &str) -> Option<String> {
        serde_json::from_slice(self.raw(name)?).ok()
    }

    /// Returns a member if it is an object.
    pub fn object(&self, name: &str) -> Option<Self> {
        Self::parse(self.raw(name)?)
    }

    pub fn set(&mut self, name: &str, value: impl Serialize) {
        self.set_raw(name, serde_json::to_vec(&value).unwrap_or_default().into());
    }

    /// Sets a member to a JSON text. It keeps its position if the name has the same case.
    pub fn set_raw(&mut self, name: &str, value: Bytes) {
        let position = self.members.iter().position(|member| member.name == name);
        self.remove(name);
        let quoted = Bytes::from(Value::from(name).to_string());
        let member = JsonMember::new(quoted.slice(1..quoted.len() - 1), value);
        self.members.insert(position.unwrap_or(self.members.len()), member);
    }

    pub fn remove(&mut self, name: &str) -> Option<Bytes> {
        self.find(name)?;
        self.members.extract_if(.., |member| self.rule.is_same(&member.name, name)).last().map(|member| member.value)
    }

    /// Whether several members have this name.
    pub fn is_repeated(&self, name: &str) -> bool {
        self.members.iter().filter(|member| self.rule.is_same(&member.name, name)).count() > 1
    }

    /// Keeps the members for which `keeps` holds. It gets the name, and the text of the value, which it may change.
    pub fn retain(&mut self, mut keeps: impl FnMut(&[u8], &mut Bytes) -> bool) {
        self.members.retain_mut(|member| keeps(&member.name, &mut member.value));
    }

    /// Whether the operation `add` sets the member. As in Kong, it also replaces `false`.
    pub fn is_vacant(&self, name: &str) -> bool {
        self.find(name).is_none_or(|value| **value == *b"false")
    }

    /// Renames a member, if it exists. A member with the new name is replaced.
    pub fn rename(&mut self, old: &str, new: &str) {
        if let Some(value) = self.remove(old) {
            self.set_raw(new, value);
        }
    }

    /// Appends a value to a member, as Kong's transformer plugins do. A string becomes the first element of a new list.
    /// A number, a boolean or null is replaced by a list with `value` only. An object stays unchanged.
    pub fn append(&mut self, name: &str, value: &Value) {
        let elements = match self.find(name).map_or(&b""[..], |text| text) {
            [b'{', ..] => return,
            [b'[', elements @ .., b']'] => elements,
            text @ [b'"', ..] => text,
            _ => b"",
        };
        let separator: &[u8] = if elements.trim_ascii().is_empty() { b"" } else { b"," };
        let list = [b"[", elements, separator, value.to_string().as_bytes(), b"]"].concat();
        self.set_raw(name, list.into());
    }

    pub fn encode(&self) -> Bytes {
        let length: usize = self.members().map(|(name, value)| name.len() + value.len() + 4).sum();
        let mut text = Vec::with_capacity(length + 2);
        text.push(b'{');
        for (at, JsonMember { name, spelling, value }) in self.members.iter().enumerate() {
            let opening: &[u8] = if at == 0 { b"\"" } else { b",\"" };
            let name = spelling.as_deref().unwrap_or(name);
            [opening, name, b"\":", value].iter().for_each(|part| text.extend_from_slice(part));
        }
        text.push(b'}');
        text.into()
    }
}

impl NameRule {
    /// Most names differ in their length, which costs no call.
    #[inline(always)]
    fn is_same(self, own: &[u8], name: &str) -> bool {
        own.len() == name.len() && (own == name.as_bytes() || self.is_same_in_other_case(own, name))
    }

    #[inline(never)]
    fn is_same_in_other_case(self, own: &[u8], name: &str) -> bool {
        self == Self::Unique && own.eq_ignore_ascii_case(name.as_bytes())
    }
}

impl JsonMember {
    /// `spelling`: the text between the quotes of the name. If it is not UTF-8, it is read as Latin-1.
    fn new(spelling: Bytes, value: Bytes) -> Self {
        let quoted = match str::from_utf8(&spelling) {
            Ok(plain) if !plain.contains('\\') => return Self { name: spelling, spelling: None, value },
            Ok(escaped) => format!("\"{escaped}\""),
            Err(_) => format!("\"{}\"", spelling.iter().copied().map(char::from).collect::<String>()),
        };
        let name = serde_json::from_str::<String>(&quoted).map_or(Bytes::from_static(b"\xff"), Bytes::from);
        Self { name, spelling: Some(spelling[..].into()), value }
    }
}

/// Returns the texts of the elements of a JSON list; `None` if the text is no list.
pub fn elements(list: &Bytes) -> Option<Vec<Bytes>> {
    let elements: Vec<&RawValue> = serde_json::from_slice(list).ok()?;
    Some(elements.into_iter().map(|element| list.slice_ref(element.get().as_bytes())).collect())
}

/// As [`elements`], with the deviations that [`JsonObject::parse_tolerantly`] accepts.
pub fn tolerant_elements(list: &Bytes) -> Option<Vec<Bytes>> {
    let list = list.slice_ref(list.strip_prefix(BYTE_ORDER_MARK).unwrap_or(list));
    elements(&list).or_else(|| {
        let strict = Bytes::from(strict_copy(&list));
        let start = |element: &Bytes| element.as_ptr().addr() - strict.as_ptr().addr();
        Some(
            elements(&strict)?
                .iter()
                .map(|element| list.slice(start(element)..start(element) + element.len()))
                .collect(),
        )
    })
}

/// Whether a more tolerant parser might find a member with one of these names in a text that
/// [`JsonObject::parse_tolerantly`] refuses. Such parsers accept comments, other quotes, text after the end, and
/// UTF-16.
pub fn may_have_member<'n>(text: &[u8], mut names: impl Iterator<Item = &'n str>) -> bool {
    let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
    // Escapes and other encodings can spell any name.
    let is_disguised = memchr::memchr2(b'\\', 0, text).is_some();
    let is_spelt = |name: &str| is_disguised || !name.is_ascii() || memmem::find(text, name.as_bytes()).is_some();
    text.contains(&b'{') && names.any(is_spelt) && serde_json::from_slice::<IgnoredAny>(&strict_copy(text)).is_err()
}

/// Whether a media type without parameters is JSON under any name, such as `text/json`, or has the suffix of formats
/// that are based on JSON (RFC 6839 §3.1).
pub fn has_json_suffix(media_type: &[u8]) -> bool {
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

/// Finds the members in `strict`, which has the same length and structure as `text`, and takes them from `text`.
struct MemberReader<'t> {
    text: &'t Bytes,
    strict: &'t [u8],
    rule: NameRule,
}

impl MemberReader<'_> {
    fn read(self) -> Option<JsonObject> {
        let mut parser = serde_json::Deserializer::from_slice(self.strict);
        let object = parser.deserialize_map(self).ok()?;
        parser.end().ok().map(|()| object)
    }
}

impl<'t> Visitor<'t> for MemberReader<'t> {
    type Value = JsonObject;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'t>>(self, mut map: A) -> Result<JsonObject, A::Error> {
        let mut object = JsonObject { members: Vec::with_capacity(8), rule: self.rule };
        let original = |part: &str| {
            let start = part.as_ptr().addr() - self.strict.as_ptr().addr();
            self.text.slice(start..start + part.len())
        };
        while let Some((quoted, value)) = map.next_entry::<&RawValue, &RawValue>()? {
            let name = &quoted.get()[1..quoted.get().len() - 1];
            let is_ambiguous =
                || name.bytes().any(|byte| !byte.is_ascii() || byte == b'\\') || object.find(name).is_some();
            if self.rule == NameRule::Unique && (object.members.len() == UNIQUE_MEMBERS_MAX || is_ambiguous()) {
                return Err(A::Error::custom("ambiguous name"));
            }
            // Unused pages take no memory, whereas a long list that grows leaves copies behind.
            if object.members.len() == MANY_MEMBERS {
                let _ = object.members.try_reserve_exact(self.strict.len() / r#""":0,"#.len());
            }
            let name = original(name);
            let value = original(value.get());
            let is_decoded = self.rule == NameRule::Unique;
            object.members.push(if is_decoded {
                JsonMember { name, spelling: None, value }
            } else {
                JsonMember::new(name, value)
            });
        }
        Ok(object)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn tolerant(text: &[u8]) -> Option<JsonObject> {
        JsonObject::parse_tolerantly(&Bytes::copy_from_slice(text))
    }

    fn without(text: &[u8], name: &str) -> Vec<u8> {
        let mut object = tolerant(text).unwrap_or_else(|| panic!("{}", text.escape_ascii()));
        object.remove(name);
        object.encode().into()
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
        let mut object = tolerant(br#"{"a":1,"b":1,"c":"1","a":2,"b":2,"c":[ ],"n":0,"n":0}"#).unwrap();
        object.set("a", 3);
        object.rename("b", "n");
        object.append("c", &"x".into());
        assert_eq!(object.encode(), r#"{"a":3,"c":[ "x"],"n":2}"#);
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
            assert!(tolerant(text).is_none(), "{}", text.escape_ascii());
            assert_eq!(may_have_member(text, ["admin"].into_iter()), expected, "{}", text.escape_ascii());
        }
    }

    #[test]
    fn values_keep_their_text_and_a_name_is_replaced_in_any_case() {
        let mut object = JsonObject::parse(&r#"{"a": [1.0, 1e400], "MAX": 9, "n": null}"#.into()).unwrap();
        object.set("max", 5);
        object.set("q\"", true);
        assert_eq!(object.encode(), r#"{"a":[1.0, 1e400],"n":null,"max":5,"q\"":true}"#);
        assert!(object.has("A") && !object.has("n"));
    }

    #[test]
    fn ambiguous_objects_are_refused() {
        for text in [r#"{"a":1,"a":2}"#, r#"{"a":1,"A":2}"#, r#"{"\u0061":1}"#, r#"{"ſ":1}"#, "{} {}", "[]", ""] {
            assert!(JsonObject::parse(&text.into()).is_none(), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_removal_agrees_with_a_full_parser(
            text in r#"\{( ?"(a|b|\\u0061)" ?: ?(1|"[a,}]"|"\\""|\[1, ?\{\}\]|\{"a":null\}|\]),){0,4}"[ab]":2\}"#,
        ) {
            let expected = serde_json::from_str::<tidegate_entity::Doc>(&text).ok().map(|mut doc| {
                doc.shift_remove("a");
                doc
            });
            let found = tolerant(text.as_bytes()).map(|_| without(text.as_bytes(), "a"));
            assert_eq!(found.map(|text| serde_json::from_slice(&text).unwrap()), expected);
        }
    }
}
