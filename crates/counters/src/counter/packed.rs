//! Packs the numbers of a counter into 64-bit words, so that each number changes in one step together with the window
//! it belongs to.
//!
//! A word contains the window as a tag: the low 20 bits of the window's number. Tags repeat, those of one-second
//! windows after twelve days, but a counter is freed about a minute after its last window. Window numbers are
//! shortened, because full ones need a word of their own, and a count could then be read together with the window of
//! another count.

use crate::burst::BurstRole;
use crate::counter::period::Consistency;
use crate::counter::period::Period;
use crate::counter::view::{AdmissionHints, AdmissionMode};

/// Largest count and largest limit, 40 bits: a billion requests per second for 18 minutes.
pub(crate) const COUNT_MAX: u64 = (1 << 40) - 1;
const TAG_MASK: u32 = (1 << 20) - 1;
/// Maximum number of windows by which a tag is taken to be in the future. Any other tag is taken to be in the past,
/// where it can be by days if the process was suspended.
const AHEAD_MAX: u32 = 1 << 10;
/// The bit in `TaggedCount::extra` of an own count that is set while hits may skip the lock (see `Gate`). The lower
/// three bits are the generation, which changes when the entry is reused.
const OPEN_GATE: u8 = 8;
/// The extra bits of a packed mode: the kind of the `AdmissionMode`, and the `AdmissionHints`.
const MODE_KIND: u8 = 3;
/// The kind of `AdmissionMode::Forecast` at a client's home.
const AT_HOME: u8 = 3;
const CLAIMS_FIT: u8 = 4;
const IS_GUEST: u8 = 8;
/// Shares the bit of `CLAIMS_FIT`, which only windows below 10 s use.
const FOLLOWS_PARTS: u8 = 4;
/// A home is never a guest, so both marks together can mean something else; see `as_settled`.
const SETTLED: u8 = AT_HOME | IS_GUEST;

/// The low 20 bits of a window's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WindowTag(u32);

impl WindowTag {
    pub(crate) fn of(number: u32) -> WindowTag {
        WindowTag(number & TAG_MASK)
    }

    /// Returns how many windows `self` is after `other`; negative if it is before.
    pub(crate) fn after(self, other: WindowTag) -> i32 {
        // Shifted to the top, so that the sign bit of the 20-bit difference becomes that of the result.
        ((self.0.wrapping_sub(other.0) << 12) as i32) >> 12
    }

    /// Returns the full number of the tag's window, which is at most `AHEAD_MAX` after the window `number`.
    pub(crate) fn number_near(self, number: u32) -> u32 {
        let latest = number.saturating_add(AHEAD_MAX);
        latest.saturating_sub(latest.wrapping_sub(self.0) & TAG_MASK)
    }

    pub(crate) fn previous(self) -> WindowTag {
        WindowTag::of(self.0.wrapping_sub(1))
    }

    pub(crate) fn low_15(self) -> u16 {
        self.0 as u16 & 0x7fff
    }

    pub(crate) fn low_8(self) -> u8 {
        self.0 as u8
    }

    /// Returns the 8-bit tag that means "no window": it is 128 windows away, so no window in use has it, also a few
    /// windows later.
    pub(crate) fn no_window_8(self) -> u8 {
        self.low_8() ^ 0x80
    }

    /// Returns the 15-bit tag that means "no window": it is 16,384 windows away, so no window in use has it.
    pub(crate) fn no_window_15(self) -> u16 {
        self.low_15() ^ 0x4000
    }
}

/// A count, the tag of its window, and four extra bits. In the word `own` these bits are the gate and the generation,
/// in `peers` the version of the sequence lock, and in `mode` the kind of `AdmissionMode` and the hints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TaggedCount {
    pub tag: WindowTag,
    pub extra: u8,
    pub count: u64,
}

impl TaggedCount {
    pub(crate) fn unpack(word: u64) -> TaggedCount {
        TaggedCount { tag: WindowTag((word >> 44) as u32), extra: (word >> 40) as u8 & 15, count: word & COUNT_MAX }
    }

    pub(crate) fn pack(self) -> u64 {
        u64::from(self.tag.0) << 44 | u64::from(self.extra & 15) << 40 | self.count.min(COUNT_MAX)
    }

    /// Whether the gate of an own count is open: no request holds units, so hits need no lock.
    #[inline(always)]
    pub(crate) fn is_open(self) -> bool {
        self.extra & OPEN_GATE != 0
    }

