//! A JSON object whose values stay text, so that a long prompt is checked once and never rebuilt.
//!
//! Providers disagree about repeated names, and some ignore the case of names. What a guard or a budget reads must be
//! what the provider reads. So names are compared without case, and an object is refused if a name is repeated or is
//! not plain ASCII.

use std::fmt;

use bytes::Bytes;
use serde::de::{DeserializeOwned, Error, MapAccess, Visitor};
use serde::{Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

/// Maximum number of members, which are searched one by one.
const MEMBERS_MAX: usize = 200;

/// The names, without quotes, and the values as JSON text.
#[derive(Clone, Debug, Default)]
pub(crate) struct RawObject(Vec<(Bytes, Bytes)>);

impl RawObject {
    pub(crate) fn parse(text: &Bytes) -> Option<Self> {
        let mut parser = serde_json::Deserializer::from_slice(text);
        let object = parser.deserialize_map(Members(text)).ok()?;
        parser.end().ok().map(|()| object)
    }

    /// Returns the members of a value that are not null.
    pub(crate) fn of(value: &Value) -> Self {
        let mut object = Self::default();
        let members = value.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
        members.for_each(|(name, value)| object.set(name, value));
        object
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = (&[u8], &Bytes)> {
        self.0.iter().map(|(name, value)| (&name[..], value))
    }

    /// Returns the text of a member; `None` if it is absent or null.
    pub(crate) fn raw(&self, name: &str) -> Option<&Bytes> {
        self.position(name).map(|at| &self.0[at].1).filter(|value| &value[..] != b"null")
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.raw(name).is_some()
    }

    /// Returns the value of a member. The error says that it must be `expected`.
    pub(crate) fn read<T: DeserializeOwned>(&self, name: &str, expected: &str) -> Result<Option<T>, String> {
        let value = self.raw(name).map(|text| serde_json::from_slice(text));
        value.transpose().map_err(|_| format!("'{name}' must be {expected}"))
    }

    /// Returns a member if it is a string.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        serde_json::from_slice(self.raw(name)?).ok()
    }

    /// Returns a member if it is an object.
    pub(crate) fn object(&self, name: &str) -> Option<Self> {
        Self::parse(self.raw(name)?)
    }

    pub(crate) fn set(&mut self, name: &str, value: impl Serialize) {
        self.set_raw(name, serde_json::to_vec(&value).unwrap_or_default().into());
    }

    /// Sets a member to a JSON text.
    pub(crate) fn set_raw(&mut self, name: &str, value: Bytes) {
        match self.position(name) {
            Some(at) if self.0[at].0 == name.as_bytes() => self.0[at].1 = value,
            _ => {
                self.remove(name);
                let quoted = Bytes::from(Value::from(name).to_string());
                self.0.push((quoted.slice(1..quoted.len() - 1), value));
            }
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Bytes> {
        self.position(name).map(|at| self.0.remove(at).1)
    }

    pub(crate) fn encode(&self) -> Bytes {
        let length: usize = self.0.iter().map(|(name, value)| name.len() + value.len() + 4).sum();
        let mut text = Vec::with_capacity(length + 2);
        text.push(b'{');
        for (at, (name, value)) in self.0.iter().enumerate() {
            let opening: &[u8] = if at == 0 { b"\"" } else { b",\"" };
            [opening, name, b"\":", value].iter().for_each(|part| text.extend_from_slice(part));
        }
        text.push(b'}');
        text.into()
    }

    /// Decodes all members. The error names one that is nested too deeply or has invalid escapes.
    pub(crate) fn decode(&self) -> Result<Value, String> {
        let member = |(name, value): &(Bytes, Bytes)| {
            let name = String::from_utf8_lossy(name).into_owned();
            let value = serde_json::from_slice::<Value>(value).map_err(|error| format!("'{name}': {error}"))?;
            Ok((name, value))
        };
        self.0.iter().map(member).collect::<Result<_, _>>().map(Value::Object)
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|(own, _)| own.eq_ignore_ascii_case(name.as_bytes()))
    }
}

/// Returns the texts of the elements of a JSON list; `None` if the text is no list.
pub(crate) fn elements(list: &Bytes) -> Option<Vec<Bytes>> {
    let elements: Vec<&RawValue> = serde_json::from_slice(list).ok()?;
    Some(elements.into_iter().map(|element| list.slice_ref(element.get().as_bytes())).collect())
}

/// Reads the members of the object in this text.
struct Members<'t>(&'t Bytes);

impl<'de> Visitor<'de> for Members<'_> {
    type Value = RawObject;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<RawObject, A::Error> {
        let mut object = RawObject(Vec::with_capacity(8));
        // A name with an escape cannot be borrowed, and so is an error.
        while let Some((name, value)) = map.next_entry::<&str, &RawValue>()? {
            if !name.is_ascii() || object.position(name).is_some() || object.0.len() == MEMBERS_MAX {
                return Err(A::Error::custom("ambiguous name"));
            }
            object.0.push((self.0.slice_ref(name.as_bytes()), self.0.slice_ref(value.get().as_bytes())));
        }
        Ok(object)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_text_and_a_name_is_replaced_in_any_case() {
        let mut object = RawObject::parse(&r#"{"a": [1.0, 1e400], "MAX": 9, "n": null}"#.into()).unwrap();
        object.set("max", 5);
        object.set("q\"", true);
        assert_eq!(object.encode(), r#"{"a":[1.0, 1e400],"n":null,"max":5,"q\"":true}"#);
        assert!(object.has("A") && !object.has("n"));
    }

    #[test]
    fn ambiguous_objects_are_refused() {
        for text in [r#"{"a":1,"a":2}"#, r#"{"a":1,"A":2}"#, r#"{"\u0061":1}"#, r#"{"ſ":1}"#, "{} {}", "[]", ""] {
            assert!(RawObject::parse(&text.into()).is_none(), "{text}");
        }
    }
}
