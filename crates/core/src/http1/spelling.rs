//! Letter case of received field names, so that forwarded fields are written exactly as the sender spelled them.
//!
//! `http::HeaderMap` stores names in lower case; this module keeps the original text beside the map.

use crate::http1::field_list::FieldList;
use crate::http1::header_name::{StaticHeaderName, is_spelling_of};

/// Original spelling of all field names of one message head: the list from which its map was filled.
#[derive(Clone, Debug, Default)]
pub struct Spelling(pub(crate) FieldList);

impl Spelling {
    /// Whether the received head may contain this name. `false` is certain; `true` must be confirmed by a search.
    pub fn may_have(&self, name: &StaticHeaderName) -> bool {
        self.0.bloom_filter() & name.bloom_bit != 0
    }

    /// Returns the original spelling of a lower-case name.
    ///
    /// `next` is the index at which the search starts. It is then set to the index after the match, because callers
    /// usually ask for the names in the order of the fields.
    pub(super) fn original(&self, name: &[u8], bloom_bit: u64, next: &mut usize) -> Option<&[u8]> {
        if self.0.bloom_filter() & bloom_bit == 0 {
            return None;
        }
        let spelled = |index: usize| Some((index, self.0.name(index).filter(|text| is_spelling_of(text, name))?));
        let others = || (*next + 1..self.0.len()).chain(0..*next).find_map(spelled);
        let (index, text) = spelled(*next).or_else(others)?;
        *next = index + 1;
        Some(text)
    }
}