    pub(crate) fn with_gate(self, is_open: bool) -> TaggedCount {
        TaggedCount { extra: if is_open { self.extra | OPEN_GATE } else { self.extra & !OPEN_GATE }, ..self }
    }

    /// Returns the extra bits for an entry that is freed or reassigned: the next generation, with the gate closed.
    pub(crate) fn next_generation(self) -> u8 {
        (self.extra + 1) % OPEN_GATE
    }

    /// Returns the count if it belongs to the window `tag`.
    pub(crate) fn in_window(self, tag: WindowTag) -> Option<u64> {
        (self.tag == tag).then_some(self.count)
    }
}

/// Limit, period and consistency of a counter, and its flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CounterMetadata {
    pub limit: u64,
    /// The calendar period. Meaningless for other periods, which the table stores in `Allocator::period_codes`.
    pub period: Period,
    pub consistency: Consistency,
    /// Whether the counter has changed since the counter sync or the persister last read it.
    pub dirty: bool,
    /// Whether a hit that sets `dirty` also pushes the counter to the `DirtyQueue`, which wakes the counter sync.
    pub is_watched: bool,
    /// Whether the counter has a display name already, or the name table is full.
    pub named: bool,
    /// Whether the forecast has refused a request in the window `refused_tag`; if so, the window stays closed on this
    /// node.
    pub closed_by_forecast: bool,
    /// Whether a refusal in the window `refused_tag` was final. Responses then report nothing remaining.
    pub is_shown_full: bool,
    /// The low 15 bits of the tag of the latest window in which a request was refused.
    pub refused_tag: u16,
}

/// The bits of `CounterMetadata::dirty` and `is_watched` in the packed word.
pub(crate) const DIRTY_BIT: u64 = 1 << 18;
pub(crate) const WATCHED_BIT: u64 = 1 << 15;

impl CounterMetadata {
    pub(crate) fn unpack(word: u64) -> CounterMetadata {
        CounterMetadata {
            limit: word >> 24,
            period: Period::ALL[(word >> 21 & 7) as usize % 6],
            consistency: if word & 1 << 19 != 0 { Consistency::Cluster } else { Consistency::Local },
            dirty: word & DIRTY_BIT != 0,
            is_watched: word & WATCHED_BIT != 0,
            named: word & 1 << 17 != 0,
            closed_by_forecast: word & 1 << 16 != 0,
            is_shown_full: word & 1 << 20 != 0,
            refused_tag: word as u16 & 0x7fff,
        }
    }

    pub(crate) fn pack(self) -> u64 {
        self.limit.min(COUNT_MAX) << 24
            | (self.period as u64) << 21
            | u64::from(self.is_shown_full) << 20
            | u64::from(self.consistency == Consistency::Cluster) << 19
            | u64::from(self.dirty) << 18
            | u64::from(self.named) << 17
            | u64::from(self.closed_by_forecast) << 16
            | u64::from(self.is_watched) << 15
            | u64::from(self.refused_tag)
    }

    /// Whether an admitted hit with this limit and consistency leaves the metadata as they are.
    #[inline]
    pub(crate) fn unchanged_by(self, limit: u64, consistency: Consistency) -> bool {
        self.limit == limit && self.consistency == consistency
    }

    /// Returns the metadata without refusals; `tag` is the current window.
    #[inline]
    pub(crate) fn without_refusals(self, tag: WindowTag) -> CounterMetadata {
        CounterMetadata { closed_by_forecast: false, is_shown_full: false, refused_tag: tag.no_window_15(), ..self }
    }

    /// Whether a request was refused in the window `tag`.
    pub(crate) fn refused_in(self, tag: WindowTag) -> bool {
        self.refused_tag == tag.low_15()
    }
}

/// Number of refused requests, and the count of the previous window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CounterHistory {
    /// Refused requests since the counter was created; wraps at 2^24.
    pub refusals: u32,
    /// The low 8 bits of the previous window's tag, or `WindowTag::no_window_8` if there is none.
    pub tag: u8,
    /// Requests that this node admitted in the previous window.
    pub count: u32,
}

/// This number, added to a packed `CounterHistory`, increments its `refusals`.
pub(crate) const ONE_REFUSAL: u64 = 1 << 40;

impl CounterHistory {
    pub(crate) fn unpack(word: u64) -> CounterHistory {
        CounterHistory { refusals: (word >> 40) as u32, tag: (word >> 32) as u8, count: word as u32 }
    }

