//! The `Counts` frame, which carries the hits that nodes counted for rate limits, and its compact encoding.
//!
//! Nodes send this frame many times a second, so it has an encoding of its own. A slot takes 8 bytes for the key, 2 for
//! the demand and 1 to 6 for the count. Slots with the same source, window and limit form a group, which encodes these
//! values once. The decoder checks every number of elements against the remaining input before it allocates memory.
//!
//! The encoding is not bincode, whose integers take 3 bytes above 250 and 5 bytes above 65,535, and whose flags take a
//! byte each.

use crate::frame_error::FrameError;
use crate::sizes::NAME_LEN_MAX;

/// Number of different periods: second, minute, hour, day, month and year, in this order.
pub const PERIODS: u8 = 6;
/// Maximum number of hits that one node counts in one window: 40 bits.
pub const COUNT_MAX: u64 = (1 << 40) - 1;

/// Bits of a group's first byte that contain the period.
const PERIOD_BITS: u8 = 0b0000_0111;
/// Bit of a group's first byte that is set if the source follows.
const SOURCE_FOLLOWS: u8 = 0b0000_1000;
/// Bit of a group's first byte that is set if the source is that of the previous group.
const SOURCE_REPEATED: u8 = 0b0001_0000;

/// Minimum encoded length of a slot in bytes.
const SLOT_LEN_MIN: usize = 8 + 2 + 1;
/// Minimum encoded length of a group in bytes.
const GROUP_LEN_MIN: usize = 4 + SLOT_LEN_MIN;
/// Maximum encoded length of an integer (LEB128) in bytes.
const VARINT_LEN_MAX: usize = 10;
/// Maximum length of the frame without its groups, in bytes: version, kind, time, complete periods, number of groups,
/// and an empty list of extensions.
const HEADER_LEN_MAX: usize = 3 + VARINT_LEN_MAX + 1 + 3 + 1;
/// Length in bytes of a group's first byte and its number of slots.
const GROUP_FIXED_LEN: usize = 1 + 3;

/// Counts of one or more nodes.
///
/// Counts are totals, not increments, so lost, repeated and reordered frames do no harm.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Cluster time, as Unix time in ms, at which the sender read the counts.
    pub time_ms: u64,
    /// Bit set of periods (`1 << period`) for which the receiver is up to date: with this frame it has all changes
    /// until `time_ms` that the sender reports to it. 0 if more changes may follow.
    pub complete_periods: u8,
    pub groups: Vec<SlotGroup>,
}

/// Slots of one source in one window, with one limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotGroup {
    /// Node id and incarnation of the process that counted the hits; `None` for the sender.
    pub source: Option<(String, u64)>,
    /// Length of the window: 0 second, 1 minute, 2 hour, 3 day, 4 month, 5 year.
    pub period: u8,
    /// Number of the window since 1970: its start in Unix seconds divided by its length; months and years are calendar
    /// units.
    pub window: u32,
    /// Maximum number of hits per window; 0 if unknown.
    pub limit: u64,
    /// Never empty.
    pub slots: Vec<Slot>,
}

/// Hits that one process of a node counted for one key in one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    /// Keyed hash of the counter's subject, such as a consumer or a client address.
    pub key: u64,
    /// Number of hits admitted so far, at most `COUNT_MAX`.
    pub count: u64,
    /// Rate of incoming hits, admitted or not, in the encoding of the module `demand`; 0 if there are none or if
    /// unknown.
    pub demand: u16,
    /// Whether the node has rejected a hit in this window.
    pub stopped: bool,
}

impl Counts {
    /// Splits the frame into frames of at most `len_max` encoded bytes each.
    ///
    /// Every frame has at least one slot, so it may exceed a `len_max` below 200. Only the last frame has
    /// `complete_periods`, because the receiver is up to date only when it has all of them.
    pub fn split(self, len_max: usize) -> Vec<Self> {
        let Self { time_ms, complete_periods, groups } = self;
        let mut parts = Vec::new();
        let mut part: Vec<SlotGroup> = Vec::new();
        let mut len = HEADER_LEN_MAX;
        for group in groups {
            let SlotGroup { source, period, window, limit, slots } = group;
            let head =
                GROUP_FIXED_LEN + source_len(source.as_ref()) + varint_len(u64::from(window)) + varint_len(limit);
            let mut group_open = false;
            for slot in slots {
                let added = slot.len() + if group_open { 0 } else { head };
                if len + added > len_max && !part.is_empty() {
                    parts.push(Self { time_ms, complete_periods: 0, groups: std::mem::take(&mut part) });
                    len = HEADER_LEN_MAX;
                    group_open = false;
                }
                if !group_open {
                    part.push(SlotGroup { source: source.clone(), period, window, limit, slots: Vec::new() });
                    (len, group_open) = (len + head, true);
                }
                len += slot.len();
                if let Some(group) = part.last_mut() {
                    group.slots.push(slot);
                }
            }
        }
        parts.push(Self { time_ms, complete_periods, groups: part });
        parts
    }

