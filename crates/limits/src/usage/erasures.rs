//! Tracks the customers whose names are erased from the usage, and the files that may still contain these names.
//!
//! An erasure is recorded as a note (a line without usage) in the part of the day on which it was requested. So it is
//! replicated like the usage, and expires later than the usage that had the names. Each node removes the names from its
//! own files, and from all parts that it receives later. Removing names does not change the version of a part.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

use crate::usage::head::PartId;
use tidegate_counters::usage::context::UsageContext;
use tidegate_counters::usage::entry::{UsageKey, UsageNames};
use tidegate_counters::usage::line::UsageLine;

/// The ids of the erased customers, each with the day of its latest erasure. Clones are cheap.
#[derive(Clone, Default)]
pub(super) struct ErasedCustomers(Arc<BTreeMap<Uuid, u32>>);

#[derive(Default)]
pub(super) struct Erasures {
    pub all: ErasedCustomers,
    /// The erased customers whose names may still be in the files from `next_part` on.
    pub pending: BTreeSet<Uuid>,
    pub next_part: PartId,
    /// XOR of the hashes of all ids in `all`.
    digest: u64,
}

impl ErasedCustomers {
    pub(super) fn contains(&self, customer: Uuid) -> bool {
        self.0.contains_key(&customer)
    }

    pub(super) fn ids(&self) -> Vec<Uuid> {
        self.0.keys().copied().collect()
    }

    /// Removes the names of an erased customer from a line. Returns whether it had any.
    pub(super) fn apply(&self, line: &mut UsageLine) -> bool {
        self.contains(line.key.consumer) && line.names.erase()
    }
}

impl Erasures {
    /// Returns the note that erases the names of a customer.
    pub(super) fn note(customer: Uuid) -> UsageLine {
        let key = UsageKey { consumer: customer, ..UsageKey::default() };
        let context = UsageContext { is_erasure: true, ..UsageContext::default() };
        UsageLine::new(key, Some(Arc::new(context)), UsageNames::default(), 0)
    }

    pub(super) fn add(&mut self, customer: Uuid, day: u32) {
        if !self.all.contains(customer) {
            self.digest ^= xxh3_64(customer.as_bytes());
            self.pending.insert(customer);
            self.next_part = PartId::default();
        }
        let latest = Arc::make_mut(&mut self.all.0).entry(customer).or_default();
        *latest = day.max(*latest);
    }

    /// Returns the digest of all erased customers, or 0 while a file may still contain their names.
    pub(super) fn applied(&self) -> u64 {
        if self.pending.is_empty() { self.digest } else { 0 }
    }

    /// Skips the search of all files at startup if the node's previous process had completed the same erasures.
    /// `applied` is the last value that the previous process got from `Self::applied`.
    pub(super) fn resume(&mut self, applied: u64) {
        if applied == self.digest {
            self.pending.clear();
        }
    }

    /// Drops the erasures before the oldest day that has a file, and returns their customers.
    pub(super) fn expire(&mut self, oldest_day: u32) -> Vec<Uuid> {
        let mut expired = Vec::new();
        for (customer, _) in Arc::make_mut(&mut self.all.0).extract_if(.., |_, day| *day < oldest_day) {
            self.digest ^= xxh3_64(customer.as_bytes());
            expired.push(customer);
        }
        expired
    }
}
