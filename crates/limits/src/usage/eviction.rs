//! Evicts the oldest parts from the disk once the database has them, and reads them from there.
//!
//! An *evicted* part leaves a *stub* in the segment store: a part with the same head and periods, whose only lines are
//! the notes that still apply. So the node still compares equal with its peers and the database, and neither sends the
//! part again. The stub also records which version a report needs, which reveals a restore of the database that has
//! lost that version.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use uuid::Uuid;

use crate::usage::files::UsageFiles;
use crate::usage::head::{PartDetails, PartHead, PartId};
use tidegate_counters::usage::line::UsageLine;

/// The disk budget of the parts, and the database that keeps those beyond it.
pub struct UsageEviction {
    /// Maximum number of bytes of all parts and stubs. The last days, and the parts that the database lacks, may exceed it.
    pub files_len_max: u64,
    pub stubs: Arc<dyn UsageFiles>,
    /// `None` for a node without a database. It evicts nothing, but may have stubs from a time when it had one.
    pub database: Option<Arc<dyn UsageDatabase>>,
}

/// The database, as reports read it.
pub trait UsageDatabase: Send + Sync {
    /// Passes on at least the selected lines of a part, a few thousand at a time. Returns the head that they belong to;
    /// `None` if the database lacks the part. Blocks.
    fn read(&self, id: PartId, filter: &LineFilter, visit: LineVisitor<'_>) -> Result<Option<StoredHead>, String>;
}

/// Selects lines by their consumer.
pub enum LineFilter {
    Between(RangeInclusive<Uuid>),
    Among(BTreeSet<Uuid>),
    /// By username or `custom_id`.
    Named(String),
}

pub type LineVisitor<'a> = &'a mut (dyn FnMut(Vec<UsageLine>) + Send);

pub type StoredHead = (PartHead, PartDetails);