    /// Returns the number of slots in all groups.
    pub fn len(&self) -> usize {
        self.groups.iter().map(|group| group.slots.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Writes the body without the extensions.
    pub(crate) fn write(&self, bytes: &mut Vec<u8>) {
        write_varint(self.time_ms, bytes);
        bytes.push(self.complete_periods);
        write_varint(self.groups.len() as u64, bytes);
        let mut before = None;
        for group in &self.groups {
            group.write(before, bytes);
            before = Some(&group.source);
        }
    }

    /// Reads the body up to the extensions.
    pub(crate) fn read(from: &mut &[u8]) -> Result<Self, FrameError> {
        let time_ms = read_varint(from)?;
        let [complete_periods] = read_bytes(from)?;
        let count = read_count(from, GROUP_LEN_MIN)?;
        let mut groups: Vec<SlotGroup> = Vec::with_capacity(count);
        for _ in 0..count {
            let group = SlotGroup::read(groups.last(), from)?;
            groups.push(group);
        }
        Ok(Self { time_ms, complete_periods, groups })
    }
}

impl SlotGroup {
    fn write(&self, before: Option<&Option<(String, u64)>>, bytes: &mut Vec<u8>) {
        match &self.source {
            None => bytes.push(self.period),
            Some(_) if before == Some(&self.source) => bytes.push(self.period | SOURCE_REPEATED),
            Some((node_id, incarnation)) => {
                bytes.push(self.period | SOURCE_FOLLOWS);
                // The content was checked: a node id has at most 64 bytes, so one byte holds its length.
                bytes.push(node_id.len() as u8);
                bytes.extend_from_slice(node_id.as_bytes());
                write_varint(*incarnation, bytes);
            }
        }
        write_varint(u64::from(self.window), bytes);
        write_varint(self.limit, bytes);
        write_varint(self.slots.len() as u64, bytes);
        self.slots.iter().for_each(|slot| slot.write(bytes));
    }

    fn read(before: Option<&Self>, from: &mut &[u8]) -> Result<Self, FrameError> {
        let [head] = read_bytes(from)?;
        let source = match head & !PERIOD_BITS {
            0 => None,
            SOURCE_FOLLOWS => Some((read_name(from)?, read_varint(from)?)),
            SOURCE_REPEATED => Some(
                before
                    .and_then(|group| group.source.clone())
                    .ok_or_else(|| invalid("invalid slot group: no previous source to repeat"))?,
            ),
            _ => return Err(invalid("invalid slot group: unknown flags")),
        };
        let window = u32::try_from(read_varint(from)?)
            .map_err(|_| invalid("invalid slot group: window number exceeds 32 bits"))?;
        let limit = read_varint(from)?;
        let count = read_count(from, SLOT_LEN_MIN)?;
        let mut slots = Vec::with_capacity(count);
        for _ in 0..count {
            slots.push(Slot::read(from)?);
        }
        Ok(Self { source, period: head & PERIOD_BITS, window, limit, slots })
    }
}

impl Slot {
    fn len(&self) -> usize {
        8 + 2 + varint_len(self.packed())
    }

    /// Returns twice the count, plus 1 if `stopped` is set.
    fn packed(&self) -> u64 {
        self.count << 1 | u64::from(self.stopped)
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.key.to_le_bytes());
        bytes.extend_from_slice(&self.demand.to_le_bytes());
        write_varint(self.packed(), bytes);
    }

    fn read(from: &mut &[u8]) -> Result<Self, FrameError> {
        let key = u64::from_le_bytes(read_bytes(from)?);
        let demand = u16::from_le_bytes(read_bytes(from)?);
        let packed = read_varint(from)?;
        Ok(Self { key, count: packed >> 1, demand, stopped: packed & 1 == 1 })
    }
}

/// Reads an unsigned LEB128 integer. Rejects encodings that are longer than necessary.
fn read_varint(from: &mut &[u8]) -> Result<u64, FrameError> {
    let mut value = 0u64;
    for shift in (0..64).step_by(7) {
        let [byte] = read_bytes(from)?;
        let bits = u64::from(byte & 0x7f);
        if bits << shift >> shift != bits {
            return Err(invalid("invalid integer: exceeds 64 bits"));
        }
        value |= bits << shift;
        if byte & 0x80 == 0 {
            let shortest = byte != 0 || shift == 0;
            return if shortest { Ok(value) } else { Err(invalid("invalid integer: encoding longer than necessary")) };
        }
    }
    Err(invalid("invalid integer: exceeds 64 bits"))
}

fn write_varint(mut value: u64, bytes: &mut Vec<u8>) {
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}

fn varint_len(value: u64) -> usize {
    let bits = 64 - (value | 1).leading_zeros() as usize;
    bits.div_ceil(7)
}

/// Reads a number of elements, each at least `len_min` bytes long. Rejects numbers that exceed the remaining input.
fn read_count(from: &mut &[u8], len_min: usize) -> Result<usize, FrameError> {
    let count = read_varint(from)?;
    let fit = from.len() / len_min;
    usize::try_from(count)
        .ok()
        .filter(|count| *count <= fit)
        .ok_or_else(|| invalid("invalid number of elements: exceeds the input"))
}

fn read_name(from: &mut &[u8]) -> Result<String, FrameError> {
    let [len] = read_bytes(from)?;
    let len = usize::from(len);
    let Some((name, rest)) = from.split_at_checked(len).filter(|_| len <= NAME_LEN_MAX) else {
        return Err(invalid("invalid source: node id too long"));
    };
    *from = rest;
    // The characters of the node id are validated later, with the rest of the content.
    std::str::from_utf8(name).map(str::to_owned).map_err(|_| invalid("invalid source: node id is not UTF-8"))
}

fn read_bytes<const N: usize>(from: &mut &[u8]) -> Result<[u8; N], FrameError> {
    let (taken, rest) = from.split_first_chunk().ok_or_else(|| invalid("truncated frame"))?;
    *from = rest;
    Ok(*taken)
}

fn source_len(source: Option<&(String, u64)>) -> usize {
    source.map_or(0, |(node_id, incarnation)| 1 + node_id.len() + varint_len(*incarnation))
}

fn invalid(reason: &str) -> FrameError {
    FrameError::Codec(reason.to_owned())
}
