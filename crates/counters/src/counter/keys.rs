//! Derives the key of a counter from the hash of its subject and the period.

use crate::counter::any_period::AnyPeriod;

/// One constant per calendar period, combined with the hash of the subject by exclusive or.
const PERIOD_MASKS: [u64; 6] = [
    0x9e37_79b9_7f4a_7c15,
    0xbf58_476d_1ce4_e5b9,
    0x94d0_49bb_1331_11eb,
    0xd6e8_feb8_6659_fd93,
    0xa076_1d64_78bd_642f,
    0xe703_7ed1_a0b4_28db,
];

/// Returns the key of the counter for a subject and period; never 0, which marks a free entry.
pub(crate) fn key_of(subject: u64, period: impl Into<AnyPeriod>) -> u64 {
    // A key of 0 becomes 1, so two of the 2^64 subjects share a counter.
    (subject ^ mask(period.into())).max(1)
}

/// Returns the subject of a counter key; the inverse of `key_of`.
pub(crate) fn subject_of(key: u64, period: impl Into<AnyPeriod>) -> u64 {
    key ^ mask(period.into())
}

/// Returns the subject under which the penalties of `subject` are counted separately. The constant must not change,
/// because stored counts depend on it.
pub(crate) fn penalties_of(subject: u64) -> u64 {
    subject ^ 0x7c3a_91d5_0b6e_48f3
}

#[inline]
fn mask(period: AnyPeriod) -> u64 {
    match period.calendar() {
        Some(period) => PERIOD_MASKS[period as usize],
        // The factor is odd, so different codes have different masks.
        None => u64::from(period.code()).wrapping_mul(0x2545_f491_4f6c_dd1d),
    }
}
