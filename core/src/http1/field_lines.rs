//! Converts the field lines of a parsed request or response head into a `HeaderMap`.

use bytes::Bytes;
use http::header::{HeaderMap, HeaderName, HeaderValue};

use crate::http1::InvalidHead;
use crate::http1::head_memory::range_in;
use crate::http1::header_name::bloom_bit;
use crate::http1::spelling::Spelling;

/// Maximum number of fields of a header map whose memory is kept for the next message.
const REUSED_FIELDS_MAX: usize = 64;

/// Replaces the contents of `map` and `spelling` by the parsed field lines. `text` is a copy of `bytes`, from which the
/// lines were parsed. Returns `None` if the `http` crate rejects a field that httparse accepted.
pub(crate) fn read_fields(
    bytes: &[u8],
    text: Bytes,
    lines: &[httparse::Header<'_>],
    map: &mut HeaderMap,
    spelling: &mut Spelling,
) -> Option<()> {
    // Clearing resets the whole hash index, also that of an empty map. Usually the map is empty.
    if !map.is_empty() {
        map.clear();
    }
    spelling.clear();
    for line in lines {
        read_field(bytes, &text, line, map, spelling)?;
    }
    spelling.set_text(text);
    Some(())
}

/// Whether the map needs so little memory that it can be kept for the next message.
pub(crate) fn is_small(map: &HeaderMap) -> bool {
    // The capacity does not include the values of repeated fields.
    map.capacity() <= REUSED_FIELDS_MAX && map.len() <= REUSED_FIELDS_MAX
}

/// Removes all fields. Frees the memory of a large map.
pub(crate) fn clear_fields(map: &mut HeaderMap) {
    if is_small(map) {
        map.clear();
    } else {
        *map = HeaderMap::new();
    }
}

pub(crate) fn invalid_head(error: httparse::Error) -> InvalidHead {
    InvalidHead::Malformed(match error {
        httparse::Error::HeaderName => "invalid field name",
        httparse::Error::HeaderValue => "invalid field value",
        httparse::Error::NewLine => "invalid line end",
        httparse::Error::Status => "invalid status",
        httparse::Error::Token => "invalid token",
        httparse::Error::TooManyHeaders => "too many fields",
        httparse::Error::Version => "invalid HTTP version",
    })
}

/// Adds one field line to the map and its name to the spelling. Returns `None` if the `http` crate rejects the field.
fn read_field(
    bytes: &[u8],
    text: &Bytes,
    line: &httparse::Header<'_>,
    map: &mut HeaderMap,
    spelling: &mut Spelling,
) -> Option<()> {
    let name = line.name.as_bytes();
    spelling.push(range_in(bytes, name).start, name.len(), bloom_bit(name))?;
    let name = HeaderName::from_bytes(name).ok()?;
    let value = HeaderValue::from_maybe_shared(text.slice(range_in(bytes, line.value))).ok()?;
    map.try_append(name, value).ok()?;
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_of_many_fields_is_not_kept() {
        for (names, values, is_kept) in [(1, 1, true), (10, 3, true), (100, 1, false), (1, 100, false)] {
            let mut map = HeaderMap::new();
            for number in 0..names * values {
                let name = HeaderName::try_from(format!("x{}", number % names)).unwrap_or(http::header::HOST);
                map.append(name, HeaderValue::from_static(""));
            }
            assert_eq!(is_small(&map), is_kept, "{names} names with {values} values");
            clear_fields(&mut map);
            assert_eq!((map.len(), map.capacity() > 0), (0, is_kept));
        }
    }
}
