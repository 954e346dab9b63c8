//! The memory of message heads: a reusable buffer for their text, and the size of their parsed fields.

use bytes::{Bytes, BytesMut};
use http::HeaderMap;

/// Maximum length in bytes of a head that is copied into the reusable buffer. A longer head gets its own allocation, so
/// that one large message does not enlarge the buffer for good.
pub(super) const REUSED_BYTES_MAX: usize = 2 * 1024;
/// Maximum number of fields of a head whose memory is kept for the next message.
pub(super) const REUSED_FIELDS_MAX: usize = 64;
/// Memory in bytes of one entry of a header map, including its slot in the hash table. `http::HeaderMap` reserves more
/// entries than it has fields.
const FIELD_BYTES: usize = 110;
/// Memory in bytes of each further value of a repeated field. The map's list of these values doubles when it is full.
const REPEATED_FIELD_BYTES: usize = 144;

/// Buffer that receives the text of one head after another.
#[derive(Debug, Default)]
pub(crate) struct HeadMemory(BytesMut);

impl Clone for HeadMemory {
    /// Returns an empty buffer: the memory is not shared between clones.
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl HeadMemory {
    /// Returns a copy of `text`. The buffer's memory is reused once no copy of an earlier head references it.
    pub(crate) fn copy(&mut self, text: &[u8]) -> Bytes {
        if text.len() > REUSED_BYTES_MAX {
            return Bytes::copy_from_slice(text);
        }
        self.0.extend_from_slice(text);
        self.0.split().freeze()
    }
}

/// Whether the map needs so little memory that it can be kept for the next message.
#[inline]
pub(super) fn is_small(map: &HeaderMap) -> bool {
    // The capacity counts only distinct names, so many fields of one name show only in the length.
    map.capacity() <= REUSED_FIELDS_MAX && map.len() <= REUSED_FIELDS_MAX
}

/// Removes all fields. Frees the memory of a large map.
#[inline(always)]
pub(super) fn clear_map(map: &mut HeaderMap) {
    if map.capacity() > 0 {
        clear_used_map(map);
    }
}

#[inline(never)]
fn clear_used_map(map: &mut HeaderMap) {
    if !is_small(map) {
        *map = HeaderMap::new();
    } else if !map.is_empty() {
        // Resets the whole hash index, also that of an empty map.
        map.clear();
    }
}

/// Returns the estimated memory in bytes of a decoded header list.
pub fn header_list_bytes(headers: &HeaderMap) -> usize {
    let text: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    let repeated = headers.len() - headers.keys_len();
    text + headers.capacity() * FIELD_BYTES + repeated * REPEATED_FIELD_BYTES
}

/// Returns the estimated memory in bytes of a head of `length` bytes with a number of fields, if a map is filled from it.
pub fn mapped_head_bytes(length: usize, fields: usize) -> usize {
    // The list and the map each have the text. A map that has grown is at least half full.
    2 * length + fields * (size_of::<[u64; 3]>() + 2 * FIELD_BYTES)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn header_lists_cost_more_than_their_text() {
        let list = |names: usize, values: usize| {
            let mut headers = HeaderMap::new();
            for number in 0..names * values {
                let name = HeaderName::try_from(format!("x{}", number % names)).unwrap();
                headers.append(name, HeaderValue::from_static(""));
            }
            header_list_bytes(&headers)
        };
        assert!((1_000..4_000).contains(&list(10, 1)), "{}", list(10, 1));
        assert!((100_000..200_000).contains(&list(100, 9)), "{}", list(100, 9));
        assert!((100_000..200_000).contains(&list(900, 1)), "{}", list(900, 1));
        assert!((100_000..200_000).contains(&list(1, 900)), "{}", list(1, 900));
    }
}
