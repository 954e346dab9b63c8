//! serde functions for the fields of frames that check each length before they allocate memory.
//!
//! The input comes from other nodes and may be malicious. Strings and byte strings are borrowed from the input before
//! they are copied, so a forged length fails for lack of bytes. Sequences start with a small capacity and grow with the
//! elements.
//!
//! The `Deserialize` implementations of `String` and `Vec` are not used, because with bincode they allocate the
//! announced length of a string, and read a `Vec<u8>` byte by byte.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::extensions::Extensions;
use crate::sizes::{EXTENSIONS_MAX, FRAME_LEN_MAX, NAME_LEN_MAX, ORIGINS_MAX, SPANS_MAX, TEXT_LEN_MAX};

/// Maximum capacity of a sequence before its first element was read, in elements.
const INITIAL_CAPACITY_MAX: usize = 16;

/// Reads a string of at most `NAME_LEN_MAX` bytes.
pub fn name<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    from.deserialize_str(BoundedStr { len_max: NAME_LEN_MAX }).map(str::to_owned)
}

/// Reads a string of at most `TEXT_LEN_MAX` bytes.
pub fn text<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    from.deserialize_str(BoundedStr { len_max: TEXT_LEN_MAX }).map(str::to_owned)
}

/// Reads an optional string that only the length of the frame bounds.
pub fn optional_document<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<DocumentText>::deserialize(from)?.map(|DocumentText(text)| text))
}

/// Reads the optional (kind, id) of an entity.
pub fn cursor<'de, D: Deserializer<'de>>(from: D) -> Result<Option<(String, [u8; 16])>, D::Error> {
    Ok(Option::<RecordCursor>::deserialize(from)?.map(|RecordCursor(kind, id)| (kind, id)))
}

/// Reads a byte string that only the length of the frame bounds.
pub fn bytes<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    from.deserialize_bytes(BorrowedBytes).map(<[u8]>::to_vec)
}

/// Writes a byte string in one piece. The encoding equals that of a sequence of `u8`.
pub fn write_bytes<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bytes(bytes)
}

/// Reads at most `EXTENSIONS_MAX` extensions.
pub fn extensions<'de, D: Deserializer<'de>>(from: D) -> Result<Extensions, D::Error> {
    let extensions: Vec<Extension> = sequence(from, EXTENSIONS_MAX)?;
    Ok(extensions.into_iter().map(|Extension(number, value)| (number, value)).collect())
}

/// Reads a sequence of at most `SPANS_MAX` elements.
pub fn spans<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    sequence(from, SPANS_MAX)
}

/// Reads a sequence that only the length of the frame bounds: each element takes at least one byte.
pub fn elements<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    sequence(from, FRAME_LEN_MAX)
}

/// Reads the counts of a version vector. Origins must ascend and counts of 0 are rejected, so that equal vectors have
/// equal encodings.
pub fn counts<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, u64>, D::Error> {
    from.deserialize_map(VectorCounts)
}

/// Writes the counts of a version vector without those that are 0.
pub fn write_counts<S: Serializer>(counts: &BTreeMap<String, u64>, to: S) -> Result<S::Ok, S::Error> {
    let present = || counts.iter().filter(|(_, count)| **count > 0);
    let mut map = to.serialize_map(Some(present().count()))?;
    for (origin, count) in present() {
        map.serialize_entry(origin, count)?;
    }
    map.end()
}

/// Extensions of a frame type that supports none: writes an empty list; reads, checks and discards a received list.
pub struct DiscardedExtensions;

impl Serialize for DiscardedExtensions {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Extensions::new().serialize(to)
    }
}

impl<'de> Deserialize<'de> for DiscardedExtensions {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let ascend = extensions(from)?.is_sorted_by(|(a, _), (b, _)| a < b);
        if ascend { Ok(Self) } else { Err(D::Error::custom("extension numbers do not ascend")) }
    }
}

#[derive(Deserialize)]
struct DocumentText(#[serde(deserialize_with = "document")] String);

#[derive(Deserialize)]
struct RecordCursor(#[serde(deserialize_with = "name")] String, [u8; 16]);

#[derive(Deserialize)]
struct Extension(u16, #[serde(deserialize_with = "bytes")] Vec<u8>);

/// Borrows a string of at most `len_max` bytes from the input.
struct BoundedStr {
    len_max: usize,
}

impl<'de> Visitor<'de> for BoundedStr {
    type Value = &'de str;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a string of at most {} bytes", self.len_max)
    }

    fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<&'de str, E> {
        if text.len() > self.len_max { Err(E::invalid_length(text.len(), &self)) } else { Ok(text) }
    }
}

/// Borrows a byte string from the input.
struct BorrowedBytes;

impl<'de> Visitor<'de> for BorrowedBytes {
    type Value = &'de [u8];

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a byte string")
    }

    fn visit_borrowed_bytes<E: Error>(self, bytes: &'de [u8]) -> Result<&'de [u8], E> {
        Ok(bytes)
    }
}

/// Reads a sequence of at most `count_max` elements.
struct BoundedSeq<T> {
    count_max: usize,
    element: PhantomData<T>,
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for BoundedSeq<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a sequence of at most {} elements", self.count_max)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<Vec<T>, A::Error> {
        let count = from.size_hint().unwrap_or(usize::MAX);
        if count > self.count_max {
            return Err(A::Error::invalid_length(count, &self));
        }
        let mut elements = Vec::with_capacity(count.min(INITIAL_CAPACITY_MAX));
        while let Some(element) = from.next_element()? {
            elements.push(element);
        }
        Ok(elements)
    }
}

/// Reads the counts of a version vector.
struct VectorCounts;

impl<'de> Visitor<'de> for VectorCounts {
    type Value = BTreeMap<String, u64>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at most {ORIGINS_MAX} origins in ascending order, each with a count above 0")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<Self::Value, A::Error> {
        let count = from.size_hint().unwrap_or(usize::MAX);
        if count > ORIGINS_MAX {
            return Err(A::Error::invalid_length(count, &self));
        }
        let mut counts = BTreeMap::new();
        while let Some((Name(origin), count)) = from.next_entry()? {
            let ascends = counts.last_key_value().is_none_or(|(last, _)| *last < origin);
            if !ascends || count == 0 {
                return Err(A::Error::custom(&self as &dyn serde::de::Expected));
            }
            counts.insert(origin, count);
        }
        Ok(counts)
    }
}

#[derive(Deserialize)]
struct Name(#[serde(deserialize_with = "name")] String);

fn document<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    from.deserialize_str(BoundedStr { len_max: FRAME_LEN_MAX }).map(str::to_owned)
}

fn sequence<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D, count_max: usize) -> Result<Vec<T>, D::Error> {
    from.deserialize_seq(BoundedSeq { count_max, element: PhantomData })
}
