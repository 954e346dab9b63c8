//! Compressed JSON, the form of tokens in cookies and records. What is written can be read again.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum length in bytes of the JSON.
const JSON_LEN_MAX: usize = 512 << 10;

/// Returns `start` and the compressed JSON of `value`; `None` if that is too long.
pub(crate) fn pack(start: &[u8], value: &impl Serialize) -> Option<Vec<u8>> {
    let mut encoder = DeflateEncoder::new(start.to_vec(), Compression::default());
    encoder.write_all(&serde_json::to_vec(value).ok().filter(|json| json.len() <= JSON_LEN_MAX)?).ok()?;
    encoder.finish().ok()
}

pub(crate) fn unpack<T: DeserializeOwned>(compressed: &[u8]) -> Option<T> {
    let mut json = Vec::new();
    DeflateDecoder::new(compressed).take(JSON_LEN_MAX as u64).read_to_end(&mut json).ok()?;
    serde_json::from_slice(&json).ok()
}