    pub(crate) fn pack(self) -> u64 {
        u64::from(self.refusals) << 40 | u64::from(self.tag) << 32 | u64::from(self.count)
    }
}

/// A rate in requests per ms, packed with a 32-bit `value`. In `Counter::forecast`, `value` is the time at which the
/// forecast is 0. In `Counter::next_window`, it is the maximum own count in the next window, or for a sliding period
/// the count of peers in the previous window.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct PackedRate {
    pub per_ms: f32,
    pub value: u32,
}

impl PackedRate {
    pub(crate) fn unpack(word: u64) -> PackedRate {
        PackedRate { per_ms: f32::from_bits((word >> 32) as u32), value: word as u32 }
    }

    /// Returns the number of requests at `now_ms` if they arrive at this rate since the time `value`. Times are the low
    /// 32 bits of Unix ms; a time more than 24 days ago is taken for a future one and gives 0.
    pub(crate) fn accumulated(self, now_ms: u64) -> f64 {
        let elapsed_ms = (now_ms as u32).wrapping_sub(self.value).cast_signed().max(0);
        f64::from(self.per_ms) * f64::from(elapsed_ms)
    }

    /// Packs the rate; one that is not a number, infinite or negative becomes 0.
    pub(crate) fn pack(self) -> u64 {
        let sane = self.per_ms.is_finite() && self.per_ms > 0.0;
        u64::from(if sane { self.per_ms.to_bits() } else { 0 }) << 32 | u64::from(self.value)
    }
}

/// Packs an admission mode: its kind goes into the extra bits, and its cap into the count. `Forecast` has no cap, so
/// the count is `noted` instead: the own count that the counter sync read last.
pub(crate) fn pack_mode(tag: WindowTag, mode: AdmissionMode, noted: u64) -> u64 {
    let (extra, count) = match mode {
        AdmissionMode::Forecast => (0, noted),
        AdmissionMode::Capped(cap) => (1, cap),
        AdmissionMode::Quota(cap) => (2, cap),
    };
    TaggedCount { tag, extra, count }.pack()
}

/// Adds hints to a packed mode.
pub(crate) fn with_hints(word: u64, hints: AdmissionHints) -> u64 {
    let mode = TaggedCount::unpack(word);
    let claims_fit = if hints.claims_fit { CLAIMS_FIT } else { 0 };
    let is_guest = if hints.is_guest { IS_GUEST } else { 0 };
    TaggedCount { extra: mode.extra | claims_fit | is_guest, ..mode }.pack()
}

/// Adds this node's role to a packed mode of a window of 10 s or more, which thereby follows the rule of `burst`. A mode
/// with a cap has no room for the role `Home`, and needs none.
pub(crate) fn with_role(word: u64, role: BurstRole) -> u64 {
    let mode = TaggedCount::unpack(word);
    let role = match role {
        BurstRole::Home if mode.extra & MODE_KIND == 0 => AT_HOME,
        BurstRole::Guest => IS_GUEST,
        BurstRole::Home | BurstRole::Equal => 0,
    };
    TaggedCount { extra: mode.extra | FOLLOWS_PARTS | role, ..mode }.pack()
}

/// Marks a packed `AdmissionMode::Forecast` as that of a *settled* client: two rounds have sent its count, but peers count
/// it too. The request path takes this for `BurstRole::Equal`. If those peers are neighbours, this region is the home.
pub(crate) fn as_settled(word: u64) -> u64 {
    let mode = TaggedCount::unpack(word);
    TaggedCount { extra: FOLLOWS_PARTS | SETTLED, ..mode }.pack()
}

/// Whether a packed mode says that the client is at home or settled in the window `tag`.
pub(crate) fn is_settled_in(word: u64, tag: WindowTag) -> bool {
    let mode = TaggedCount::unpack(word);
    mode.tag == tag && mode.extra & MODE_KIND == AT_HOME
}

/// Whether a packed mode of a window of 10 s or more is from `with_role`.
pub(crate) fn follows_parts(word: u64) -> bool {
    TaggedCount::unpack(word).extra & FOLLOWS_PARTS != 0
}

/// Whether a packed mode says that this node is the client's home in the window `tag`.
pub(crate) fn is_home_in(word: u64, tag: WindowTag) -> bool {
    is_settled_in(word, tag) && TaggedCount::unpack(word).extra & SETTLED != SETTLED
}

