//! The usage of one consumer with one credential at one service.

use prost::Message;
use uuid::Uuid;

pub const HOUR_S: u64 = 3_600;
pub const DAY_S: u64 = 24 * HOUR_S;
/// Parts of the currency's unit in which cost is counted, so that sums are exact.
pub const COST_SCALE: f64 = 1e9;
/// Greatest total: that of PostgreSQL's `bigint`.
const TOTAL_MAX: u64 = i64::MAX as u64;

/// Whose requests count together. An id is nil if they have no such entity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UsageKey {
    pub consumer: Uuid,
    pub credential: Uuid,
    pub service: Uuid,
}

/// The names that the entities of a `UsageKey` had at its last request.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UsageNames {
    #[prost(string, optional, tag = "1")]
    pub username: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub custom_id: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub service: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct UsageCounts {
    #[prost(uint64, tag = "1")]
    pub requests: u64,
    #[prost(uint64, tag = "2")]
    pub refused: u64,
    #[prost(uint64, tag = "3")]
    pub units: u64,
    #[prost(uint64, tag = "4")]
    pub prompt_tokens: u64,
    #[prost(uint64, tag = "5")]
    pub completion_tokens: u64,
    /// Multiplied by `COST_SCALE`.
    #[prost(uint64, tag = "6")]
    pub cost: u64,
}

/// The counts of one key on one day.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageEntry {
    pub key: UsageKey,
    pub names: UsageNames,
    /// By hour of the day in UTC, ascending. A folded part has only the hour 0, for the whole day.
    pub hours: Vec<(u8, UsageCounts)>,
}

/// The encoded form of a `UsageEntry`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EntryMessage {
    /// The ids of consumer, credential and service.
    #[prost(bytes = "vec", tag = "1")]
    ids: Vec<u8>,
    #[prost(message, required, tag = "2")]
    names: UsageNames,
    /// One bit for each hour that has `counts`.
    #[prost(uint32, tag = "3")]
    hours: u32,
    #[prost(message, repeated, tag = "4")]
    counts: Vec<UsageCounts>,
}

impl UsageCounts {
    #[inline]
    pub fn add(&mut self, more: &Self) {
        let add = |total: &mut u64, amount: u64| *total = total.saturating_add(amount).min(TOTAL_MAX);
        add(&mut self.requests, more.requests);
        add(&mut self.refused, more.refused);
        add(&mut self.units, more.units);
        add(&mut self.prompt_tokens, more.prompt_tokens);
        add(&mut self.completion_tokens, more.completion_tokens);
        add(&mut self.cost, more.cost);
    }
}

impl UsageEntry {
    pub fn add(&mut self, hour: u8, counts: &UsageCounts) {
        let at = self.hours.partition_point(|(other, _)| *other < hour);
        if self.hours.get(at).is_none_or(|(other, _)| *other != hour) {
            self.hours.insert(at, (hour, UsageCounts::default()));
        }
        self.hours[at].1.add(counts);
    }

    /// Adds the counts of a later entry with the same key, and takes its names.
    pub(crate) fn merge(&mut self, later: Self) {
        later.hours.iter().for_each(|(hour, counts)| self.add(*hour, counts));
        self.key = later.key;
        self.names = later.names;
    }

    /// Replaces the hours with their sum.
    pub(crate) fn fold(&mut self) {
        std::mem::take(&mut self.hours).iter().for_each(|(_, counts)| self.add(0, counts));
    }
}

impl From<UsageEntry> for EntryMessage {
    fn from(UsageEntry { key, names, hours }: UsageEntry) -> Self {
        Self {
            ids: [key.consumer, key.credential, key.service].map(Uuid::into_bytes).concat(),
            names,
            hours: hours.iter().map(|(hour, _)| 1 << (hour % 24)).fold(0, |all, bit| all | bit),
            counts: hours.into_iter().map(|(_, counts)| counts).collect(),
        }
    }
}

impl EntryMessage {
    /// Returns the entry; `None` if the message is invalid.
    pub(crate) fn checked(self) -> Option<UsageEntry> {
        let (&[consumer, credential, service], []) = self.ids.as_chunks() else { return None };
        let [consumer, credential, service] = [consumer, credential, service].map(Uuid::from_bytes);
        let is_valid = self.hours < 1 << 24 && self.hours.count_ones() as usize == self.counts.len();
        let hours = (0..24).filter(|hour| self.hours >> hour & 1 == 1).zip(self.counts).collect();
        is_valid.then_some(UsageEntry { key: UsageKey { consumer, credential, service }, names: self.names, hours })
    }
}
