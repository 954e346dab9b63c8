//! The head of a part: the header that names its process, its day, its version and its state.

use std::collections::BTreeMap;
use std::io;

use prost::Message;

use crate::checkpoint::{CountingProcess, ProcessId};
use crate::node_name;
use tidegate_counters::usage::cuts::{DayCuts, QUARTER_S};
use tidegate_counters::usage::entry::DAY_S;

/// The greatest valid day, in days since 1970: the last day of the year 9999.
const DAY_MAX: u32 = 2_932_896;

/// Identifies a part: the usage of one process on one day. Ids sort by day first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartId {
    /// Days since 1970, in UTC.
    pub day: u32,
    pub process: ProcessId,
}

/// The process that a part belongs to, and the version that the part has reached.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PartHead {
    #[prost(uint32, tag = "1")]
    pub day: u32,
    #[prost(string, tag = "2")]
    pub node_id: String,
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
    #[prost(string, tag = "4")]
    pub region: String,
    /// Number of increments that the process has added to the part so far.
    #[prost(uint64, tag = "5")]
    pub version: u64,
    /// The process adds nothing more to the hours before this Unix time in seconds.
    #[prost(uint64, tag = "6")]
    pub closed_s: u64,
    /// Whether the process has stopped regularly, and this is its last version.
    #[prost(bool, tag = "7")]
    pub has_ended: bool,
    /// The nodes whose removal this process has recorded, each with a Unix time in ms. Their processes that started up
    /// to that time count as ended.
    #[prost(btree_map = "string, uint64", tag = "8")]
    pub removed: BTreeMap<String, u64>,
    /// Whether the hourly totals in this copy were summed up, to one sum for each interval between two
    /// `PartDetails::cuts`.
    #[prost(bool, tag = "9")]
    pub is_folded: bool,
}

/// Further fields of a part's head. Nodes of 0.2.0 do not support them: they drop these fields, and the `context` and
/// `doubts` of every line, from the parts that they store.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PartDetails {
    /// Whether the part has all its details and contexts, because no node of 0.2.0 has recorded or copied any of its
    /// lines.
    #[prost(bool, tag = "1")]
    pub are_complete: bool,
    /// The times of day, in quarters of an hour since midnight UTC, at which totals are split so that a quota period
    /// can begin there. A part that is not folded is also split at every hour.
    #[prost(bytes = "vec", tag = "2")]
    pub cuts: Vec<u8>,
    /// The earliest day with usage, expired or not, on record at the process; `None` unless it is before this part's
    /// day.
    #[prost(uint32, optional, tag = "3")]
    pub(super) first_day: Option<u32>,
    /// The digest of the erasures that the process had applied to all files of its node.
    #[prost(fixed64, tag = "4")]
    pub(super) erasures: u64,
}

/// Orders the copies of one part: the higher rank replaces the lower. The version decides, and at equal versions the
/// copy with complete details wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartRank {
    pub version: u64,
    pub has_details: bool,
}

/// Encodes `PartDetails` as field 10, after the fields of `PartHead`, so that both can share one protobuf message.
#[derive(Clone, PartialEq, Message)]
struct HeadExtension {
    #[prost(message, required, tag = "10")]
    details: PartDetails,
}

impl PartId {
    /// Returns the Unix time in seconds at which the day begins.
    pub(super) fn start_s(self) -> u64 {
        u64::from(self.day) * DAY_S
    }

    /// Returns the smallest greater id.
    pub(super) fn next(self) -> Self {
        let (process, is_carried) = self.process.overflowing_add(1);
        Self { day: self.day + u32::from(is_carried), process }
    }

    /// Returns the name of the part's file, such as `2027-01-31.9f3c0d5e7a1b2c48`.
    pub fn file_name(self) -> String {
        format!("{}.{:016x}", self.date(), self.process)
    }

    pub(super) fn date(self) -> String {
        let midnight = jiff::Timestamp::from_second(i64::from(self.day) * 86_400).unwrap_or(jiff::Timestamp::MAX);
        midnight.strftime("%F").to_string()
    }

    /// The inverse of `file_name`.
    pub fn from_file_name(name: &str) -> Option<Self> {
        let (date, process) = name.split_once('.')?;
        let midnight: jiff::Timestamp = format!("{date}T00:00:00Z").parse().ok()?;
        let day = u32::try_from(midnight.as_second() / 86_400).ok()?;
        let process = u64::from_str_radix(process, 16).ok()?;
        Some(Self { day, process }).filter(|id| id.file_name() == name)
    }
}

impl PartHead {
    pub fn id(&self) -> PartId {
        PartId { day: self.day, process: CountingProcess::id_of(&self.node_id, self.incarnation) }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    pub fn from_bytes(bytes: &[u8]) -> io::Result<Self> {
        Self::decode(bytes).ok().filter(Self::is_valid).ok_or_else(|| damage("a head is invalid"))
    }

    /// Returns the Unix time in seconds at which the day ends.
    pub(super) fn end_s(&self) -> u64 {
        (u64::from(self.day) + 1) * DAY_S
    }

    pub(super) fn is_valid(&self) -> bool {
        let names = [&self.node_id, &self.region].into_iter().chain(self.removed.keys());
        let are_small =
            i64::try_from(self.incarnation | self.version).is_ok() && self.closed_s / DAY_S <= DAY_MAX.into();
        self.day <= DAY_MAX && are_small && names.map(String::as_str).all(node_name::is_valid)
    }
}

impl PartDetails {
    /// Encodes `head` and these details as one message, which both `PartHead::from_bytes` and `PartDetails::from_bytes`
    /// can decode.
    pub fn to_bytes(&self, head: &PartHead) -> Vec<u8> {
        [head.to_bytes(), HeadExtension { details: self.clone() }.encode_to_vec()].concat()
    }

    pub fn from_bytes(bytes: &[u8]) -> io::Result<Self> {
        Ok(HeadExtension::decode(bytes).map_err(|_| damage("a head is invalid"))?.details)
    }

    pub(super) fn day_cuts(&self) -> DayCuts {
        self.cuts.iter().map(|quarter| u64::from(*quarter) * QUARTER_S).collect()
    }

    pub(super) fn add_cuts(&mut self, cuts: DayCuts) {
        self.cuts = (self.day_cuts() | cuts).times().map(|time_s| (time_s / QUARTER_S) as u8).collect();
    }

    /// Rounds a Unix time in seconds down to a whole hour or to one of `cuts`, whichever is later.
    pub(super) fn floor(&self, unix_s: u64) -> u64 {
        (self.day_cuts() | DayCuts::HOURS).floor(unix_s)
    }

    /// Applies the details of the next increment.
    pub(super) fn follow(&mut self, next: Self) {
        let earlier = std::mem::replace(self, next);
        self.are_complete &= earlier.are_complete;
        self.add_cuts(earlier.day_cuts());
    }

    pub(super) fn rank(&self, head: &PartHead) -> PartRank {
        PartRank { version: head.version, has_details: self.are_complete }
    }
}

/// Whether an error means that the data is corrupt or truncated, as opposed to an I/O failure.
pub(super) fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

pub(super) fn damage(defect: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, defect)
}