/// Returns the hints of a packed mode that apply in the window `tag`.
pub(crate) fn hints_in(word: u64, tag: WindowTag) -> AdmissionHints {
    let mode = TaggedCount::unpack(word);
    let is_guest = mode.extra & IS_GUEST != 0 && mode.extra & SETTLED != SETTLED;
    AdmissionHints { claims_fit: mode.tag == tag && mode.extra & CLAIMS_FIT != 0, is_guest }
}

/// Returns the admission mode in the window `tag`. It is `Forecast` if the packed mode belongs to another window.
pub(crate) fn mode_in(word: u64, tag: WindowTag) -> AdmissionMode {
    let TaggedCount { extra, count, .. } = TaggedCount::unpack(word);
    match extra & MODE_KIND {
        _ if TaggedCount::unpack(word).tag != tag => AdmissionMode::Forecast,
        1 => AdmissionMode::Capped(count),
        2 => AdmissionMode::Quota(count),
        _ => AdmissionMode::Forecast,
    }
}

/// Returns the own count that the counter sync read last in the window `tag`, from a packed mode; 0 if the mode has a
/// cap or belongs to another window.
#[inline(always)]
pub(crate) fn noted_in(word: u64, tag: WindowTag) -> u64 {
    let mode = TaggedCount::unpack(word);
    mode.in_window(tag).filter(|_| matches!(mode.extra & MODE_KIND, 0 | AT_HOME)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn packing_and_unpacking_is_lossless(
            tag: u32, extra in 0_u8..16, count in 0..=COUNT_MAX, bits: u64, flags in 0_u8..32,
        ) {
            let tagged = TaggedCount { tag: WindowTag::of(tag), extra, count };
            prop_assert_eq!(TaggedCount::unpack(tagged.pack()), tagged);
            for period in Period::ALL {
                for consistency in [Consistency::Local, Consistency::Cluster] {
                    let [dirty, is_watched, named, closed_by_forecast, is_shown_full] =
                        [1, 2, 4, 8, 16].map(|bit| flags & bit != 0);
                    let (limit, refused_tag) = (count, WindowTag::of(tag).low_15());
                    let metadata = CounterMetadata {
                        limit, period, consistency, dirty, is_watched, named, closed_by_forecast, is_shown_full,
                        refused_tag,
                    };
                    prop_assert_eq!(CounterMetadata::unpack(metadata.pack()), metadata);
                    prop_assert_eq!(metadata.pack() & DIRTY_BIT != 0, dirty);
                }
            }
            prop_assert_eq!(CounterHistory::unpack(bits).pack(), bits);
            let next = CounterHistory::unpack(bits.wrapping_add(ONE_REFUSAL));
            let now = CounterHistory::unpack(bits);
            prop_assert_eq!(next, CounterHistory { refusals: (now.refusals + 1) & 0xff_ffff, ..now });
            for mode in [AdmissionMode::Forecast, AdmissionMode::Capped(count), AdmissionMode::Quota(count)] {
                let word = pack_mode(WindowTag::of(tag), mode, 7);
                prop_assert_eq!(noted_in(word, WindowTag::of(tag)), if mode == AdmissionMode::Forecast { 7 } else { 0 });
                prop_assert_eq!(mode_in(word, WindowTag::of(tag)), mode);
                prop_assert_eq!(mode_in(word, WindowTag::of(tag.wrapping_sub(1))), AdmissionMode::Forecast);
            }
        }

        #[test]
        fn tag_differences_are_window_differences(number: u32, step in -500_000_i32..500_000) {
            let Some(other) = number.checked_add_signed(step) else { return Ok(()) };
            prop_assert_eq!(WindowTag::of(other).after(WindowTag::of(number)), step);
        }

        #[test]
        fn a_tag_is_a_window_of_the_last_twelve_days_or_a_little_ahead(number: u32, step in -1_040_000_i32..1_000) {
            let Some(other) = number.checked_add_signed(step) else { return Ok(()) };
            prop_assert_eq!(WindowTag::of(other).number_near(number), other);
        }
    }

    #[test]
    fn invalid_rates_become_zero() {
        for per_ms in [f32::NAN, f32::INFINITY, f32::NEG_INFINITY, -1.0, -0.0] {
            let packed = PackedRate { per_ms, value: 7 }.pack();
            assert_eq!(PackedRate::unpack(packed), PackedRate { per_ms: 0.0, value: 7 });
        }
        let rate = PackedRate { per_ms: 2.5, value: 7 };
        assert_eq!(PackedRate::unpack(rate.pack()), rate);
    }
}
