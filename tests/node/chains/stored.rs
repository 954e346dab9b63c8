//! The form in which cases are stored: JSON that names no port or folder of one run.

use serde::{Deserialize, Deserializer, Serializer};
use serde_json::Value;

/// Reads one case. Its texts are leaked, because those of generated cases are static.
pub fn parse<T: Deserialize<'static>>(line: &str) -> T {
    let document: &'static Value = Box::leak(serde_json::from_str::<Box<Value>>(line).unwrap());
    T::deserialize(document).unwrap()
}

pub fn read_texts<D: Deserializer<'static>>(input: D) -> Result<&'static [&'static str], D::Error> {
    Ok(Vec::<&'static str>::deserialize(input)?.leak())
}

/// Writes bytes as Latin-1, so that a body in ASCII can be read.
pub fn write_bytes<S: Serializer>(bytes: &[u8], out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(&bytes.iter().copied().map(char::from).collect::<String>())
}

pub fn read_bytes<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<u8>, D::Error> {
    String::deserialize(input)?.chars().map(|it| u8::try_from(it).map_err(serde::de::Error::custom)).collect()
}
