//! A total in 16 bytes, for tables that store its window, process and limit once for a whole *group* of totals.

use crate::counter::packed::COUNT_MAX;

/// Number of low bits in `Row::word` that hold the count.
const COUNT_BITS: u32 = 40;
/// Maximum number of groups: the group index has the 24 bits of `Row::word` above the count.
pub const GROUPS_MAX: usize = 1 << (u64::BITS - COUNT_BITS);

#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub key: u64,
    /// The group index in the upper 24 bits, and the count in the lower 40.
    word: u64,
}

impl Row {
    pub fn new(key: u64, group: usize, count: u64) -> Self {
        Self { key, word: (group as u64) << COUNT_BITS | count.min(COUNT_MAX) }
    }

    pub fn group(self) -> usize {
        (self.word >> COUNT_BITS) as usize
    }

    pub fn count(self) -> u64 {
        self.word & COUNT_MAX
    }
}
