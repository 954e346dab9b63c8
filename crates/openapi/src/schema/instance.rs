//! Lets the JSON Schema library read a `JsonTree`. Each access is charged to the allowance of the check.

use std::borrow::Cow;
use std::hash::BuildHasher;
use std::ops::ControlFlow;

use foldhash::quality::RandomState;
use jsonschema::JsonType;
use jsonschema::json::{Array, Json, JsonNumber, Node, NodeIdentity, Object, cmp};
use serde_json::{Number, Value};

use crate::json::{JsonElements, JsonKind, JsonMembers, JsonNode, JsonTree};
use crate::schema::work::{charge, charge_descent, charge_error};

/// Bytes of a string that count as one step.
const BYTES_PER_STEP: usize = 16;

pub(super) struct ChargedJson;

/// A number as it is written.
pub(crate) struct Numeral<'a> {
    text: &'a str,
    is_written_as_integer: bool,
}

/// An iterator whose items are charged.
pub(crate) struct Charged<I>(I);

impl Json for ChargedJson {
    type Node<'a> = JsonNode<'a>;
    type PreparedKey = Box<str>;
    type StringBuffer = ();

    // A lookup is a pass over the members, so one pass is better than a lookup for each property.
    const KEYS_PER_LOOKUP: usize = 1 << 16;
    const MEMBERS_PER_PROPERTY: usize = 1 << 16;
    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> Box<str> {
        key.into()
    }

    fn with_string_node<T>(_: &mut (), string: &str, read: impl FnOnce(JsonNode<'_>) -> T) -> T {
        read(JsonTree::of_string(string).root())
    }
}

impl<'a> Node<'a, ChargedJson> for JsonNode<'a> {
    type Object = Self;
    type Array = Self;
    type Number = Numeral<'a>;

    #[inline]
    fn as_object(&self) -> Option<Self> {
        charge_descent();
        self.is_object().then_some(*self)
    }

    #[inline]
    fn as_array(&self) -> Option<Self> {
        charge_descent();
        (self.kind() == JsonKind::Array).then_some(*self)
    }

    #[inline]
    fn as_string(&self) -> Option<Cow<'a, str>> {
        let text = self.as_str();
        charge(1 + text.map_or(0, str::len) / BYTES_PER_STEP);
        text.map(Cow::Borrowed)
    }

    #[inline]
    fn as_number(&self) -> Option<Numeral<'a>> {
        let text = self.as_numeral();
        charge(1 + text.map_or(0, str::len) / BYTES_PER_STEP);
        Some(Numeral { text: text?, is_written_as_integer: self.kind() == JsonKind::Integer })
    }

    #[inline]
    fn as_boolean(&self) -> Option<bool> {
        (self.json_type() == JsonType::Boolean).then(|| self.is_true())
    }

    #[inline]
    fn is_null(&self) -> bool {
        self.json_type() == JsonType::Null
    }

    #[inline]
    fn is_number(&self) -> bool {
        self.json_type() == JsonType::Number
    }

    #[inline]
    fn json_type(&self) -> JsonType {
        charge(1);
        match self.kind() {
            JsonKind::Null => JsonType::Null,
            JsonKind::False | JsonKind::True => JsonType::Boolean,
            JsonKind::Integer | JsonKind::Number => JsonType::Number,
            JsonKind::String => JsonType::String,
            JsonKind::Array => JsonType::Array,
            JsonKind::Object => JsonType::Object,
        }
    }

    #[inline]
    fn string_length_within(&self, min: u64, max: u64) -> Option<bool> {
        // A character has one to four bytes, so most strings need not be counted.
        let bytes = JsonNode::len(*self) as u64;
        if self.is_string() && bytes <= max && bytes.div_ceil(4) >= min {
            return Some(true);
        }
        self.string_length().map(|length| (min..=max).contains(&length))
    }

    fn equals_value(&self, expected: &Value) -> bool {
        let len = JsonNode::len(*self);
        match expected {
            Value::Null => Node::is_null(self),
            Value::Bool(expected) => self.as_boolean() == Some(*expected),
            Value::Number(expected) => self.as_number().is_some_and(|number| cmp::equal_numbers(&number, expected)),
            Value::String(expected) => self.as_string().is_some_and(|text| text == *expected),
            Value::Array(expected) => {
                let is_equal = |(own, expected): (Self, &Value)| own.equals_value(expected);
                self.as_array().is_some()
                    && len == expected.len()
                    && JsonNode::elements(*self).zip(expected).all(is_equal)
            }
            Value::Object(expected) => {
                let is_equal = |(name, own): (&str, Self)| expected.get(name).is_some_and(|it| own.equals_value(it));
                self.as_object().is_some() && len == expected.len() && JsonNode::members(*self).all(is_equal)
            }
        }
    }

    /// The library calls this only to put the value into an error. So no error can repeat a value of the request.
    fn to_value(&self) -> Cow<'a, Value> {
        charge_error();
        Cow::Owned(Value::Null)
    }

    #[inline]
    fn identity(&self) -> Option<NodeIdentity> {
        charge(1);
        Some(NodeIdentity::new(self.address()))
    }
}

