//! Evicts the oldest parts from the disk once the database has them, and reads them from there.
//!
//! An *evicted* part leaves a *stub* in the segment store: a small file with the part's head and quota periods, and the
//! notes that still apply, but no usage. Because the stub has the part's version, the node's digests still match those
//! of its peers, and nobody sends the part again. The version also lets a report detect that the database was restored
//! from a backup that lacks it.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use uuid::Uuid;

use crate::usage::files::UsageFiles;
use crate::usage::head::{PartDetails, PartHead, PartId};
use tidegate_counters::usage::line::UsageLine;

/// Options of eviction: the disk budget for usage, and the database that keeps the parts that exceed it.
pub struct UsageEviction {
    /// Maximum number of bytes of all parts and stubs. The last days, and the parts that the database lacks, may exceed
    /// it.
    pub files_len_max: u64,
    pub stubs: Arc<dyn UsageFiles>,
    /// `None` for a node without a database. It evicts nothing, but may have stubs from a time when it had one.
    pub database: Option<Arc<dyn UsageDatabase>>,
}

/// Read access to the usage in the database, for reports that cover evicted parts.
pub trait UsageDatabase: Send + Sync {
    /// Calls `visit` with the lines of a part that match `filter`, and possibly others, a few thousand at a time.
    /// Returns the head of the version that was read; `None` if the database lacks the part. Blocks.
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
