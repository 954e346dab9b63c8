//! The memory budget of the node. The configuration takes what it needs, and the tables that traffic fills share the
//! rest.
//!
//! `MemoryBudget` makes all decisions. A task of the node measures it regularly and puts it in force (`enforce`). A
//! table asks for its `MemoryShare` when it grows.

mod budget;
pub mod compilation;
pub mod json_values;
pub mod processes;
pub mod step;
mod system;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

pub use crate::memory::budget::{ConfigurationRoom, MemoryBudget, MemoryShare, TableScale};
pub use crate::memory::system::{
    free_bytes, limit_bytes, node_used_bytes, other_processes_bytes, refresh_limit, resident_bytes,
    set_other_processes_bytes, used_bytes, used_bytes_of,
};

/// The `TableScale` of the budget in force.
static TABLE_SCALE: AtomicU64 = AtomicU64::new(TableScale::WHOLE.0);

/// The loan of the client connections of this process.
pub static CLIENT_LOAN: MemoryLoan = MemoryLoan::new();

/// The sum of all `CompiledMemory`.
static COMPILED_BYTES: AtomicUsize = AtomicUsize::new(0);
/// The part of `COMPILED_BYTES` that is in schemas.
static SCHEMA_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Memory that the compiled form of an entity takes beyond the entity. It counts as configuration until it is dropped.
#[derive(Debug)]
pub struct CompiledMemory {
    bytes: usize,
    is_schema: bool,
}

/// Memory that a part of the node borrows from the budget.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct MemoryLoan {
    /// What the borrower holds. It sets this number.
    pub held_bytes: AtomicUsize,
    /// What the borrower may hold. The task that enforces the budget sets this number, and the borrower may lower it.
    pub room_bytes: AtomicUsize,
}

impl CompiledMemory {
    /// Counts compiled schemas.
    pub fn new(bytes: usize) -> Self {
        COMPILED_BYTES.fetch_add(bytes, Relaxed);
        SCHEMA_BYTES.fetch_add(bytes, Relaxed);
        Self { bytes, is_schema: true }
    }

    /// Counts any other compiled form, such as that of a regex or a condition.
    pub fn beside_schemas(bytes: usize) -> Self {
        COMPILED_BYTES.fetch_add(bytes, Relaxed);
        Self { bytes, is_schema: false }
    }

    pub fn schema_bytes() -> u64 {
        SCHEMA_BYTES.load(Relaxed) as u64
    }

    pub fn total_bytes() -> u64 {
        COMPILED_BYTES.load(Relaxed) as u64
    }
}

impl Drop for CompiledMemory {
    fn drop(&mut self) {
        COMPILED_BYTES.fetch_sub(self.bytes, Relaxed);
        if self.is_schema {
            SCHEMA_BYTES.fetch_sub(self.bytes, Relaxed);
        }
    }
}

impl MemoryLoan {
    const fn new() -> Self {
        Self { held_bytes: AtomicUsize::new(0), room_bytes: AtomicUsize::new(0) }
    }
}

/// Makes `MemoryShare::current_bytes` follow this budget.
pub fn enforce(budget: MemoryBudget) {
    TABLE_SCALE.store(budget.table_scale().0, Relaxed);
}

/// Returns a budget from the node's present memory use, for callers that cannot wait for the next regular update.
/// Its size of the configuration is 0, so do not use it for `configuration_room`. Reads `/proc`, which takes microseconds.
pub fn measure() -> MemoryBudget {
    MemoryBudget::new(limit_bytes(), 0, node_used_bytes())
}

/// Returns the bytes that the search caches of all regular expressions may take together: up to 1/128 of the memory.
pub fn search_cache_bytes() -> usize {
    MemoryShare::Tokens.current_bytes() / 2
}

impl MemoryShare {
    /// Returns the greatest size of the share, which it has beside a small configuration. The first call reads files of
    /// the system.
    pub fn bytes(self) -> usize {
        usize::try_from(self.of(limit_bytes())).unwrap_or(usize::MAX)
    }

    /// Returns the size of the share beside the present configuration. Takes no lock.
    pub fn current_bytes(self) -> usize {
        TableScale(TABLE_SCALE.load(Relaxed)).of(self.bytes())
    }
}
