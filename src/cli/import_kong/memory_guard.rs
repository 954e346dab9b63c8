//! Ends an import with an explanation shortly before the kernel would kill it for lack of memory.
//!
//! The usual check whether a configuration fits this machine comes too late: it runs only after all of Kong's rows are
//! in memory. So the guard watches the memory in use, and exits when nearly all is taken. That is safe at any time,
//! because an import is one transaction.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{panic, thread};

use tidegate_base::lock::Lock;
use tidegate_base::memory::{self, ConfigurationRoom};

use crate::cli::failure::CommandFailure;

/// Where the memory of a release command is set.
pub(super) const ON_FLY: &str = "on Fly.io, set memory in [deploy.release_command_vm] and in [[vm]]";

/// Interval of the measurements. An import allocates a few MiB at most in this time.
const INTERVAL: Duration = Duration::from_millis(20);
/// The import ends when less than this part of the memory is left.
const RESERVE_DIVISOR: u64 = 16;
/// Memory in bytes of an entity until rows were read: a third of a customer.
const ASSUMED_ENTITY_BYTES: u64 = 200;
/// Memory in bytes that a merge takes for each change in Kong: the new row, its base, its lookups and its edit.
const CHANGE_BYTES: u64 = 1_200;
/// Stack of the import, as large as that of a main thread.
const STACK_BYTES: usize = 8 << 20;
const MIB: u64 = 1 << 20;

/// Receives the size of the import that it watches.
pub(super) struct MemoryGuard {
    size: Arc<Mutex<ImportSize>>,
}

/// What is known so far about the size of the import. Only the message depends on it.
#[derive(Clone, Copy)]
struct ImportSize {
    entities: u64,
    entity_bytes: u64,
    changes: u64,
}

impl MemoryGuard {
    /// Runs `work` on another thread, because its long steps cannot be interrupted. If memory runs out, returns an error
    /// while that thread still runs, so the caller must end the process.
    pub(super) fn watch<T: Send + 'static>(
        work: impl FnOnce(Self) -> Result<T, CommandFailure> + Send + 'static,
    ) -> Result<T, CommandFailure> {
        let size = Arc::new(Mutex::new(ImportSize { entities: 0, entity_bytes: ASSUMED_ENTITY_BYTES, changes: 0 }));
        let guard = Self { size: size.clone() };
        let (running, ended) = mpsc::channel::<()>();
        let started = thread::Builder::new().name("import".to_owned()).stack_size(STACK_BYTES).spawn(move || {
            let _running = running;
            work(guard)
        });
        let import = started.map_err(|error| format!("cannot start a thread: {error}"))?;

        while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if is_nearly_full() {
                let size = *size.locked();
                return Err(size.refusal(memory::limit_bytes()).into());
            }
        }
        import.join().unwrap_or_else(|payload| panic::resume_unwind(payload))
    }

    /// Records the number of entities in one of the gateways.
    pub(super) fn expect_entities(&self, count: u64) {
        let mut size = self.size.locked();
        size.entities = size.entities.max(count);
    }

    pub(super) fn expect_average(&self, entity_bytes: Option<usize>) {
        self.size.locked().entity_bytes = entity_bytes.map_or(ASSUMED_ENTITY_BYTES, |bytes| bytes as u64);
    }

    pub(super) fn expect_changes(&self, count: usize) {
        self.size.locked().changes = count as u64;
    }
}

impl ImportSize {
    fn refusal(self, limit_bytes: u64) -> String {
        let bytes = self.entities * self.entity_bytes + self.changes * CHANGE_BYTES;
        let limit_mib = limit_bytes / MIB;
        let needed = match (limit_mib..).find(|mib| ConfigurationRoom::planned(mib * MIB).max_bytes >= bytes) {
            Some(mib) if mib > limit_mib => format!("about {mib}"),
            _ => format!("more than {}", limit_mib - limit_mib / RESERVE_DIVISOR),
        };
        format!(
            "the import was stopped: {} entities need {needed} MiB of memory, but this machine has {limit_mib} MiB: give it \
             more memory ({ON_FLY}), or delete entities",
            self.entities
        )
    }
}

fn is_nearly_full() -> bool {
    let limit = memory::limit_bytes();
    let used = memory::used_bytes();
    let reserve = limit / RESERVE_DIVISOR;
    // The kernel and other processes count only if the import is the main user of the memory.
    used + reserve > limit || (used > limit / 2 && memory::free_bytes() < reserve / 2)
}