impl<'a> Object<'a, ChargedJson> for JsonNode<'a> {
    type Node = Self;
    type MemberName = &'a str;
    type MembersIter = Charged<JsonMembers<'a>>;

    #[inline]
    fn len(&self) -> usize {
        JsonNode::len(*self)
    }

    #[inline]
    fn get(&self, key: &Box<str>) -> Option<Self> {
        charge(1 + JsonNode::len(*self) / 4);
        JsonNode::get(*self, key)
    }

    #[inline]
    fn members(&self) -> Self::MembersIter {
        Charged(JsonNode::members(*self))
    }

    fn try_for_each_name_node<B>(
        &self,
        _: &mut (),
        read: impl FnMut(JsonNode<'_>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        self.names().inspect(|_| charge(1)).try_for_each(read)
    }
}

impl<'a> Array<'a, ChargedJson> for JsonNode<'a> {
    type Node = Self;
    type ElementsIter = Charged<JsonElements<'a>>;

    #[inline]
    fn len(&self) -> usize {
        JsonNode::len(*self)
    }

    #[inline]
    fn elements(&self) -> Self::ElementsIter {
        Charged(JsonNode::elements(*self))
    }

    /// Elements with the same hash count as equal. The hash has a random key, so a request is wrongly refused with a
    /// probability below 10^-7.
    fn is_unique(&self) -> bool {
        let hasher = RandomState::default();
        let mut hashes = Vec::from_iter(JsonNode::elements(*self).map(|element| hash(element, &hasher)));
        hashes.sort_unstable();
        hashes.windows(2).all(|pair| pair[0] != pair[1])
    }
}

impl<'a> Iterator for Charged<JsonElements<'a>> {
    type Item = JsonNode<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        charge(1);
        self.0.next()
    }
}

impl<'a> Iterator for Charged<JsonMembers<'a>> {
    type Item = (&'a str, JsonNode<'a>);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let (name, value) = self.0.next()?;
        charge(1 + name.len() / BYTES_PER_STEP);
        Some((name, value))
    }
}

impl JsonNumber for Numeral<'_> {
    #[inline]
    fn as_u64(&self) -> Option<u64> {
        if self.is_written_as_integer { self.text.parse().ok() } else { None }
    }

    #[inline]
    fn as_i64(&self) -> Option<i64> {
        if self.is_written_as_integer { self.text.parse().ok() } else { None }
    }

    fn as_f64(&self) -> Option<f64> {
        self.text.parse().ok()
    }

    fn as_str(&self) -> Cow<'_, str> {
        self.text.into()
    }

    fn to_number(&self) -> Cow<'_, Number> {
        let integer = self.as_i64().map(Number::from).or_else(|| self.as_u64().map(Number::from));
        Cow::Owned(integer.or_else(|| Number::from_f64(self.as_f64()?)).unwrap_or_else(|| 0.into()))
    }

    #[inline]
    fn is_integer(&self) -> bool {
        self.is_written_as_integer || self.as_f64().is_some_and(|number| number.fract() == 0.0)
    }

    #[inline]
    fn is_written_as_integer(&self) -> bool {
        self.is_written_as_integer
    }
}

/// Returns the same hash for values that JSON Schema calls equal: 1 and 1.0, and objects in any order.
fn hash(value: JsonNode<'_>, hasher: &RandomState) -> u64 {
    let kind = value.json_type() as u8;
    if let Some(number) = value.as_number() {
        let float = number.as_f64().unwrap_or_default();
        let is_whole = float.fract() == 0.0 && float.abs() < i128::MAX as f64;
        return match number.text.parse::<i128>().ok().or(is_whole.then_some(float as i128)) {
            Some(integer) => hasher.hash_one((kind, integer)),
            None => hasher.hash_one((kind, float.to_bits(), "float")),
        };
    }
    let of_elements = value.elements().fold(0, |before, element| hasher.hash_one((before, hash(element, hasher))));
    let of_members = Charged(value.members()).map(|(name, member)| hasher.hash_one((name, hash(member, hasher))));
    hasher.hash_one((kind, value.is_true(), value.as_string(), of_elements, of_members.fold(0, u64::wrapping_add)))
}
