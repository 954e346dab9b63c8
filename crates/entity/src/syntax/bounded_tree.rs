//! Builds JSON trees from the text of a client, with a limit on their memory.
//!
//! A tree can take more than a hundred times the memory of its text: the three bytes `{},` become an object that takes
//! several hundred bytes, including the data that later steps derive from it. Callers set a limit that grows with the
//! length of the text and is far above what real configurations need.

use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::fmt::{self, Write};

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Number, Value};

use crate::doc::Doc;

/// Memory of a tree of many short objects, in bytes for each byte of the text. A list of consumers with nothing but
/// short names takes 23.
pub const LIST_BYTES_PER_BYTE: usize = 24;

/// Estimated memory in bytes of an element of an array: the value, and the spare capacity of the array.
const ELEMENT_BYTES: usize = 100;
/// Estimated memory in bytes of an object with up to `MEMBERS_INCLUDED` members.
const OBJECT_BYTES: usize = 400;
const MEMBERS_INCLUDED: usize = 3;
/// Estimated memory in bytes of each further member.
const MEMBER_BYTES: usize = 200;
/// Estimated memory in bytes of a string's allocation, in addition to its text.
const STRING_BYTES: usize = 8;

/// Builds trees until their estimated memory reaches the limit.
#[derive(Debug)]
pub struct TreeReader {
    /// Memory in bytes that further values may take.
    remaining: Cell<usize>,
    /// Whether a value did not fit into the remaining memory.
    is_exhausted: Cell<bool>,
    /// Whether a name that occurs twice in an object below the root is an error. If not, the last value counts.
    rejects_repeated_members: bool,
    /// Names that occur more than once in the root object. The last value of each counts.
    pub(crate) repeated: RefCell<Vec<String>>,
}

impl TreeReader {
    /// Creates a reader for trees of up to `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            remaining: Cell::new(limit),
            is_exhausted: Cell::new(false),
            rejects_repeated_members: false,
            repeated: RefCell::default(),
        }
    }

    /// Makes a name that occurs twice in an object below the root an error.
    #[must_use]
    pub fn rejecting_repeated_members(self) -> Self {
        Self { rejects_repeated_members: true, ..self }
    }

    /// Builds the tree of a document.
    pub fn read<'de, D: Deserializer<'de>>(&self, document: D) -> Result<Value, D::Error> {
        Node { reader: self, is_root: true }.deserialize(document)
    }

    /// Whether a document was rejected because its tree would take too much memory.
    pub fn is_exhausted(&self) -> bool {
        self.is_exhausted.get()
    }

    /// Returns a reader of one value below the root.
    pub(crate) fn value(&self) -> impl for<'de> DeserializeSeed<'de, Value = Value> {
        Node { reader: self, is_root: false }
    }

    /// Reads the value of a member as JSON text, within the same limit as its tree. A repeated name is always an error.
    pub(crate) fn next_value_as_text<'de, A: MapAccess<'de>>(&self, members: &mut A) -> Result<String, A::Error> {
        let mut text = String::new();
        members.next_value_seed(TextNode { reader: self, text: &mut text })?;
        Ok(text)
    }

    /// Subtracts the memory of a member, without its value, in an object that has `before` members so far.
    pub(crate) fn charge_member<E: de::Error>(&self, name: &str, before: usize) -> Result<(), E> {
        self.charge(name.len() + STRING_BYTES + if before >= MEMBERS_INCLUDED { MEMBER_BYTES } else { 0 })
    }

    /// Subtracts `bytes` from the remaining memory. Returns an error if less memory remains.
    fn charge<E: de::Error>(&self, bytes: usize) -> Result<(), E> {
        match self.remaining.get().checked_sub(bytes) {
            Some(remaining) => {
                self.remaining.set(remaining);
                Ok(())
            }
            None => {
                self.is_exhausted.set(true);
                Err(E::custom("too many values for the length of the text"))
            }
        }
    }

    fn string<E: de::Error>(&self, text: String) -> Result<Value, E> {
        self.charge(text.len() + STRING_BYTES)?;
        Ok(Value::String(text))
    }
}

/// Builds one value and everything below it.
#[derive(Clone, Copy)]
struct Node<'r> {
    reader: &'r TreeReader,
    is_root: bool,
}

impl Node<'_> {
    fn below(self) -> Self {
        Self { is_root: false, ..self }
    }
}

impl<'de> DeserializeSeed<'de> for Node<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<Value, D::Error> {
        value.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Node<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<Value, D::Error> {
        self.deserialize(value)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(Number::from_f64(value).map_or(Value::Null, Value::Number))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        self.reader.string(text.to_owned())
    }

