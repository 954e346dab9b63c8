//! Letter case of received field names, so that forwarded fields are written exactly as the sender spelled them.
//!
//! `http::HeaderMap` stores names in lower case; this module keeps the original text beside the map.

use bytes::Bytes;
use smallvec::SmallVec;

use crate::http1::header_name::{StaticHeaderName, is_spelling_of};

/// Original spelling of all field names of one message head.
#[derive(Clone, Debug, Default)]
pub struct Spelling {
    /// Text of the head, which contains the names.
    text: Bytes,
    /// Start and length of each name in `text`, in the order of the fields.
    names: SmallVec<[(u32, u16); 16]>,
    /// Bloom filter of all names; see `header_name::bloom_bit`.
    bloom_filter: u64,
}

impl Spelling {
    pub(crate) fn clear(&mut self) {
        self.text = Bytes::new();
        self.names.clear();
        self.bloom_filter = 0;
    }

    /// Adds a name by its position in the text that is passed to `set_text` later. Returns `None` if the position does
    /// not fit the compact representation.
    pub(crate) fn push(&mut self, start: usize, length: usize, bloom_bit: u64) -> Option<()> {
        self.names.push((u32::try_from(start).ok()?, u16::try_from(length).ok()?));
        self.bloom_filter |= bloom_bit;
        Some(())
    }

    pub(crate) fn set_text(&mut self, text: Bytes) {
        self.text = text;
    }

    /// Whether the received head may contain this name. `false` is certain; `true` must be confirmed by a search.
    pub fn may_have(&self, name: &StaticHeaderName) -> bool {
        self.bloom_filter & name.bloom_bit != 0
    }

    /// Returns the original spelling of a lower-case name.
    ///
    /// `next` is the index at which the search starts. It is then set to the index after the match, because callers
    /// usually ask for the names in the order of the fields.
    pub(crate) fn original(&self, name: &[u8], bloom_bit: u64, next: &mut usize) -> Option<&[u8]> {
        if self.bloom_filter & bloom_bit == 0 {
            return None;
        }
        let spelled = |index: usize| {
            let (start, length) = *self.names.get(index)?;
            let text = self.text.get(start as usize..start as usize + usize::from(length))?;
            is_spelling_of(text, name).then_some((index, text))
        };
        let others = || (*next + 1..self.names.len()).chain(0..*next).find_map(spelled);
        let (index, text) = spelled(*next).or_else(others)?;
        *next = index + 1;
        Some(text)
    }
}