    fn visit_string<E: de::Error>(self, text: String) -> Result<Value, E> {
        self.reader.string(text)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Value, A::Error> {
        let mut array = Vec::new();
        while let Some(element) = elements.next_element_seed(self.below())? {
            self.reader.charge(ELEMENT_BYTES)?;
            array.push(element);
        }
        Ok(Value::Array(array))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Value, A::Error> {
        self.reader.charge(OBJECT_BYTES)?;
        let mut doc = Doc::new();
        while let Some(name) = members.next_key::<String>()? {
            self.reader.charge_member(&name, doc.len())?;
            if doc.contains_key(&name) {
                self.add_repeated(&name)?;
            }
            let value = members.next_value_seed(self.below())?;
            doc.insert(name, value);
        }
        Ok(Value::Object(doc))
    }
}

impl Node<'_> {
    /// Handles a name that occurs again in this object: records it for the root object. In other objects it is an error
    /// or ignored, depending on `rejects_repeated_members`.
    fn add_repeated<E: de::Error>(self, name: &str) -> Result<(), E> {
        if !self.is_root {
            return match self.reader.rejects_repeated_members {
                true => Err(E::custom(repeated_member(name))),
                false => Ok(()),
            };
        }
        let mut repeated = self.reader.repeated.borrow_mut();
        if !repeated.iter().any(|other| other == name) {
            repeated.push(name.to_owned());
        }
        Ok(())
    }
}

/// Appends one value and everything below it to a JSON text.
struct TextNode<'r> {
    reader: &'r TreeReader,
    text: &'r mut String,
}

impl TextNode<'_> {
    fn below(&mut self) -> TextNode<'_> {
        TextNode { reader: self.reader, text: self.text }
    }

    fn push<E: de::Error>(self, scalar: impl Into<Value>) -> Result<(), E> {
        write!(self.text, "{}", scalar.into()).map_err(E::custom)
    }

    /// Ends an array or an object, each of whose items is followed by a comma.
    fn close(self, bracket: char) {
        if self.text.ends_with(',') {
            self.text.pop();
        }
        self.text.push(bracket);
    }
}

impl<'de> DeserializeSeed<'de> for TextNode<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        value.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for TextNode<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.push(Value::Null)
    }

    fn visit_none<E: de::Error>(self) -> Result<(), E> {
        self.push(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        self.deserialize(value)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<(), E> {
        self.push(value)
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<(), E> {
        self.push(value)
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<(), E> {
        self.push(value)
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<(), E> {
        self.push(value)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        let string = self.reader.string(text.to_owned())?;
        self.push(string)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<(), A::Error> {
        self.text.push('[');
        while elements.next_element_seed(self.below())?.is_some() {
            self.reader.charge(ELEMENT_BYTES)?;
            self.text.push(',');
        }
        self.close(']');
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<(), A::Error> {
        self.reader.charge(OBJECT_BYTES)?;
        self.text.push('{');
        let mut names = HashSet::new();
        while let Some(name) = members.next_key::<String>()? {
            self.reader.charge_member(&name, names.len())?;
            if !names.insert(name.clone()) {
                return Err(de::Error::custom(repeated_member(&name)));
            }
            self.below().push(name)?;
            self.text.push(':');
            members.next_value_seed(self.below())?;
            self.text.push(',');
        }
        self.close('}');
        Ok(())
    }
}

/// Returns the error text for a name that occurs twice in an object.
pub fn repeated_member(name: &str) -> String {
    format!("the key '{name}' occurs twice in the same object: remove or rename one of them")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(reader: &TreeReader, text: &str) -> Result<Value, serde_json::Error> {
        reader.read(&mut serde_json::Deserializer::from_str(text))
    }

    #[test]
    fn a_tree_that_takes_too_much_memory_is_rejected() {
        let check = |element: &str, expected: bool| {
            let text = format!("[{}]", vec![element; 50_000].join(","));
            let reader = TreeReader::new(LIST_BYTES_PER_BYTE * text.len());
            assert_eq!(read(&reader, &text).is_ok(), expected, "{element}");
            assert_eq!(reader.is_exhausted(), !expected, "{element}");
        };
        for hostile in ["0", "{}", "[]", r#"{"":0}"#] {
            check(hostile, false);
        }
        for real in [r#"{"username":"user-12345"}"#, r#""10.20.30.40""#] {
            check(real, true);
        }
    }

    #[test]
    fn the_last_of_several_members_with_the_same_name_counts() {
        let text = r#"{"a":1,"b":{"x":1,"x":2},"a":3,"a":4}"#;
        let reader = TreeReader::new(10_000);
        assert_eq!(read(&reader, text).unwrap(), serde_json::json!({"a": 4, "b": {"x": 2}}));
        assert_eq!(reader.into_repeated(), ["a"]);
        let error = read(&TreeReader::new(10_000).rejecting_repeated_members(), text).unwrap_err();
        assert!(error.to_string().contains("the key 'x' occurs twice"), "{error}");
    }

    proptest! {
        #[test]
        fn trees_are_the_same_as_those_of_serde_json(text in "[\\[\\]{}:,\"a-c0-9.e+-]{0,30}") {
            let expected: Result<Value, _> = serde_json::from_str(&text);
            let mut json = serde_json::Deserializer::from_str(&text);
            let value = TreeReader::new(100_000).read(&mut json).and_then(|value| json.end().map(|()| value));
            prop_assert_eq!(value.ok(), expected.ok());
        }
    }
}
